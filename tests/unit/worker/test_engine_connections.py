"""The worker's connections to an engine do not add up."""

import threading
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingUnixStreamServer

from swarm_worker.engine.api import SHORT_TIMEOUT_S, DockerApi


class Engine(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.server.connections.add(self.connection)
        body = b'{"ApiVersion": "1.41"}'
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


def test_a_thread_asks_about_all_containers_over_one_connection(tmp_path):
    with ThreadingUnixStreamServer(str(tmp_path / "s"), Engine) as server:
        server.connections = set()
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        api = DockerApi(f"unix://{tmp_path}/s")
        api.negotiate()
        server.connections.clear()
        for number in range(30):
            with api.call(SHORT_TIMEOUT_S) as client:
                client.inspect_container(f"container{number}")
        client.close()
        server.shutdown()

    assert len(server.connections) == 1

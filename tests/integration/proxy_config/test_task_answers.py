"""What a node tells the leader about the answers of tasks, from the log of a real HAProxy."""

import asyncio
import contextlib
import socket
import struct
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from swarm_api.node_readings_pb2 import ReadAnswersRequest
from swarm_worker.rpc.task_answers import AnswerRpcs

from tests.integration.proxy_config.harness import route, wait_until
from tests.integration.proxy_config.test_access_log import daemon, logged

pytestmark = pytest.mark.integration


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        """Answer with the status that the path names, keep streaming, or close the connection."""
        if self.path == "/stream":
            self.wfile.write(b"HTTP/1.1 200 OK\r\ncontent-length: 10000\r\n\r\n")
            with contextlib.suppress(OSError):
                for _ in range(600):
                    self.wfile.write(b"event")
                    time.sleep(0.05)
        elif self.path != "/drop":
            self.send_response_only(int(self.path[1:4]))
            self.send_header("content-length", "0")
            self.end_headers()


@contextlib.contextmanager
def task():
    with HTTPServer(("127.0.0.1", 0), _Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


async def test_only_the_answers_of_the_task_itself_are_told(proxy, tmp_path):
    with task() as port:
        proxy.serve(route("shop", port))
        async with daemon(proxy, tmp_path) as traffic:

            async def told(after_us=0, limit=100):
                request = ReadAnswersRequest(after_us={f"t{port}": after_us}, limit=limit)
                answers = (await AnswerRpcs(traffic, traffic.log).ReadAnswers(request)).answers
                return sorted(answers, key=lambda answer: answer.at_us)

            statuses = [proxy.get(f"shop.test/{path}").status for path in ("500", "drop", "503", "500?query")]
            assert statuses == [500, 502, 503, 500]
            proxy.get("shop.test/200", source="127.0.0.2")
            await logged(traffic, "/200")
            first, second, third, last = answers = await told()
            assert [(answer.route_id, answer.status) for answer in answers] == [
                ("shop", s) for s in (500, 503, 500, 200)
            ]
            assert first.url == third.url != second.url
            assert first.client == third.client != last.client
            assert await told(after_us=second.at_us) == await told(limit=2) == [third, last]
            await asyncio.to_thread(wait_until, lambda: not traffic.log.snapshot()[1])  # the lines are on the disk
            assert await told() == answers


async def test_a_stream_is_told_while_it_is_open_and_after_its_client_has_left(proxy, tmp_path):
    with task() as port:
        proxy.serve(route("shop", port))
        async with daemon(proxy, tmp_path) as traffic:

            async def told():
                request = ReadAnswersRequest(after_us={f"t{port}": 0}, limit=100)
                reply = await AnswerRpcs(traffic, traffic.log).ReadAnswers(request)
                still_open = [(one.route_id, one.task_id, one.count) for one in reply.open_requests]
                return still_open, [answer.status for answer in reply.answers]

            with proxy.connect() as client:
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                client.sendall(b"GET /stream HTTP/1.1\r\nhost: shop.test\r\n\r\n")
                assert client.recv(100).startswith(b"HTTP/1.1 200")
                await traffic.track()
                assert await told() == ([("shop", f"t{port}", 1)], [])
            await logged(traffic, "/stream")
            assert await told() == ([], [200])

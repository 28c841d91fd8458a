"""The host that is neither a node nor the oracle. It has the registry and a small site, and the users sit there."""

import http.client
import itertools
import socket
import threading
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from testbed.forward import socket_in
from testbed.host import Host
from testbed.images.installed import InstalledImage
from testbed.registry import Registry

PASSWORD = "five applications"
_FEED = """<?xml version="1.0"?>
<rss version="2.0"><channel><title>{mark}</title><link>{site}</link>
<item><title>{mark}</title><link>{site}/{mark}</link><description>News</description></item>
</channel></rss>"""


class Refused(Exception):
    """An application answered, but not as it does when it works."""


class Unauthorized(Refused):
    """An application asked for a login."""


class Outside:
    """A registry with TLS and a login, and a site with a feed at /feeds/MARK and a gauge at /metrics."""

    def __init__(self, host: Host, folder: Path) -> None:
        host.power_on(None)
        self.host = host
        self.site = f"http://{host.address}"
        self.exported_mark = ""  # the gauge has only this one, so a lost sample is never scraped again
        folder.mkdir()
        self.registry = Registry(host, 5000, folder)
        self.registry.start(PASSWORD, tls=True)
        self._releases = itertools.count(1)
        self._server = self._serve()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()

    def release(self, images: Mapping[str, InstalledImage]) -> int:
        """Move these tags to new images, and return the number that they have as their label `release`."""
        number = next(self._releases)
        for name, image in images.items():
            self.registry.publish(image.build(name, number))
        return number

    def request(
        self, address: tuple[str, int], path: str, body: str | None, headers: Mapping[str, str], timeout_s: float
    ) -> str:
        """Send a GET, or with a body a POST, and return the answer. Raises Refused unless that is a success."""
        connection = http.client.HTTPConnection(*address)
        with socket_in(self.host, socket.AF_INET) as connection.sock:
            connection.sock.settimeout(timeout_s)
            connection.sock.connect(address)
            connection.request("GET" if body is None else "POST", path, body, {"Host": "localhost", **headers})
            with connection.getresponse() as answer:
                text = answer.read().decode(errors="replace")
        if answer.status == 401:
            raise Unauthorized(f"{path} asks for a login")
        if answer.status >= 300:
            raise Refused(f"{path} gave {answer.status}: {text[-200:]}")
        return text

    def _page(self, path: str) -> str:
        if path.startswith("/feeds/"):
            return _FEED.format(mark=path.removeprefix("/feeds/"), site=self.site)
        if path == "/metrics" and self.exported_mark:
            return f'soak{{mark="{self.exported_mark}"}} 1\n'
        return ""

    def _serve(self) -> ThreadingHTTPServer:
        page = self._page

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.send_response(200)
                self.end_headers()
                self.wfile.write(page(self.path).encode())

            def log_message(self, *_: object) -> None:
                pass

        server = ThreadingHTTPServer((self.host.address, 80), Handler, bind_and_activate=False)
        server.socket.close()
        server.socket = socket_in(self.host, socket.AF_INET)
        server.socket.bind(server.server_address)
        server.server_activate()
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return server

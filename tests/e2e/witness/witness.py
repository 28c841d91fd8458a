"""Answers every request but those for /hang. After a signal it refuses connections, and takes its time to end."""

import signal
import sys
import time
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer

FOLDER = Path("/witness")


class Pages(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path == "/hang":
            note("hangs")
            time.sleep(3600)
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def do_POST(self) -> None:
        self.do_GET()

    def log_request(self, *_: object) -> None:
        """Log nothing."""


def note(event: str) -> None:
    with (FOLDER / "notes").open("a") as notes:
        print(event, file=notes)


def stop(number: int, _frame: object) -> None:
    note(signal.Signals(number).name)
    server.socket.close()
    time.sleep(float((FOLDER / "seconds_to_end").read_text()))
    note("ended")
    sys.exit()


if __name__ == "__main__":
    ThreadingTCPServer.request_queue_size = 128
    ThreadingTCPServer.daemon_threads = True
    server = ThreadingTCPServer(("", 8000), Pages)
    signal.signal(signal.SIGUSR1, stop)
    signal.signal(signal.SIGTERM, stop)
    server.serve_forever()

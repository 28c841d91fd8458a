"""Records when one-shots begin and end. It runs on a host of its own, which no fault strikes.

A request for /KEY/ID/EVENT is appended to the file KEY, and is answered as soon as there is no file KEY.held.
"""

import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

PORT = 7000


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        _, key, line = self.path.split("/", 2)
        with Path(sys.argv[1], key).open("a") as file:
            file.write(f"{line}\n")
        while Path(sys.argv[1], f"{key}.held").exists():
            time.sleep(0.1)
        self.send_response(200)
        self.end_headers()


if __name__ == "__main__":
    ThreadingHTTPServer(("", PORT), _Handler).serve_forever()

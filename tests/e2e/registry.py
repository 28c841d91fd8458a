"""A registry on loopback that has one empty image under every name: `python registry.py PORT`.

For the name `limited` it answers as a registry does whose rate limit is reached.
"""

import gzip
import hashlib
import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

_MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
_blobs: dict[str, bytes] = {}


def _stored(kind: str, data: bytes) -> dict[str, object]:
    digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
    _blobs[digest] = data
    return {"mediaType": f"application/vnd.docker.{kind}", "size": len(data), "digest": digest}


def _manifest() -> bytes:
    tar = bytes(1024)
    root = {"type": "layers", "diff_ids": [_stored("image.rootfs.diff.tar", tar)["digest"]]}
    config = _stored("container.image.v1+json", json.dumps({"os": "linux", "config": {}, "rootfs": root}).encode())
    layer = _stored("image.rootfs.diff.tar.gzip", gzip.compress(tar, mtime=0))
    return json.dumps({"schemaVersion": 2, "mediaType": _MANIFEST, "config": config, "layers": [layer]}).encode()


class _Registry(BaseHTTPRequestHandler):
    timeout = 5  # the engine tries TLS first
    default_request_version = "HTTP/1.0"  # containerd gives up TLS only if the refusal has a status line

    def do_GET(self) -> None:
        if "/limited/" in self.path:
            error = {"code": "TOOMANYREQUESTS", "message": "No pulls are left."}
            self._answer(429, "application/json", json.dumps({"errors": [error]}).encode())
            return
        data = _blobs.get(self.path.rpartition("/")[2]) or _manifest()
        self._answer(200, _MANIFEST, data)

    def do_HEAD(self) -> None:
        self.do_GET()

    def _answer(self, status: int, content_type: str, data: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(data)


if __name__ == "__main__":
    HTTPServer(("127.0.0.1", int(sys.argv[1])), _Registry).serve_forever()

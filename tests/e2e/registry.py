"""A registry on loopback that has one empty image under every name: `python registry.py PORT`."""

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

    def do_GET(self) -> None:
        data = _blobs.get(self.path.rpartition("/")[2]) or _manifest()
        self.send_response(200)
        self.send_header("Content-Type", _MANIFEST)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)


if __name__ == "__main__":
    HTTPServer(("127.0.0.1", int(sys.argv[1])), _Registry).serve_forever()

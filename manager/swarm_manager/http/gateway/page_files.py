"""Serves the files of the built page. They hold nothing of the cluster, so they need no login."""

import asyncio
import gzip
import re
import secrets
from functools import lru_cache
from http import HTTPStatus
from pathlib import Path

from aiohttp import hdrs, web

from swarm_manager.errors import NotFoundError

BUILT_PAGE = Path(__file__).parents[1] / "page"
NOT_BUILT = (
    "This installation has no web page, because it could not be built at the time. Install Node.js 26 and "
    "npm, then install Raftswarm again; or use the Debian package, the wheel or the image.\n"
)
_ASSETS = "assets/"  # the name of each file in it has a hash of its content
_FILE_NAME = re.compile(rf"({_ASSETS})?[\w-][\w.-]{{0,200}}", re.ASCII)
_CONTENT_TYPES = {
    ".css": "text/css; charset=utf-8",
    ".ico": "image/x-icon",
    ".js": "text/javascript; charset=utf-8",
    ".png": "image/png",
    ".svg": "image/svg+xml",
    ".txt": "text/plain; charset=utf-8",
    ".woff2": "font/woff2",
}


def content_security_policy(nonce: str = "") -> str:
    """Return the policy. The nonce admits the style elements that the editor and the terminal create."""
    styles = f"'self' 'nonce-{nonce}'" if nonce else "'self'"
    return (
        f"default-src 'none'; script-src 'self'; style-src {styles}; img-src 'self' data:; font-src 'self'; "
        "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    )


class PageFiles:
    """The files in one folder."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    async def serve(self, request: web.Request) -> web.Response:
        """Answer with a file. Any other path is a route of the page, and gets index.html."""
        accepts_gzip = "gzip" in request.headers.get(hdrs.ACCEPT_ENCODING, "")
        return await asyncio.to_thread(self._respond, request.match_info["path"], accepts_gzip=accepts_gzip)

    def _respond(self, name: str, *, accepts_gzip: bool) -> web.Response:
        file, is_asset = self._folder / name, name.startswith(_ASSETS)
        if not (_FILE_NAME.fullmatch(name) and file.suffix in _CONTENT_TYPES and file.is_file()):
            if is_asset:
                raise NotFoundError("This manager's web page has no such file; reload the page.")
            return self._index()
        headers = {
            "Content-Type": _CONTENT_TYPES[file.suffix],
            "Cache-Control": "public, max-age=31536000, immutable" if is_asset else "no-cache",
            "Vary": "Accept-Encoding",
        }
        if is_asset and accepts_gzip:
            return web.Response(body=_compressed(file), headers={**headers, "Content-Encoding": "gzip"})
        return web.Response(body=file.read_bytes(), headers=headers)

    def _index(self) -> web.Response:
        try:
            html = (self._folder / "index.html").read_text(encoding="utf-8")
        except FileNotFoundError:
            return web.Response(status=HTTPStatus.NOT_IMPLEMENTED, text=NOT_BUILT)
        nonce = secrets.token_urlsafe(18)
        headers = {"Content-Security-Policy": content_security_policy(nonce), "Cache-Control": "no-cache"}
        return web.Response(text=html.replace("__CSP_NONCE__", nonce), content_type="text/html", headers=headers)


@lru_cache(maxsize=256)
def _compressed(asset: Path) -> bytes:
    return gzip.compress(asset.read_bytes(), mtime=0)

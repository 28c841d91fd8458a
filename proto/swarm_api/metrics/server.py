"""The HTTP server of a daemon's metrics."""

import asyncio
import os
import ssl
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path

import structlog
from aiohttp import web
from aiohttp.typedefs import Middleware

from swarm_api.metrics.endpoint import Endpoint, EndpointError
from swarm_api.node_paths import CERTIFICATE_FILE_NAME, KEY_FILE_NAME

RETRY_S = 5.0

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]
_log = structlog.get_logger("metrics")


async def serve(endpoint: Endpoint, node_dir: Path, handlers: Mapping[str, Handler]) -> None:
    """Answer GET requests for these paths until cancelled.

    An address that cannot be used is logged and tried again: a node works without metrics.  TLS uses the certificate
    in `node_dir`.
    """
    app = web.Application(middlewares=[_admission(endpoint)])
    for path, handler in handlers.items():
        app.router.add_get(path, handler)
    runner = web.AppRunner(app, access_log=None)
    await runner.setup()
    try:
        await _listen(runner, endpoint, node_dir)
        await asyncio.Event().wait()
    finally:
        await runner.cleanup()


async def _listen(runner: web.AppRunner, endpoint: Endpoint, node_dir: Path) -> None:
    while True:
        try:
            tls = None if endpoint.is_local else _NodeCertificate(node_dir).context
            return await web.TCPSite(runner, endpoint.host, endpoint.port, ssl_context=tls).start()
        except OSError as error:
            reason = os.strerror(error.errno) if error.errno else str(error)
            _log.error("metrics cannot be served", host=endpoint.host, port=endpoint.port, reason=reason)
        await asyncio.sleep(RETRY_S)


def _admission(endpoint: Endpoint) -> Middleware:
    @web.middleware
    async def admit(request: web.Request, handler: Handler) -> web.StreamResponse:
        try:
            admitted = endpoint.admits(request.headers.get("Authorization", ""))
        except EndpointError as error:
            _log.error("metrics are refused to everyone", reason=str(error))
            return web.Response(status=503, text="The token of this node cannot be read; see its log.\n")
        if not admitted:
            text = "Send the token of metrics_token_file: 'Authorization: Bearer TOKEN'.\n"
            return web.Response(status=401, text=text, headers={"WWW-Authenticate": "Bearer"})
        return await handler(request)

    return admit


class _NodeCertificate:
    """A TLS context with the node's certificate, which is read again when the node's daemon has renewed it."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._stamp = self._read_stamp()
        self._current = self.context = self._load()
        self.context.sni_callback = self._on_connection

    def _on_connection(self, connection: ssl.SSLObject, _name: str | None, _context: ssl.SSLContext) -> None:
        try:
            if (stamp := self._read_stamp()) != self._stamp:
                self._current, self._stamp = self._load(), stamp
        except (OSError, ssl.SSLError) as error:  # it is being replaced: the next connection gets the new one
            _log.warning("the node's certificate cannot be read; using the previous one", reason=str(error))
        connection.context = self._current

    def _read_stamp(self) -> tuple[int, int]:
        found = (self._folder / CERTIFICATE_FILE_NAME).stat()
        return (found.st_mtime_ns, found.st_ino)

    def _load(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.load_cert_chain(self._folder / CERTIFICATE_FILE_NAME, self._folder / KEY_FILE_NAME)
        return context

"""The HTTP server: its routes, and what holds for all requests and responses."""

import logging
from collections.abc import Callable
from http import HTTPStatus
from pathlib import Path

from aiohttp import hdrs, web
from aiohttp.typedefs import Handler, Middleware
from swarm_api.specs_pb2 import WebConfig
from swarm_api.web_socket_pb2 import CallStatus

from swarm_manager.http.gateway import visitor
from swarm_manager.http.gateway.connections import HttpServer
from swarm_manager.http.gateway.json_api import JsonApi
from swarm_manager.http.gateway.json_messages import json_response
from swarm_manager.http.gateway.logins import Logins
from swarm_manager.http.gateway.page_files import BUILT_PAGE, PageFiles, content_security_policy
from swarm_manager.http.gateway.proxies import trusting_route
from swarm_manager.http.gateway.sockets import Sockets
from swarm_manager.http.gateway.statuses import HTTP_STATUSES, call_status
from swarm_manager.rpc.door import Door
from swarm_manager.store.interface import Store

_IDLE_S = 30.0  # until a connection's next request has all its headers
# No Strict-Transport-Security: it would bind all ports of the host, also those that services publish.
_HEADERS = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": content_security_policy(),
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}


async def make_server(
    door: Door, store: Store, logins: Logins, config: Callable[[], WebConfig], page: Path = BUILT_PAGE
) -> HttpServer:
    """Return the server for the connections of a `WebPort`."""
    app = web.Application(middlewares=[_admission(store, config)])
    app.on_response_prepare.append(_add_headers)
    app.router.add_get("/socket", Sockets(door, store, logins).serve, allow_head=False)
    app.router.add_post("/api/v1/{service}/{method}", JsonApi(door, logins).serve)
    app.router.add_routes(logins.routes())
    app.router.add_get("/{path:(?!api/|auth/).*}", PageFiles(page).serve)
    runner = web.AppRunner(
        app,
        handler_cancellation=True,  # a call ends when its client has gone
        keepalive_timeout=_IDLE_S,
        auto_decompress=False,
        access_log=None,
        logger=logging.Logger("aiohttp", logging.CRITICAL),  # else anyone's malformed request logs a traceback
    )
    await runner.setup()
    assert runner.server is not None
    return runner.server


def _admission(store: Store, config: Callable[[], WebConfig]) -> Middleware:
    @web.middleware
    async def admit(request: web.Request, handler: Handler) -> web.StreamResponse:
        try:
            visitor.admit(request, trusting_route(config(), store.snapshot.cluster, request))
            return await handler(request)
        except web.HTTPError as error:
            return _http_refusal(error)
        except (web.HTTPException, ConnectionError):  # a redirect, or the client has gone
            raise
        except Exception as error:  # noqa: BLE001 - call_status logs bugs
            status = call_status(error)
            return json_response(status, HTTP_STATUSES.get(status.code, HTTPStatus.INTERNAL_SERVER_ERROR))

    return admit


def _http_refusal(error: web.HTTPError) -> web.Response:
    """Give an error of HTTP itself the same form as all others."""
    status = CallStatus(code="INVALID_ARGUMENT", message=error.text or error.reason)
    if isinstance(error, web.HTTPNotFound | web.HTTPMethodNotAllowed):
        status = CallStatus(code="UNIMPLEMENTED", message="There is no such route; use POST /api/v1/SERVICE/METHOD.")
    response = json_response(status, error.status)
    if hdrs.ALLOW in error.headers:
        response.headers[hdrs.ALLOW] = error.headers[hdrs.ALLOW]
    return response


async def _add_headers(_request: web.Request, response: web.StreamResponse) -> None:
    for name, value in _HEADERS.items():
        response.headers.setdefault(name, value)
    response.headers[hdrs.SERVER] = "Raftswarm"
    if response.status == HTTPStatus.UNAUTHORIZED:
        response.headers[hdrs.WWW_AUTHENTICATE] = "Bearer"
    elif response.status == HTTPStatus.SERVICE_UNAVAILABLE:
        response.headers[hdrs.RETRY_AFTER] = "1"

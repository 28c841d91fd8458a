"""The HTTP server of Docker's API: what holds for all requests and answers."""

import asyncio
import logging
import pkgutil
import socket
from collections.abc import Awaitable, Callable, Iterable
from contextvars import ContextVar
from functools import partial
from http import HTTPStatus
from importlib import import_module
from typing import Any

from aiohttp import hdrs, web

from swarm_manager.errors import DeniedError
from swarm_manager.http.docker import routes as routes_package
from swarm_manager.http.docker.answers import Response, as_docker_error, json_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.refusal_audit import audit_refusal
from swarm_manager.http.docker.routing import Route, unserved_route, unserved_routes
from swarm_manager.http.docker.translate.versions import NEWEST, format_version, negotiate
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.door import Door

Identify = Callable[[], Awaitable[Caller]]


def _served_routes() -> list[Route]:
    """Import the modules of `routes/`, and return their routes."""
    found = pkgutil.iter_modules(routes_package.__path__, f"{routes_package.__name__}.")
    modules = [import_module(module.name) for module in found]
    return [route for module in modules if hasattr(module, "routes") for route in module.routes.declared]


ROUTES = _served_routes()
_IDLE_S = 300.0  # longer than clients keep a connection, so that none sends a request into one that closes
_MAX_LINE_BYTES = 256 * 1024  # queries hold filters and build arguments, and a header all logins to registries
_HEADERS = {"Api-Version": format_version(NEWEST), "Docker-Experimental": "false", "Ostype": "linux"}
_identify: ContextVar[Identify] = ContextVar("identify")  # the tasks of a connection inherit it


class DockerServer:
    """Serves Docker's API on connections that others have accepted."""

    def __init__(self, door: Door, routes: Iterable[Route] = ROUTES) -> None:
        self._door = door
        self._shared: dict[type, Any] = {}
        app = web.Application()
        app.on_response_prepare.append(_add_headers)
        unknown = unserved_route(hdrs.METH_ANY, "/{unknown:.*}", "see 'swarm-cli --help'")
        for route in (*routes, *unserved_routes(), unknown):
            for prefix in ("/v{api_version:[0-9.]+}", ""):
                app.router.add_route(route.method, prefix + route.path, partial(self._answer, route))
        self._runner = web.AppRunner(
            app,
            handler_cancellation=True,
            keepalive_timeout=_IDLE_S,
            max_line_size=_MAX_LINE_BYTES,
            max_field_size=_MAX_LINE_BYTES,
            auto_decompress=False,
            access_log=None,
            logger=logging.Logger("aiohttp", logging.CRITICAL),  # else a malformed request logs a traceback
        )

    async def adopt(self, connection: socket.socket, identify: Identify) -> None:
        """Take over a connection. `identify` is asked for each of its requests."""
        if self._runner.server is None:
            await self._runner.setup()
        assert self._runner.server is not None
        _identify.set(identify)
        await asyncio.get_running_loop().connect_accepted_socket(self._runner.server, connection)

    async def _answer(self, route: Route, request: web.Request) -> Response:
        caller = Caller("", "")
        call = None
        try:
            caller = await _identify.get()()
            call = self._admit(route, request, caller)
            return await route.handler(call)
        except Exception as error:  # noqa: BLE001 - as_docker_error logs bugs
            refusal = as_docker_error(error)
        if call is None or not call.audited_refusals:
            audit_refusal(self._door, caller, route, request.path, refusal)
        if request.writer.output_size and request.transport is not None:
            request.transport.close()  # the only way to tell that a stream is incomplete
        answer = json_answer({"message": str(refusal)}, refusal.status)
        if refusal.status == HTTPStatus.SERVICE_UNAVAILABLE:
            answer.force_close()  # the next connection may reach another manager
        return answer

    def _admit(self, route: Route, request: web.Request, caller: Caller) -> Call:
        if hdrs.ORIGIN in request.headers:  # a browser shows its user's certificate for any site
            raise DeniedError("Docker's API is not for web pages; send the request without an Origin header")
        version = negotiate(request.match_info.get("api_version", ""))
        if caller.is_docker_view and not route.is_viewed:
            raise DeniedError("This socket is read-only, and shows only services, tasks, nodes, networks and events")
        return Call(request, version, caller, self._door, self._shared)


async def _add_headers(_request: web.Request, response: Response) -> None:
    response.headers.update(_HEADERS)
    response.headers[hdrs.SERVER] = "Raftswarm"

"""How routes are declared. docs/reference/docker-api.md is generated from the declarations."""

import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial, partialmethod

from swarm_manager.http.docker.answers import Response
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.errors import not_served
from swarm_manager.http.docker.unserved import UNSERVED

Handler = Callable[[Call], Awaitable[Response]]

_VIEWED = re.compile(r"(GET|HEAD) /(_ping|version|info|events|(services|tasks|nodes|networks)(/|/ID)?)")


@dataclass(frozen=True, slots=True)
class Route:
    """An endpoint that is served."""

    method: str
    path: str  # without the version; `{name:.+}` may have slashes
    handler: Handler
    differs: str  # how it differs from an engine's, in sentences for the manual; empty: it is the same

    @property
    def name(self) -> str:
        """The method and the path, with `ID` for each variable."""
        return f"{self.method} {re.sub(r'{[^}]*}', 'ID', self.path)}"

    @property
    def is_viewed(self) -> bool:
        """Whether the read-only socket has it. Others may pass on an engine's answer, with all that is in it."""
        return _VIEWED.fullmatch(self.name) is not None


class Routes:
    """The routes of one module."""

    def __init__(self) -> None:
        self.declared: list[Route] = []

    def route(self, method: str, path: str, *, differs: str = "") -> Callable[[Handler], Handler]:
        """Return a decorator that declares its function as the handler of an endpoint."""

        def declare(handler: Handler) -> Handler:
            self.declared.append(Route(method, path, handler, differs))
            return handler

        return declare

    get = partialmethod(route, "GET")
    head = partialmethod(route, "HEAD")
    post = partialmethod(route, "POST")
    put = partialmethod(route, "PUT")
    delete = partialmethod(route, "DELETE")


def unserved_route(method: str, path: str, instead: str) -> Route:
    """Return a route that answers 501 with this advice."""
    return Route(method, path, partial(_refuse, instead), instead)


def unserved_routes() -> list[Route]:
    """Return the routes of `UNSERVED`."""
    return [unserved_route(name.split()[0], name.split()[1], instead) for name, instead in UNSERVED.items()]


async def _refuse(instead: str, call: Call) -> Response:
    raise not_served(f"{call.request.method} {call.request.path[:200]}", instead)

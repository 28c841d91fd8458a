"""How routes are declared. docs/reference/docker-api.md is generated from the declarations."""

import pkgutil
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partialmethod
from importlib import import_module

from swarm_manager.http.docker import routes as routes_package
from swarm_manager.http.docker.answers import Response
from swarm_manager.http.docker.call import Call

Handler = Callable[[Call], Awaitable[Response]]


@dataclass(frozen=True, slots=True)
class Route:
    """An endpoint that is served."""

    method: str
    path: str  # without the version; `{name:.+}` may have slashes
    handler: Handler
    differs: str  # how it differs from an engine's, in sentences for the manual; empty: it is the same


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


def served_routes() -> list[Route]:
    """Import the modules of `routes/`, and return their routes."""
    found = pkgutil.iter_modules(routes_package.__path__, f"{routes_package.__name__}.")
    modules = [import_module(module.name) for module in found]
    return [route for module in modules if hasattr(module, "routes") for route in module.routes.declared]

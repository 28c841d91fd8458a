"""What the gateway needs from the part that logs people in."""

from collections.abc import Iterable
from typing import Protocol

from aiohttp import web

from swarm_manager.rpc.auth import Caller


class Logins(Protocol):
    """Logs people in, and recognizes them afterwards."""

    def routes(self) -> Iterable[web.RouteDef]:
        """Return the routes below /auth. A ManagerError that a handler raises becomes the response."""

    async def caller(self, request: web.Request) -> Caller:
        """Return who sends the request: the user of its session, or else of its `Authorization` header.

        Raises StatusError with UNAUTHENTICATED when the session or token is missing or has ended, and UnavailableError
        when this manager cannot tell. A WebSocket asks again and again with the request that opened it.
        """

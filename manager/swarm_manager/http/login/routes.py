"""The routes below /auth, with which the page logs in and out."""

import contextlib
import secrets
from collections.abc import Iterable

from aiohttp import web
from swarm_api.ca_pb2 import EndWebSessionRequest, StartWebSessionRequest, StartWebSessionResponse
from swarm_api.security.identity import GUEST

from swarm_manager.ca.web_sessions import SESSION_NS
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.errors import BadRequestError, DeniedError
from swarm_manager.http.gateway.json_messages import read_message
from swarm_manager.http.login import cookies
from swarm_manager.http.login.callers import Callers
from swarm_manager.http.login.oidc import OidcRoutes
from swarm_manager.rpc.budget import LARGEST

_START, _END = "/swarm.v1.Ca/StartWebSession", "/swarm.v1.Ca/EndWebSession"


class WebLogins(Callers):
    """All that the web server needs to know of logins."""

    def routes(self) -> Iterable[web.RouteDef]:
        """Return the routes below /auth."""
        return [
            web.get("/auth/session", self._describe),
            web.post("/auth/login", self._log_in),
            web.post("/auth/logout", self._log_out),
            *OidcRoutes(self).routes(),
        ]

    async def _describe(self, request: web.Request) -> web.Response:
        """Say who is logged in, and which ways to log in there are."""
        name = ""
        with contextlib.suppress(DeniedError):
            name = (await self._session_user(request)).id
        view = self._store.snapshot
        has_passwords = any(user.password_hash and not user.spec.disabled for user in view.users.values())
        provider = "" if view.cluster is None else view.cluster.oidc.label
        return web.json_response({"user": name, "password": has_passwords, "oidc": provider})

    async def _log_in(self, request: web.Request) -> web.Response:
        """Start a session for `{"link"}` or `{"user", "password"}`."""
        key, cookie_secret = _required_key(request), secrets.token_hex(32)
        start = await read_message(request, StartWebSessionRequest, LARGEST[GUEST])
        start.session_secret = cookies.session_secret(key, cookie_secret)
        answer = await self.call(await self.guest(request, start.link), _START, start)
        response = web.Response(status=204)
        user_id = StartWebSessionResponse.FromString(answer).user_id
        cookies.set_cookie(response, key, user_id, cookie_secret, SESSION_NS // SECOND_NS)
        return response

    async def _log_out(self, request: web.Request) -> web.Response:
        """End the browser's session, if it has one."""
        key = _required_key(request)
        with contextlib.suppress(DeniedError):
            await self.call(await self._session_user(request), _END, EndWebSessionRequest())
        response = web.Response(status=204)
        cookies.delete_cookie(response, key)
        return response


def _required_key(request: web.Request) -> str:
    key = cookies.key_of(request)
    if key is None:
        raise BadRequestError(
            f"This request needs the header {cookies.KEY_HEADER} with 64 random hexadecimal digits, as the web page "
            "sends it; scripts use a token instead."
        )
    return key

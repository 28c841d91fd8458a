"""The two routes of single sign-on. Both end on the login page, with a login link or with the reason for a refusal."""

import re
import secrets
from http import HTTPStatus
from typing import Any
from urllib.parse import quote

from aiohttp import hdrs, web
from google.protobuf.message import Message
from swarm_api.oidc_pb2 import BeginOidcLoginResponse, FinishOidcLoginRequest, FinishOidcLoginResponse, OidcAttempt
from swarm_api.spec.oidc import CALLBACK_PATH

from swarm_manager.errors import ManagerError, sentence
from swarm_manager.http.gateway.visitor import visitor_of
from swarm_manager.http.login.callers import Callers
from swarm_manager.rpc.status import StatusError

_COOKIE = "__Host-raftswarm-oidc"
# Not `request.cookies`: a malformed cookie of another application on this host must not hide ours.
_COOKIE_VALUE = re.compile(rf"(?:^|;) *{_COOKIE}=(\w+)\.([\w%.~-]*)", re.ASCII)
# Lax, because the browser comes back from the provider's site.
_ATTRIBUTES: dict[str, Any] = {"path": "/", "secure": True, "httponly": True, "samesite": "Lax"}
_ATTEMPT_S = 900
_MAX_TARGET_LENGTH = 2000
_PARAMETERS = ("code", "state", "iss", "error", "error_description")


class OidcRoutes:
    """Sends a browser to the identity provider, and takes it back."""

    def __init__(self, callers: Callers) -> None:
        self._callers = callers

    def routes(self) -> list[web.RouteDef]:
        """Return the routes below /auth/oidc."""
        return [web.get("/auth/oidc/start", self._start), web.get(CALLBACK_PATH, self._finish)]

    async def _start(self, request: web.Request) -> web.Response:
        target = _escaped(request.query.get("next", "/"))[:_MAX_TARGET_LENGTH]
        attempt = OidcAttempt(secret=secrets.token_hex(32), origin=visitor_of(request).origin)
        try:
            answer = await self._call(request, "BeginOidcLogin", attempt)
        except (ManagerError, StatusError) as error:
            return _refusal(target, error)
        response = _redirect(BeginOidcLoginResponse.FromString(answer).url)
        response.set_cookie(_COOKIE, f"{attempt.secret}.{target}", max_age=_ATTEMPT_S, **_ATTRIBUTES)
        return response

    async def _finish(self, request: web.Request) -> web.Response:
        cookie = _COOKIE_VALUE.search(";".join(request.headers.getall(hdrs.COOKIE, ())))
        secret, target = cookie.groups() if cookie else ("", _escaped("/"))
        finish = FinishOidcLoginRequest(attempt=OidcAttempt(secret=secret, origin=visitor_of(request).origin))
        for name in request.query.keys() & _PARAMETERS:
            finish.parameters[name] = request.query[name].encode(errors="replace").decode()
        try:
            answer = await self._call(request, "FinishOidcLogin", finish)
        except (ManagerError, StatusError) as error:
            return _refusal(target, error)
        response = _redirect(f"/login?next={target}#{FinishOidcLoginResponse.FromString(answer).link_secret}")
        response.set_cookie(_COOKIE, "", max_age=0, **_ATTRIBUTES)
        return response

    async def _call(self, request: web.Request, rpc: str, message: Message) -> bytes:
        return await self._callers.call(await self._callers.guest(request), f"/swarm.v1.Oidc/{rpc}", message)


def _refusal(target: str, error: Exception) -> web.Response:
    return _redirect(f"/login?next={target}#error={_escaped(sentence(str(error)))}")


def _redirect(url: str) -> web.Response:
    return web.Response(status=HTTPStatus.SEE_OTHER, headers={hdrs.LOCATION: url})


def _escaped(text: str) -> str:
    return quote(text, safe="", errors="replace")

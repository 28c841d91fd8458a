"""Who makes an HTTP request: the user of a session or a token, or a guest who wants to log in."""

import contextlib
import time

import grpc
from aiohttp import hdrs, web
from google.protobuf.message import Message

from swarm_manager.ca import web_sessions
from swarm_manager.errors import DeniedError, sentence
from swarm_manager.http.gateway.visitor import visitor_of
from swarm_manager.http.login.bearer import proven_certificate
from swarm_manager.http.login.cookies import session_of
from swarm_manager.rpc.auth import Authenticator, Caller
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.interface import Store

_LOGIN = "/swarm.v1.Ca/Login"


class Callers:
    """Identifies the senders of requests. Each method raises UnavailableError while this manager cannot tell."""

    def __init__(self, door: Door, store: Store, authenticator: Authenticator) -> None:
        self._door = door
        self._store = store
        self._authenticator = authenticator

    async def caller(self, request: web.Request) -> Caller:
        """Return the user of the request's token or session. Without one, raise the status UNAUTHENTICATED."""
        # A proxy that asks for a password of its own makes the browser add an Authorization to the page's requests.
        has_token = hdrs.AUTHORIZATION in request.headers and session_of(request) is None
        try:
            return await (self._token_user(request) if has_token else self._session_user(request))
        except DeniedError as error:
            raise StatusError(grpc.StatusCode.UNAUTHENTICATED, sentence(str(error))) from error

    async def guest(self, request: web.Request, link: str = "") -> Caller:
        """Return the caller for the RPCs that log in. A valid link exempts it from its address's limit on attempts."""
        proof = web_sessions.WebProof.of_link(link)
        return await self._authenticator.holder_of(proof.encode(), visitor_of(request).address)

    async def call(self, caller: Caller, method: str, request: Message) -> bytes:
        """Make a call through the door, within the caller's limits."""

        async def read() -> bytes:
            return request.SerializeToString()

        caller, serialized = await self._door.receive(caller, method, read)
        return await self._door.handle(caller, method, serialized)

    async def _session_user(self, request: web.Request) -> Caller:
        proof = session_of(request)
        if proof is None:
            raise DeniedError("You are not logged in.")
        # The authenticator refuses no one without a quorum, but an open page must end with its session even then.
        record = web_sessions.record_of(self._store.snapshot.users.get(proof.user_id), proof.fingerprint)
        if record is not None and web_sessions.is_over(record, time.time_ns()):
            raise DeniedError(web_sessions.SESSION_ENDED)
        return await self._authenticator.holder_of(proof.encode(), visitor_of(request).address)

    async def _token_user(self, request: web.Request) -> Caller:
        certificate_pem, address = proven_certificate(request.headers[hdrs.AUTHORIZATION]), visitor_of(request).address
        try:
            holder = await self._authenticator.holder_of(certificate_pem, address)
        except DeniedError as error:
            with contextlib.suppress(StatusError):  # the door puts those whom it refuses into the audit log
                await self._door.handle(Caller("", "", address=address, refused=error), _LOGIN, b"")
            raise
        if not holder.is_person:
            raise DeniedError("This token is not a user's; make a new one.")
        return holder

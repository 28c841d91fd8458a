"""The WebSockets of open pages. Each lasts as long as its session.

A manager that has just started cannot tell whose a session is. It gives the page a socket with a stranger's limits, on
which calls only learn why they fail, and closes that socket once it can tell.
"""

import asyncio
import contextlib
from collections import Counter

import grpc
from aiohttp import WSCloseCode, WSMsgType, web
from google.protobuf.message import DecodeError
from swarm_api.web_socket_pb2 import RequestFrame, ResponseFrame

from swarm_manager.errors import BadRequestError, ManagerError, TooOldError, UnavailableError
from swarm_manager.http.gateway.logins import Logins
from swarm_manager.http.gateway.socket_calls import SocketCalls
from swarm_manager.pace import until_next
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.open_streams import KINDS_OF_CALLERS, concerns_callers
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.interface import Store

SESSION_ENDED = 4401
MAX_SOCKETS_OF_USER = 32
_MAX_FRAME_BYTES = 24 * 2**20  # as a message of gRPC
_MAX_STRANGERS_FRAME_BYTES = 256 * 1024
_MAX_REASON_BYTES = 123  # RFC 6455
_HEARTBEAT_S = 2.0
_RECONNECT = "This manager has just become ready; connect again."


class _CloseError(Exception):
    """Ends a socket with all its calls."""

    def __init__(self, code: int, reason: str = "") -> None:
        self.code = code
        self.reason = reason.encode()[:_MAX_REASON_BYTES].decode(errors="ignore").encode()


class Sockets:
    """Serves /socket."""

    def __init__(self, door: Door, store: Store, logins: Logins) -> None:
        self._door = door
        self._store = store
        self._logins = logins
        self._count_of: Counter[str] = Counter()  # by user

    async def serve(self, request: web.Request) -> web.WebSocketResponse:
        """Serve one socket. Even a refused one is opened first: a page learns a close code, but no HTTP status."""
        socket = _new_socket(_MAX_STRANGERS_FRAME_BYTES)
        if not socket.can_prepare(request):
            raise BadRequestError("This is a WebSocket; a proxy must pass on the headers Upgrade and Connection.")
        try:
            if user := await self._user(request):
                socket = _new_socket(_MAX_FRAME_BYTES)
            await self._run(request, socket, user)
        except* _CloseError as errors:
            first = errors.exceptions[0]
            assert isinstance(first, _CloseError)
            await socket.prepare(request)
            await socket.close(code=first.code, message=first.reason)
        return socket

    async def _run(self, request: web.Request, socket: web.WebSocketResponse, user: str) -> None:
        if self._count_of[user] >= MAX_SOCKETS_OF_USER:
            reason = f"A user can have at most {MAX_SOCKETS_OF_USER} pages open on a manager; close one."
            raise _CloseError(WSCloseCode.TRY_AGAIN_LATER, reason)
        self._count_of[user] += 1
        try:
            await socket.prepare(request)
            sender = _Sender(socket)
            async with asyncio.TaskGroup() as group:
                calls = SocketCalls(self._door, lambda: self._caller(request, user), sender.send, group)
                group.create_task(_read(socket, calls))
                group.create_task(sender.send_heartbeats())
                group.create_task(self._watch_session(request, user))
        finally:
            self._count_of -= Counter([user])

    async def _caller(self, request: web.Request, user: str) -> Caller:
        caller = await self._logins.caller(request)
        if not user:
            raise UnavailableError(_RECONNECT)
        return caller

    async def _user(self, request: web.Request) -> str:
        """Return the session's user, or no name while this manager cannot tell. Close when the session has ended."""
        try:
            return (await self._logins.caller(request)).id
        except ManagerError as error:
            if isinstance(error, StatusError) and error.code is grpc.StatusCode.UNAUTHENTICATED:
                raise _CloseError(SESSION_ENDED, str(error)) from error
            return ""

    async def _watch_session(self, request: web.Request, user: str) -> None:
        """Check the session after each commit that may revoke it, and now and then because it expires."""
        while True:
            index = self._store.snapshot.index
            if await self._user(request) and not user:
                raise _CloseError(WSCloseCode.SERVICE_RESTART, _RECONNECT)
            with contextlib.suppress(TimeoutError, TooOldError):
                async with asyncio.timeout(until_next(_HEARTBEAT_S)):
                    async for batches in self._store.follow(index, about=KINDS_OF_CALLERS):
                        if any(concerns_callers(event) for batch in batches for event in batch.events):
                            break


class _Sender:
    """Sends frames one at a time, so that a slow page holds back its calls."""

    def __init__(self, socket: web.WebSocketResponse) -> None:
        self._socket = socket
        self._turn = asyncio.Lock()

    async def send(self, frame: ResponseFrame) -> None:
        """Send a frame, unless the connection is gone."""
        await self._turn.acquire()
        # The turn outlasts a call that is cancelled: else each such call could add an answer to a full buffer.
        await asyncio.shield(self._send_in_turn(frame.SerializeToString()))

    async def _send_in_turn(self, data: bytes) -> None:
        try:
            with contextlib.suppress(ConnectionError):
                await self._socket.send_bytes(data)
        finally:
            self._turn.release()

    async def send_heartbeats(self) -> None:
        """Send empty frames until cancelled."""
        while True:
            await self.send(ResponseFrame())
            await asyncio.sleep(until_next(_HEARTBEAT_S))


def _new_socket(max_frame_bytes: int) -> web.WebSocketResponse:
    return web.WebSocketResponse(max_msg_size=max_frame_bytes, compress=False, protocols=("raftswarm",))


async def _read(socket: web.WebSocketResponse, calls: SocketCalls) -> None:
    malformed = "Each message must be a binary RequestFrame."
    async for message in socket:
        if message.type is not WSMsgType.BINARY:
            raise _CloseError(WSCloseCode.UNSUPPORTED_DATA, malformed)
        try:
            await calls.take(RequestFrame.FromString(message.data))
        except DecodeError as error:
            raise _CloseError(WSCloseCode.UNSUPPORTED_DATA, malformed) from error
        await asyncio.sleep(0)  # frames that have arrived are read without a pause, and nodes' heartbeats need a turn
    raise _CloseError(WSCloseCode.OK)

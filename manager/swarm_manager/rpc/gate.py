"""gRPC's adapter to the door: it translates gRPC's context into the door's arguments, and the door's status back.

Theory of operation
    gRPC reads the whole request of a call before it runs the handler of an RPC with one request.  A caller that may not
    make the call would fill the manager's memory with it.  So all RPCs are registered as if they had a stream of
    requests, which is the same on the wire, and the request is read when the door would admit its caller.  Of any
    other request, no more arrives than gRPC's window for a stream.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Any

import grpc
from swarm_api.security.trust_digest import TRUSTED_CA
from swarm_api.text._simulation import SIMULATED

from swarm_manager.rpc.auth import Authenticate, Caller, Peer, caller_of
from swarm_manager.rpc.door import Door, Request
from swarm_manager.rpc.permissions import Rule
from swarm_manager.rpc.status import StatusError, grpc_trailing

_CANCELLATION_LAG_S = 0.005


class Gate:
    """Serves every RPC of the door on the gRPC servers that it is added to.

    It reads no request, and parses none, before the door has admitted the caller.
    """

    def __init__(
        self,
        door: Door,
        authenticate: Authenticate,
        trusted_ca: Callable[[], str] = str,
        is_simulated: Callable[[], bool] = bool,
    ) -> None:
        """`trusted_ca` is the digest of the CA certificates that people should trust; they hear it with each answer."""
        self._door = door
        self._authenticate = authenticate
        self._trusted_ca = trusted_ca
        self._is_simulated = is_simulated
        self._handlers = {path: self._handler(rule) for path, rule in door.rules.items()}

    def add_to(self, server: grpc.aio.Server) -> None:
        """Serve on this server, which has not started yet.

        gRPC has a queue of new calls for each registered method, and one for all others.  A busy manager takes only a
        few dozen calls a second from each.  So every RPC is registered: in one queue with hundreds of lists, joins
        or reports, a node's heartbeats would wait until it is down, and so would managers' calls and users' writes.
        """
        for path, handler in self._handlers.items():
            _, service, method = path.split("/")
            server.add_registered_method_handlers(service, {method: handler})  # type: ignore[attr-defined]  # not in stubs

    def _handler(self, rule: Rule) -> Any:
        async def answer(requests: Any, context: Any) -> bytes:
            try:
                return await self._door.handle(*await self._call(context, rule, requests))
            except StatusError as error:
                _end(context, error)
                code = error.code
            if not rule.request_streams:
                await _send_only_status(context, code)
            return b""

        async def stream(requests: Any, context: Any) -> AsyncIterator[bytes]:
            try:
                async for message in self._door.stream(*await self._call(context, rule, requests)):
                    yield message
            except StatusError as error:
                _end(context, error)

        if rule.response_streams:
            return grpc.stream_stream_rpc_method_handler(stream)
        return grpc.stream_unary_rpc_method_handler(answer)

    async def _call(
        self, context: Any, rule: Rule, requests: AsyncIterator[bytes]
    ) -> tuple[Caller, str, Request, float | None]:
        """The door's arguments for a call."""
        certificates = context.auth_context().get("x509_pem_cert") or (None,)
        peer = Peer(certificates[0], context.invocation_metadata() or (), rule.path, context.peer())
        caller = await caller_of(peer, self._authenticate)
        if caller.keeps_ca_certificates:
            simulated = [(SIMULATED, "true")] if self._is_simulated() else []
            context.set_trailing_metadata(((TRUSTED_CA, self._trusted_ca()), *simulated))
        remaining_s = context.time_remaining()
        deadline = None if remaining_s is None else asyncio.get_running_loop().time() + remaining_s
        if rule.request_streams:
            return caller, rule.path, await self._door.receive_stream(caller, rule.path, _complete(requests)), deadline
        caller, request = await self._door.receive(caller, rule.path, partial(_only, context))
        return caller, rule.path, request, deadline


def _end(context: Any, status: StatusError) -> None:
    """Have the call end with this status when its handler returns."""
    context.set_code(status.code)
    context.set_details(str(status))
    if status.trailing:
        context.set_trailing_metadata(tuple(grpc_trailing(status)))


async def _send_only_status(context: Any, code: grpc.StatusCode) -> None:
    """Send the status that `_end` has set. Call it outside of any `except` block.

    When a handler of one answer returns, gRPC sends headers and an empty message before the status, and no client's
    retry policy repeats such a call.  Only `abort` sends the status alone.  It stores its exception in the call, so a
    traceback or a cause would make a reference cycle that keeps the call in memory.
    """
    try:
        await context.abort(code)
    except grpc.aio.BaseError as aborted:  # also when the client has gone
        aborted.__traceback__ = None


async def _only(context: Any) -> bytes:
    """The request of an RPC that has one; CancelledError when the client has gone before it was sent."""
    try:
        request = await context.read()
    except grpc.aio.BaseError as error:
        raise asyncio.CancelledError from error
    if not isinstance(request, bytes):
        raise StatusError(grpc.StatusCode.INVALID_ARGUMENT, "The call has no request.")
    return request


async def _complete(requests: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """The client's messages; CancelledError unless the client itself has ended them."""
    messages: Any = aiter(requests)
    try:
        async for request in messages:
            yield request
        # Of a call that is cancelled, grpc.aio first says that its requests end, and cancels its task a moment later.
        await asyncio.sleep(_CANCELLATION_LAG_S)
    except grpc.aio.BaseError as error:  # the call is over: its client has gone, or the server stops
        raise asyncio.CancelledError from error
    finally:
        await messages.aclose()

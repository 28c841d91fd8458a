"""Calls from this manager to nodes, which need no open port for them.

Theory of operation
    A node behind a firewall can call, but not be called.  So this manager has the leader ask the node, on the session
    that the node keeps, to open a tunnel: an RPC with a stream in both directions.  The requests of the call travel
    down as the tunnel's answers, and its answers come up as the tunnel's requests.  Once the tunnel stands, it needs
    neither the leader nor the session.

    Nothing is queued here.  The RPC that serves the tunnel takes requests from the caller's stream, and the caller
    takes answers from the node's stream, each when it can pass one on.  gRPC's flow control holds back the node.  The
    caller is held back by the number of requests that the node grants: gRPC reports the end of a call only after
    everything before it has been read, so a node must never leave a request unread.

    An order to dial is lost with the session that it was sent on, so it is repeated until the node has dialed.  A node
    opens a few tunnels at a time: with hundreds at once, each could take longer than its caller waits.
"""

import asyncio
import contextlib
import secrets
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field
from typing import Protocol, TypeVar
from weakref import WeakValueDictionary

import grpc
from google.protobuf.message import DecodeError, Message
from swarm_api.dispatcher_pb2 import TunnelDownward, TunnelUpward
from swarm_api.kinds import NODE
from swarm_api.runtime.cancellation import reraise_if_cancelled
from swarm_api.streams.heap import reuse_large_buffers
from swarm_api.streams.payloads import MAX_MESSAGE_BYTES, carrying
from swarm_api.types_pb2 import ERROR_REASON_NODE_DOWN, NodeState

from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, ManagerError, NotFoundError, UnavailableError, sentence
from swarm_manager.pace import retry_pause_s
from swarm_manager.rpc.budget import step_aside
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.interface import Store

M = TypeVar("M", bound=Message)
T = TypeVar("T")
DIAL_NODE = "/swarm.v1.Dispatcher/DialNode"
OPEN_TIMEOUT_S = 8.0  # nodes find a new leader within a second or two
REDIAL_S = 1.5
_SILENCE_S = 60.0  # a node that reports progress answers every second
_OPENING = 16  # tunnels that one node opens at a time
_POLL_INTERVAL_S = 0.1  # after the leader had no session of the node

#: Has the leader ask a node (first id) to open a tunnel (second id) to this manager.
#: StatusError: FAILED_PRECONDITION while the node is not connected.
Dial = Callable[[str, str], Awaitable[object]]


class SilentNodeError(UnavailableError):
    """A node took a call, and then gave no valid answer in time."""


@dataclass(eq=False, slots=True)
class _Tunnel:
    """One call to a node."""

    node_id: str
    method: str
    requests: AsyncIterator[bytes]
    id: str = field(default_factory=lambda: secrets.token_hex(16))
    upward: "asyncio.Future[AsyncIterator[TunnelUpward]]" = field(default_factory=asyncio.Future)
    granted: int = 0  # requests that may be sent; the node chooses any number, so nothing may loop over it
    has_granted: asyncio.Event = field(default_factory=asyncio.Event)
    over: asyncio.Event = field(default_factory=asyncio.Event)
    lost: str = ""  # why the node cannot answer any more
    waiting: asyncio.Timeout | None = None  # while the caller waits for the node

    def lose(self, why: str) -> None:
        """End the call.  Its caller is woken too: the RPC that serves the tunnel may be stuck in a write."""
        if self.waiting is not None and not self.lost:
            self.waiting.reschedule(0)
        self.lost = why
        self.over.set()

    def grant(self, count: int) -> None:
        """Let so many more requests be sent."""
        self.granted += count
        self.has_granted.set()

    async def granted_requests(self) -> AsyncIterator[bytes]:
        """The requests, each when it may be sent."""
        await self._take_grant()
        async for request in self.requests:
            if len(request) > MAX_MESSAGE_BYTES:
                raise BadRequestError(f"a message to a container has at most {MAX_MESSAGE_BYTES // 1024} KiB")
            yield request
            await self._take_grant()

    async def _take_grant(self) -> None:
        while not self.granted:
            self.has_granted.clear()
            await self.has_granted.wait()
        self.granted -= 1


class NodeCalls(Protocol):
    """Calls from this manager to nodes."""

    def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes, None]:
        """The node's answers, serialized, to an RPC of containers.proto.  The call also ends when `over` is set.

        Raises UnavailableError when the node cannot be reached or is lost, and the node's own StatusError.
        """


async def serialized(first: Message, others: AsyncIterator[Message] | None = None) -> AsyncIterator[bytes]:
    """The requests of a call to a node."""
    yield first.SerializeToString()
    if others is not None:
        async for request in others:
            yield request.SerializeToString()


async def next_answer(answers: AsyncIterator[T]) -> T:
    """Return the next answer of a call; UnavailableError if it ends without one."""
    async for answer in answers:
        return answer
    raise UnavailableError("The node sent no answer.")


async def answer_of(nodes: NodeCalls, node_id: str, method: str, request: Message) -> bytes:
    """A node's answer to an RPC that has one; raises as `NodeCalls.call` does."""
    async with contextlib.aclosing(nodes.call(node_id, method, serialized(request))) as answers:
        return await next_answer(answers)


async def ask_node(
    nodes: NodeCalls, node_id: str, method: str, request: Message, answer: type[M], timeout_s: float | None = None
) -> M:
    """Return the parsed `answer_of` a node. Also raises TimeoutError and DecodeError."""
    async with asyncio.timeout(timeout_s):
        return answer.FromString(await answer_of(nodes, node_id, method, request))


async def parsed(call: AsyncGenerator[bytes], answer: type[M], silence_s: float | None = None) -> AsyncGenerator[M]:
    """Yield the answers of a call, and close it. Raises DecodeError, and TimeoutError after `silence_s` without one."""
    async with contextlib.aclosing(call):
        while True:
            async with asyncio.timeout(silence_s):
                if (raw := await anext(call, None)) is None:
                    return
            yield answer.FromString(raw)


class NodeLine:
    """Calls to one node for long work, whose errors name it."""

    def __init__(self, view: View, nodes: NodeCalls, node_id: str, silence_s: float = _SILENCE_S) -> None:
        self.name = view.name_of_node(node_id)
        self._nodes = nodes
        self._node_id = node_id
        self._silence_s = silence_s

    async def ask(self, method: str, request: Message, answer: type[M]) -> M:
        """Return the first of the `answers`."""
        async with contextlib.aclosing(self.answers(method, request, answer)) as answers:
            return await anext(answers)

    async def answers(self, method: str, request: Message, answer: type[M]) -> AsyncGenerator[M]:
        """Yield answers until the caller has the last. Raise the node's StatusError, or an UnavailableError."""
        try:
            call = self._nodes.call(self._node_id, method, serialized(request))
            async with contextlib.aclosing(parsed(call, answer, self._silence_s)) as answers:
                while True:
                    yield await anext(answers)
        except StatusError as error:
            said = str(error).replace("--node NODE ", f"--node {self.name} ")  # a worker does not know its node's name
            raise StatusError(error.code, f"Node {self.name}: {said}", reason=error.reason) from error
        except (TimeoutError, DecodeError, StopAsyncIteration) as error:
            raise SilentNodeError(f"Node {self.name} gives no valid answer.") from error


def why_lost(view: View, node_id: str) -> ManagerError | None:
    """Why a node cannot be called: NotFoundError if it was removed, UnavailableError if it is down."""
    node = view.nodes.get(node_id)
    if node is None:
        return NotFoundError("The node was removed from the cluster.")
    if node.status.state == NodeState.NODE_STATE_DOWN:
        return UnavailableError(f"The node is down: {node.status.message}", reason=ERROR_REASON_NODE_DOWN)
    return None


class Tunnels:
    """The tunnels of this manager."""

    def __init__(self, dial: Dial, name_of: Callable[[str], str]) -> None:
        """`name_of` returns the name of a node, for people."""
        self._dial = dial
        self._name_of = name_of
        self._tunnels: dict[str, _Tunnel] = {}
        self._turns: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()  # by the node's id

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes, None]:
        """Call a node (`NodeCalls`)."""
        step_aside()
        reuse_large_buffers()
        tunnel = _Tunnel(node_id, method, requests, over=over or asyncio.Event())
        self._tunnels[tunnel.id] = tunnel
        try:
            upward = await self._opened(tunnel)
            while not (answer := await self._next(tunnel, upward)).HasField("status"):
                yield answer.message
            if answer.status.code:
                code = _CODES.get(answer.status.code, grpc.StatusCode.UNKNOWN)
                raise StatusError(code, sentence(answer.status.text), reason=answer.status.reason)
        finally:
            del self._tunnels[tunnel.id]
            tunnel.over.set()

    async def serve(self, node_id: str, upward: AsyncIterator[TunnelUpward]) -> AsyncIterator[TunnelDownward | bytes]:
        """Serve a tunnel that a node has opened, until its call is over; NotFoundError when none waits for it."""
        first = await anext(upward, TunnelUpward())
        tunnel = self._tunnels.get(first.tunnel_id)
        if tunnel is None or tunnel.node_id != node_id or tunnel.upward.done():
            raise NotFoundError("No call waits for this tunnel.")
        tunnel.grant(first.grant)
        tunnel.upward.set_result(upward)
        yield TunnelDownward(method=tunnel.method)
        async for request in _until(tunnel.over, tunnel.granted_requests()):
            yield carrying(TunnelDownward.MESSAGE_FIELD_NUMBER, request)
        if not tunnel.over.is_set():
            yield TunnelDownward(last=True)
        await tunnel.over.wait()

    async def follow(self, store: Store) -> None:
        """End the calls to nodes that are down or removed: their connections may stay silent for a minute.

        Runs until cancelled.
        """
        async with store.subscribe(NODE) as changes:
            while True:
                self._end_lost(store.snapshot)
                await changes.wait()

    def _end_lost(self, view: View) -> None:
        for tunnel in self._tunnels.values():
            if reason := why_lost(view, tunnel.node_id):
                tunnel.lose(str(reason))

    async def _opened(self, tunnel: _Tunnel) -> AsyncIterator[TunnelUpward]:
        """The node's side of the tunnel, when it is this one's turn."""
        turn = self._turns.get(tunnel.node_id)
        if turn is None:
            turn = self._turns[tunnel.node_id] = asyncio.Semaphore(_OPENING)
        async with turn:
            return await self._dialed(tunnel)

    async def _dialed(self, tunnel: _Tunnel) -> AsyncIterator[TunnelUpward]:
        clock = asyncio.get_running_loop().time
        began = clock()
        give_up_at = began + OPEN_TIMEOUT_S
        reason = "It opens no connection to this manager."
        while clock() < give_up_at and not tunnel.lost:
            wait_s = REDIAL_S
            try:
                await self._dial(tunnel.node_id, tunnel.id)
            except StatusError as error:
                if error.code is not grpc.StatusCode.FAILED_PRECONDITION:
                    raise
                reason, wait_s = str(error), retry_pause_s(clock() - began, _POLL_INTERVAL_S)
            await asyncio.wait({tunnel.upward}, timeout=wait_s)
            if tunnel.upward.done():
                return tunnel.upward.result()
        raise UnavailableError(f"Node {self._name_of(tunnel.node_id)} does not answer. {tunnel.lost or reason}")

    async def _next(self, tunnel: _Tunnel, upward: AsyncIterator[TunnelUpward]) -> TunnelUpward:
        """The node's next answer or status; UnavailableError when the tunnel broke."""
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0 if tunnel.lost else None) as tunnel.waiting:
                    async for message in upward:
                        if not message.grant:
                            return message
                        tunnel.grant(message.grant)
        except asyncio.CancelledError:  # raised also when the node's own call was cancelled
            reraise_if_cancelled()
        finally:
            tunnel.waiting = None
        why = tunnel.lost or "The connection broke."
        raise UnavailableError(f"Lost node {self._name_of(tunnel.node_id)}. {why}")


async def _until(over: asyncio.Event, messages: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """The messages that arrive before the event.  Only waiting is interrupted, and without a task for each message."""
    task = asyncio.current_task()
    assert task is not None
    is_waiting = is_interrupted = False

    async def interrupt() -> None:
        nonlocal is_interrupted
        await over.wait()
        if is_waiting:
            is_interrupted = task.cancel()

    interrupting = asyncio.create_task(interrupt())
    try:
        while not over.is_set():
            is_waiting = True
            message = await anext(messages, None)
            is_waiting = False
            if message is None:
                return
            yield message
    except asyncio.CancelledError:
        if not is_interrupted or task.uncancel():
            raise
    finally:
        interrupting.cancel()


_CODES = {code.value[0]: code for code in grpc.StatusCode}

"""The one way to every RPC, for every protocol that a manager speaks.

Theory of operation
    An adapter (`gate.py` is gRPC's) finds out who calls and hands over the caller, the method, the request as bytes and
    the deadline.  The door decides everything else, in this order:

    1. limits: how often a caller may call (`budget.py`).  An adapter lets the door read the request (`receive`), which
       it does only for a caller that it would admit
    2. admission: the caller's role against the RPC's rule (`permissions.py`); an RPC without a rule admits no one.  A
       stream is admitted again when the state changes who may have it (`open_streams.py`), a call that waited for this
       manager to lead by the leader that it has become, and one that this manager answers from its own copy of the
       state when that is surely up to date
    3. turns: a user's call waits for its place, or is refused (`budget.py`).  Only then is the request parsed
    4. routing: a call that belongs to the leader goes there (`forward.py`), all others to this manager's servicers
    5. status: an error becomes a code and a sentence (`status.py`); a bug is logged, and its details do not leak
    6. observers: each call is recorded once, with its outcome and its duration (`observers.py`)

    An RPC has one request or a stream of them, and one answer or a stream of them.  Streams are pulled: no message is
    taken from the caller before the servicer asks for it, and none from the servicer before the caller has taken the
    last one.  So nothing is queued here, however slow either side is.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import aclosing
from dataclasses import replace
from typing import Any, Self, TypeVar

import grpc
import structlog
from google.protobuf.message import DecodeError, Message
from swarm_api.ids import new_id
from swarm_api.spec.message_checks import malformed

from swarm_manager.errors import BadRequestError, DeniedError, RefusedError
from swarm_manager.rpc.auth import USER, Caller, Recheck, set_caller
from swarm_manager.rpc.budget import LARGEST, Budget, in_turns
from swarm_manager.rpc.forward import Forwarder, Handler
from swarm_manager.rpc.observers import HandledCall, Observer
from swarm_manager.rpc.open_streams import OpenStreams
from swarm_manager.rpc.permissions import Rule
from swarm_manager.rpc.servicers import Handlers
from swarm_manager.rpc.status import StatusError, status_of

_log = structlog.get_logger("api")
_INTERNAL = "The manager failed on this request because of a bug; its log has the details."

T = TypeVar("T")
Request = bytes | AsyncIterator[bytes]


class Door:
    """Handles the calls of every adapter.

    `deadline` is a time of the event loop's clock; None: the caller waits.  The caller is remembered for the rest of
    the current task (`auth.caller()`), so an adapter runs each call in a task of its own.
    """

    def __init__(
        self, handlers: Handlers, rules: Mapping[str, Rule], forwarder: Forwarder, observer: Observer, again: Recheck
    ) -> None:
        self.rules = rules
        self.streams = OpenStreams(self._admit_again)
        self._handlers = handlers
        self._again = again
        self._forwarder = forwarder
        self._observer = observer
        self._budget = Budget()

    async def receive(self, caller: Caller, method: str, read: Callable[[], Awaitable[bytes]]) -> tuple[Caller, bytes]:
        """The caller and the request for `handle` or `stream`, of an RPC with one request, when it is the call's turn.

        The request of a caller that will be refused is not read.  StatusError when a stranger's does not come in time.
        """
        if not self._admits(caller, method):
            return caller, b""
        try:
            self._budget.count_stranger(caller)
        except RefusedError as error:
            return replace(caller, refused=error), b""
        try:
            return caller, await self._budget.read(caller, read)
        except TimeoutError:
            raise StatusError(grpc.StatusCode.DEADLINE_EXCEEDED, "The request did not arrive in time.") from None

    async def receive_stream(self, caller: Caller, method: str, requests: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        """The requests for `handle` or `stream`, of an RPC with a stream of them, at the pace that the caller may."""
        if not self.rules[method].unmetered:
            return self._budget.paced(caller, requests)
        if (wait_s := self._budget.take_tunnel(caller)) > 0:
            await asyncio.sleep(wait_s)
        return requests

    async def handle(self, caller: Caller, method: str, request: Request, deadline: float | None = None) -> bytes:
        """The answer of an RPC that has one; StatusError when it is refused or fails."""
        with _RecordedCall(self._observer, caller, method, streams=not isinstance(request, bytes)) as recorded:
            rule = self._admit(caller, method)
            if not isinstance(request, bytes):
                (answer,) = [answer async for answer in self._streamed(caller, rule, request, deadline)]
                return answer
            place = self._budget.place_for(caller, rule)
            await place.take(is_new=True)
            try:
                message = _parsed(caller, rule, request)
                recorded.is_dry_run = getattr(message, "dry_run", False)
                if rule.belongs_to_leader(message):
                    return await self._forwarder.run(caller, rule, message, self._leaders(caller, rule), deadline)
                await self._admit_to_copy(caller, rule)
                return _serialized(await self._handlers[method](message))
            finally:
                place.leave()

    async def stream(
        self, caller: Caller, method: str, request: Request, deadline: float | None = None
    ) -> AsyncGenerator[bytes, None]:
        """The answers of an RPC that streams them; StatusError when it is refused or breaks."""
        with _RecordedCall(self._observer, caller, method, streams=True):
            rule = self._admit(caller, method)
            async with aclosing(self._streamed(caller, rule, request, deadline)) as answers:
                async for answer in answers:
                    yield answer

    def in_turns(self, caller: Caller, items: Iterable[T]) -> AsyncIterator[T]:
        """Yield the items of an answer that an adapter converts, in turns with other callers' reads."""
        self._budget.place_for(caller)
        return in_turns(items)

    def record_refusal(self, caller: Caller, name: str, code: grpc.StatusCode, reason: str) -> None:
        """Record a request that an adapter refused before it came to the RPC that would have been audited."""
        call = HandledCall(caller, name, streams=True, code=code, duration_s=0.0, refusal=reason, is_change=True)
        self._observer.record(call)

    def _admits(self, caller: Caller, method: str) -> bool:
        return caller.refused is None and method in self.rules and caller.role in self.rules[method].roles

    def _admit(self, caller: Caller, method: str) -> Rule:
        """The RPC's rule, when it admits the caller; else DeniedError, or why the caller could not be identified."""
        if not self._admits(caller, method):
            raise caller.refused or _denial(caller, method, self.rules.get(method))
        set_caller(caller, _name(method))
        return self.rules[method]

    async def _admit_again(self, caller: Caller, rule: Rule) -> Caller:
        """Admit a caller as it is now."""
        now = await self._again(caller, rule)
        self._admit(now, rule.path)
        return now

    async def _admit_to_copy(self, caller: Caller, rule: Rule) -> None:
        """Admit a caller to whom this manager shows its own copy of the state; nodes' calls show none."""
        if rule.permission:
            self._admit(await self._again(caller, rule, latest=True), rule.path)

    def _leaders(self, caller: Caller, rule: Rule) -> Handler:
        """The RPC's method while this manager leads, which it may not have done when the call was admitted."""

        async def answer(request: Any) -> Message:
            await self._admit_again(caller, rule)
            message: Message = await self._handlers[rule.path](request)
            return message

        return answer

    async def _streamed(
        self, caller: Caller, rule: Rule, request: Request, deadline: float | None
    ) -> AsyncGenerator[bytes, None]:
        """The answers, for as long as the caller may have them. A stream has a place only until its first answer."""
        place = self._budget.place_for(caller, rule)
        if isinstance(request, bytes):  # a stream of requests waits for its caller
            await place.take(is_new=True)
        try:
            with self.streams.entered(caller, rule) as stream:
                await self._admit_again(caller, rule)  # in case that it changed just before
                async with aclosing(self._answers(caller, rule, request, deadline)) as answers:
                    async for answer in answers:
                        place.leave()
                        if rule.permission:  # a commit may have put the caller out, and this may tell of later ones
                            caller = await self._admit_again(caller, rule)
                        stream.is_sending = True
                        yield answer
                        stream.sent()
        finally:
            place.leave()

    async def _answers(
        self, caller: Caller, rule: Rule, request: Request, deadline: float | None
    ) -> AsyncGenerator[bytes, None]:
        """The answers of a call that has a stream at either end, from this manager or from the leader."""
        message: Any
        if isinstance(request, bytes):
            message = _parsed(caller, rule, request)
            for_leader = rule.belongs_to_leader(message)
        else:
            message = (_parsed(caller, rule, one) async for one in request)
            for_leader = rule.leader_only
        if not for_leader:
            await self._admit_to_copy(caller, rule)
        if for_leader and not self._forwarder.leads():
            answers = self._forwarder.relay(caller, rule, request, deadline)
        elif rule.response_streams:
            answers = self._handlers[rule.path](message)
        else:
            yield _serialized(await self._handlers[rule.path](message))
            return
        async with aclosing(answers):
            async for answer in answers:
                yield _serialized(answer)


class _RecordedCall:
    """A context that turns an error that ends the call into its status, and records the call.

    No `contextmanager`: from Python 3.12 on, a generator that replaces an error leaves a reference cycle, which keeps
    the request until the next full garbage collection.
    """

    def __init__(self, observer: Observer, caller: Caller, method: str, *, streams: bool) -> None:
        self._observer = observer
        self._caller = caller
        self._method = method
        self._streams = streams
        self._began = time.perf_counter()
        self.is_dry_run = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if error is None:
            self._record(grpc.StatusCode.OK)
        elif not isinstance(error, Exception):  # the caller went away
            self._record(grpc.StatusCode.CANCELLED)
        elif isinstance(error, StatusError):  # from the leader
            self._record(error.code)
        else:
            raise self._refusal(error) from error

    def _refusal(self, error: Exception) -> StatusError:
        status = status_of(error)
        if status is None:
            _log.error("request failed", rpc=self._method, exc_info=error)
            status = StatusError(grpc.StatusCode.INTERNAL, _INTERNAL)
        self._record(status.code, getattr(error, "audited", str(status)))
        return status

    def _record(self, code: grpc.StatusCode, refusal: str = "") -> None:
        duration_s = time.perf_counter() - self._began
        name = _name(self._method)
        call = HandledCall(self._caller, name, self._streams, code, duration_s, refusal, is_dry_run=self.is_dry_run)
        self._observer.record(call)


def _name(method: str) -> str:
    return method.rpartition("/")[2]


def _denial(caller: Caller, method: str, rule: Rule | None) -> DeniedError:
    if rule is None or not rule.roles:
        return DeniedError(f"{_name(method)} is closed to everybody")
    admitted = " and ".join(f"{role}s" for role in sorted(rule.roles))
    return DeniedError(f"{_name(method)} is for {admitted} only; this call comes from a {caller.role}")


def _parsed(caller: Caller, rule: Rule, raw: bytes) -> Message:
    largest = LARGEST.get(caller.role)
    if largest is not None and len(raw) > largest:
        raise BadRequestError(f"a request of a {caller.role} has at most {largest // 1024} KiB, not {len(raw) // 1024}")
    try:
        request = rule.request_type.FromString(raw)
    except DecodeError as error:
        raise BadRequestError(f"the request is not a {rule.request_type.DESCRIPTOR.name}: {error}") from error
    if USER in rule.roles:
        request.DiscardUnknownFields()  # no policy checks them, and a node of the next release would act on them
    if (wrong := next(malformed(request), None)) is not None:
        raise BadRequestError(wrong)
    if rule.has_request_id and not getattr(request, "request_id"):  # noqa: B009 - a field some types have
        setattr(request, "request_id", new_id())  # noqa: B010 - so that we may repeat it through a failover
    return request


def _serialized(message: Message | bytes) -> bytes:
    return message if isinstance(message, bytes) else message.SerializeToString()

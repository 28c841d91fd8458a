"""Calls that belong to the leader, when another manager leads.

Theory of operation
    A call with one request and one answer is tried until it has its answer, or no leader was found for
    `no_leader_after_s`.  A try ends early when leadership changes, because then its answer may never come (a leader
    that froze, or lost its power, resets no connection).  Trying again is safe: reads change nothing, and each write
    carries a request id that the replicated state remembers (the door gives one to those that came without).
    A leader whose disk is full steps down, so that call is tried again too.  If no other takes over, its error counts.

    A try whose answer was lost may have been done.  Whatever a later try says then, "the disk is full", or "no manager
    leads", "and nothing was written" must not be the answer: the first one's entry may be in the log, and take effect
    when the disk recovers, or a leader is elected.

    A stream cannot be repeated: what was said on it is gone.  One that breaks ends with UNAVAILABLE, and the caller
    begins again.  In between, each side's messages, its half-close and its cancellation are carried over as they come;
    gRPC's flow control holds back the side that is too fast, on both connections.

    Calls wait for their turn on the leader, never on the way: a connection carries a limited number of them, so
    further ones are opened.  A leader that is busy is not asked again here; the caller hears that, and pauses.

    What the caller has shown travels in the metadata (`caller_proof.py`), because the leader authorizes it.  A call
    that was forwarded once is not forwarded again: it fails with UNAVAILABLE, and the manager that sent it looks for
    the leader again.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from copy import copy
from itertools import count
from typing import Any

import grpc
from google.protobuf.message import Message
from swarm_api.client.error_detail import detail_in
from swarm_api.client.errors import ASK_AGAIN, NOTHING_DONE
from swarm_api.client.manager_channel import is_busy, is_retried, may_be_done
from swarm_api.runtime.cancellation import reraise_if_cancelled
from swarm_api.types_pb2 import ErrorDetail

from swarm_manager.errors import (
    JournalFullError,
    ManagerError,
    NotLeaderError,
    OutcomeUnknownError,
    UnavailableError,
    sentence,
)
from swarm_manager.pace import retry_pause_s
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.budget import step_aside
from swarm_manager.rpc.caller_proof import CallerProofs
from swarm_manager.rpc.deadline import call_deadline
from swarm_manager.rpc.leadership import Leadership
from swarm_manager.rpc.peer_channels import PeerChannels
from swarm_manager.rpc.permissions import Rule
from swarm_manager.rpc.status import StatusError

NO_LEADER_AFTER_S = 2.5  # a client that gives up after 4 s must learn why
_POLL_INTERVAL_S = 0.03  # of the leader's address, during an election and while any answer is awaited
_CALLS_PER_CONNECTION = 200  # a manager accepts 256
_FORWARD_TIMEOUT_S = 30.0  # for a caller without a deadline
# The leader needs longer to find that a backup target does not answer.
_LONGER_TIMEOUTS_S = {
    "/swarm.v1.BackupTargets/AddBackupTarget": 120.0,
    "/swarm.v1.BackupTargets/UpdateBackupTarget": 120.0,
}
_DEADLINE_MARGIN_S = 0.2  # answer at least this long before the caller's deadline, so that it learns why
_DEADLINE_MARGIN_SHARE = 0.25  # of the caller's time: on a busy machine the answer takes longer
_LEAVE = "/swarm.v1.RaftMembership/Leave"  # cuts this manager off from its leader before the answer comes

Handler = Callable[[Any], Awaitable[Message]]


class _NotConnectedError(NotLeaderError):
    """No connection to the leader could be made."""


class _DisconnectedError(UnavailableError):
    """The connection to the leader broke during the call."""


class Forwarder:
    """Gets the leader's answers."""

    def __init__(
        self,
        leadership: Leadership,
        peers: PeerChannels,
        proofs: CallerProofs,
        no_leader_after_s: float = NO_LEADER_AFTER_S,
    ) -> None:
        self._leadership = leadership
        self._peers = peers
        self._proofs = proofs
        self._no_leader_after_s = no_leader_after_s
        self._calls_on: Counter[int] = Counter()  # by the number of the channel
        self._awaited: dict[asyncio.Future[bytes], str] = {}  # answers, and the address that each is to come from
        self._is_watching = False

    def leads(self) -> bool:
        """Whether this manager is the leader."""
        return self._leadership.leads()

    async def run(self, caller: Caller, rule: Rule, request: Message, local: Handler, deadline: float | None) -> bytes:
        """The leader's answer, serialized; `local` answers while this manager leads.

        Raises UnavailableError, JournalFullError, the leader's StatusError, or what `local` raises.
        """
        clock = asyncio.get_running_loop().time
        began = clock()
        give_up_at = began + self._no_leader_after_s
        if deadline is not None:
            margin_s = max(_DEADLINE_MARGIN_S, (deadline - clock()) * _DEADLINE_MARGIN_SHARE)
            give_up_at = min(give_up_at, deadline - margin_s)
        in_doubt = False
        full_disk: JournalFullError | None = None
        call_deadline.set(deadline)
        while True:
            try:
                if self._leadership.leads():
                    return (await local(request)).SerializeToString()
                return await self._ask(self._leader_for(caller), caller, rule, request, deadline)
            except UnavailableError as error:
                in_doubt = in_doubt or (rule.has_request_id and not isinstance(error, NotLeaderError))
                if caller.forwarded or clock() >= give_up_at:
                    raise self._final_error(error, full_disk, in_doubt=in_doubt) from error
            except (JournalFullError, StatusError) as error:
                if isinstance(error, StatusError) and error.code is not grpc.StatusCode.RESOURCE_EXHAUSTED:
                    if in_doubt and ASK_AGAIN in error.trailing:
                        raise _doubtful(error) from error
                    raise
                # A copy: the error refers to this frame, and the cycle would keep the request.
                full_disk = JournalFullError(str(error))
                full_disk.trailing = tuple(mark for mark in (NOTHING_DONE, ASK_AGAIN) if mark in error.trailing)
                if caller.forwarded or clock() >= give_up_at or NOTHING_DONE not in error.trailing:
                    if in_doubt:
                        raise _doubtful(error) from error
                    raise
            step_aside()
            pause_s = retry_pause_s(clock() - began, _POLL_INTERVAL_S)
            await asyncio.sleep(min(pause_s, max(0.0, give_up_at - clock())))

    async def relay(
        self, caller: Caller, rule: Rule, request: bytes | AsyncIterator[bytes], deadline: float | None
    ) -> AsyncGenerator[bytes, None]:
        """The leader's answers to a call that has a stream at either end.

        Raises UnavailableError when there is no leader or the stream breaks, and the leader's StatusError.
        """
        # On the wire, a single message is a stream of one.
        number = self._free_channel(caller)
        call = self._peers.channel(self._leader_for(caller), number).stream_stream(rule.path, None, None)(
            iter((request,)) if isinstance(request, bytes) else request,
            timeout=_remaining_s(deadline),
            metadata=self._proofs.make(rule.path, caller.proof, caller.address),
        )
        step_aside()
        self._calls_on[number] += 1
        try:
            with _HeardFromLeader():
                async for message in call:
                    yield message
        except _NotConnectedError as error:
            raise NotLeaderError.because_of(self._leadership.uncallable_leader()) from error
        except NotLeaderError:
            raise
        except UnavailableError as error:
            raise UnavailableError(f"The stream from the leader broke ({error}); start it again.") from error
        finally:
            self._calls_on[number] -= 1
            call.cancel()

    def _free_channel(self, caller: Caller) -> int:
        if caller.is_own_process:
            return 0
        return next(number for number in count(1) if self._calls_on[number] < _CALLS_PER_CONNECTION)

    def _leader_for(self, caller: Caller) -> str:
        """The leader's address; NotLeaderError when none is known, or the call was forwarded before."""
        address = self._leadership.leader_address()
        if address is None or caller.forwarded:
            raise NotLeaderError.because_of(self._leadership.no_leader())
        return address

    async def _ask(self, address: str, caller: Caller, rule: Rule, request: Message, deadline: float | None) -> bytes:
        default_s = _LONGER_TIMEOUTS_S.get(rule.path, _FORWARD_TIMEOUT_S)
        number = self._free_channel(caller)
        call = self._peers.channel(address, number).unary_unary(rule.path, None, None)(
            request.SerializeToString(),
            timeout=default_s if deadline is None else _remaining_s(deadline),
            metadata=self._proofs.make(rule.path, caller.proof, caller.address),
        )
        answer = asyncio.ensure_future(_outcome(call))
        if rule.path != _LEAVE:
            self._awaited[answer] = address
        if not self._is_watching:
            self._watch_leader()
        step_aside()
        self._calls_on[number] += 1
        try:
            await asyncio.wait({answer})
            if answer.cancelled():
                raise UnavailableError("Leadership changed while the leader was being asked.")
            return answer.result()
        finally:
            self._calls_on[number] -= 1
            self._awaited.pop(answer, None)
            answer.cancel()
            call.cancel()
            del answer  # its error refers to this frame: the cycle would keep the request

    def _watch_leader(self) -> None:
        """Cancel the answers that are to come from a former leader. One timer serves all calls, while there are any."""
        leader = self._leadership.leader_address()
        for answer, address in self._awaited.items():
            if address != leader:
                answer.cancel()
        self._is_watching = bool(self._awaited)
        if self._is_watching:
            asyncio.get_running_loop().call_later(_POLL_INTERVAL_S, self._watch_leader)

    def _final_error(
        self, error: UnavailableError, full_disk: JournalFullError | None, *, in_doubt: bool
    ) -> ManagerError:
        reason = self._reason(error, full_disk)
        return _doubtful(reason) if in_doubt and not isinstance(reason, OutcomeUnknownError) else reason

    def _reason(self, error: UnavailableError, full_disk: JournalFullError | None) -> ManagerError:
        """Return why the last try failed. While a leader is known, that is never that none leads."""
        if self._leadership.leads():
            return error
        if full_disk is not None:
            return copy(full_disk)  # the caller's frame must not refer to what it raises
        if self._leadership.leader_address() is None:
            return self._leadership.no_leader()
        if isinstance(error, _NotConnectedError | _DisconnectedError):
            return self._leadership.uncallable_leader()
        return error


def _remaining_s(deadline: float | None) -> float | None:
    return None if deadline is None else max(0.0, deadline - asyncio.get_running_loop().time())


def _doubtful(reason: ManagerError) -> OutcomeUnknownError:
    doubt = "An earlier try may have been done: repeat the request to find out."
    error = OutcomeUnknownError(f"{sentence(str(reason))} {doubt}")
    if reason.detail is not None:
        error.detail = ErrorDetail(cause=f"{reason.detail.cause} {doubt}", remedy=reason.detail.remedy)
    return error


async def _outcome(call: Any) -> bytes:
    with _HeardFromLeader():
        return bytes(await call)


def _unavailable(error: grpc.aio.AioRpcError) -> UnavailableError:
    """Return what the leader has said, which is a sentence, or else what became of the connection."""
    text = error.details() or "the leader does not answer"
    trailing: Any = error.trailing_metadata() or ()
    if NOTHING_DONE not in tuple(trailing) and not text.endswith("."):
        return _DisconnectedError(text) if may_be_done(error) else _NotConnectedError(text)
    said = UnavailableError(text) if may_be_done(error) else NotLeaderError(text)
    said.detail = detail_in(trailing)
    return said


class _HeardFromLeader:
    """A context that turns what ends a call to the leader into our own errors.

    No `contextmanager`, which would keep the request: see `_RecordedCall` in door.py.
    """

    def __enter__(self) -> None:
        return

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if isinstance(error, grpc.aio.AioRpcError):
            # A connection that breaks has several codes, but callers' retry policies know only UNAVAILABLE.
            if is_retried(error) and not is_busy(error) and error.code() is not grpc.StatusCode.DEADLINE_EXCEEDED:
                raise _unavailable(error) from error
            trailing: Any = error.trailing_metadata() or ()
            raise StatusError(error.code(), error.details() or error.code().name, trailing) from error
        if isinstance(error, asyncio.CancelledError):
            # Not always ours: grpc.aio raises it also when a leader that stops cancels the call.
            reraise_if_cancelled()
            raise UnavailableError("the leader stopped while it was asked") from None

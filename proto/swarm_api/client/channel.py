"""Channels to the managers, and a connection that finds one that answers.

Theory of operation
    Any manager will do, because followers forward requests to the leader.  `ManagerConnection.call` prefers the manager
    that answered last, and tries the next one immediately when it cannot connect or gets UNAVAILABLE (the manager is
    starting, or knows no leader).  After each round it waits briefly, until a manager answers or the budget is used up.

    Retries are safe: reads change nothing, and every write carries a `request_id` that the managers remember, so a
    write whose response was lost is not applied again.  But if no attempt gets that response, the first one may have
    been applied, or may still be.  Then errors such as "no quorum" or "the disk is full" are reported as an unknown
    outcome.

    After a failed round, each address is examined without gRPC (`probe`).  Problems that a retry cannot solve, such as
    a server of another cluster or a rejected certificate, end the call immediately.  A probe that times out proves
    little on a busy machine, so it never outweighs what a manager has said.

    The budget is short, so that users soon learn that no manager answers.  Managers that live and are only slow can be
    given overtime, also in the first call.  It ends as soon as one of them says that there is no leader.  Far managers
    and large requests get more time from the start (`_link.py`).

    A manager that says that it is busy counts as slow, and the pauses grow longer.  One whose disk is full is asked
    again while it says that another can take over, for as long as an election may take.
"""

import contextlib
import os
import time
from collections.abc import Callable, Generator, Iterator
from dataclasses import replace
from typing import Any, TypeVar, cast

import grpc
from google.protobuf.message import Message

from swarm_api._write_versions import VersionedReply
from swarm_api.client._link import Link, sending_time_s
from swarm_api.client.access import Endpoint
from swarm_api.client.error_detail import detail_in
from swarm_api.client.errors import (
    NOTHING_DONE,
    REQUEST_ERRORS,
    CertificateRefusedError,
    ClientError,
    FullError,
    NoManagerError,
    NotAManagerError,
    OutcomeUnknownError,
    PreconditionError,
    RequestError,
    StreamBrokenError,
)
from swarm_api.client.manager_channel import (
    channel_options,
    is_busy,
    is_retried,
    keepalive,
    may_be_done,
    tls_credentials,
    will_pass,
)
from swarm_api.client.probe import STALLED, ProbeOutcome, ProbeResult, probe
from swarm_api.client.root_channel import OWN_MANAGER_IS_DOWN, RootChannel
from swarm_api.control_pb2 import GetAccessRequest
from swarm_api.control_pb2_grpc import ControlStub
from swarm_api.features import feature_refusal, new_feature
from swarm_api.releases import PREVIOUS_RELEASE, VERSION, Release
from swarm_api.security.trust_digest import TRUSTED_CA
from swarm_api.text._simulation import SIMULATED

CALL_BUDGET_S = 4.0  # "no manager answers" must appear within five seconds, including the start of Python
WAIT_BUDGET_S = 30.0  # of each call of a wait: the work goes on through a failover or a restart, so the wait does too
_ATTEMPT_TIMEOUT_S = 2.0  # a frozen manager must leave time for the others
_REFUSED_TIMEOUT_S = 2.0  # when nothing listens, wait this long for a manager that restarts
_PROBE_TIMEOUT_S = 0.5
_BACKOFF_S = (0.05, 0.4)  # between rounds: first and longest
_BUSY_BACKOFF_S = 2.0  # the longest, while a manager says that it is busy
_SUCCESSION_S = 8.0  # beyond the budget, for another manager to replace a leader whose disk is full
_MIN_ATTEMPT_S = 0.4  # a manager without a leader reports that shortly before the deadline
_VERSION_MAX_AGE_S = 5.0  # how long a client may go on as before an upgrade was finalized
# A stream must notice that its manager lost power, or is frozen. A packet that is lost repeatedly takes seconds.
_KEEPALIVE = keepalive(5, 8)
_CONNECT_TIMEOUT_S = 2.0
#: What it takes to reach a cluster that is too old, and to raise its version.
_WRITES_TO_ANY_CLUSTER = ("IssueUserCertificateRequest", "FinalizeUpgradeRequest")

_Request = TypeVar("_Request", bound=Message)
_Response = TypeVar("_Response")
#: Which method of the stub to call: `lambda stub: stub.ListNodes`.
Method = Callable[[ControlStub], "grpc.UnaryUnaryMultiCallable[_Request, _Response]"]


def open_channel(endpoint: Endpoint, *, connect_timeout_s: float = _CONNECT_TIMEOUT_S) -> grpc.Channel:
    """A channel to one manager: mutual TLS, or its local socket."""
    options = channel_options(*_KEEPALIVE, connect_timeout_s=connect_timeout_s)
    if endpoint.credentials is None:
        return grpc.insecure_channel(endpoint.address, options)
    return grpc.secure_channel(endpoint.address, tls_credentials(endpoint.credentials), options)


def open_async_channel(endpoint: Endpoint) -> "grpc.aio.Channel":
    """The same for asyncio."""
    if endpoint.credentials is None:
        return grpc.aio.insecure_channel(endpoint.address, channel_options(*_KEEPALIVE))
    return grpc.aio.secure_channel(
        endpoint.address, tls_credentials(endpoint.credentials), channel_options(*_KEEPALIVE)
    )


def refusal(error: grpc.RpcError) -> RequestError:
    """A manager's refusal as a RequestError."""
    text = error.details() or "The manager refused the request and did not say why; its log does."
    code = error.code()
    if code is grpc.StatusCode.UNIMPLEMENTED:
        text = (
            f"The manager does not support this request; it runs another version of raftswarm ({text}): install the "
            "client of the version that 'swarm-cli version' shows for it."
        )
    refused = REQUEST_ERRORS.get(code.name, RequestError)(text)
    trailing: Any = error.trailing_metadata() or ()
    refused.detail = detail_in(trailing)
    return refused


def broken_stream(error: grpc.RpcError) -> ClientError:
    """Why a stream ended that cannot be continued: what a manager says is a sentence, and what gRPC says is not."""
    if not is_retried(error):
        return refusal(error)
    text = error.details() or ""
    if "max connection age" in text:
        return StreamBrokenError(
            "The manager has closed the connection to check certificates again, as it does at least once an hour; try "
            "again."
        )
    return StreamBrokenError(
        text if text.endswith(".") else "The connection to the manager broke; another one answers if you try again."
    )


def answers_of(call: Any) -> Generator[Any]:
    """The answers of a stream that cannot be continued.  Closing the iterator cancels the call."""
    try:
        yield from call
    except grpc.RpcError as error:
        raise broken_stream(error) from None
    finally:
        call.cancel()


class ManagerConnection:
    """A connection to any manager that answers.  It is not thread-safe."""

    def __init__(
        self, endpoints: tuple[Endpoint, ...], *, budget_s: float = CALL_BUDGET_S, stale: bool = False
    ) -> None:
        """With `stale`, any manager answers reads from its local state."""
        if not endpoints:
            raise NoManagerError("No manager's address is known; give one with --manager HOST:PORT.")
        self.endpoints = endpoints
        self._budget_s = budget_s
        self.first_budget_s = budget_s  # of the first call that names none: a program may have little time left
        self.overtime_s = 0.0  # for slow managers, in the calls that name no budget
        self._least_budget_s = 0.0  # of those calls, too
        self._was_answered = False
        self._link = Link()
        self._stale = stale
        self.on_answer: Callable[[], None] = lambda: None
        self.trusted_ca = ""  # what the last manager said that clients should trust (`trust_digest`); empty: nothing
        self.is_simulated = False  # the last manager said that the nodes run no containers
        self.written_version = 0  # of the latest write to services
        self.has_written = False  # a manager has accepted a write
        self._channels: dict[int, grpc.Channel] = {}
        self._stubs: dict[int, ControlStub] = {}
        self._preferred: int | None = 0 if len(endpoints) == 1 or endpoints[0].is_local else None
        self._first = 0  # to try, when none is preferred
        self._version: Release | None = None  # the cluster's, as last read
        self._version_read_at = 0.0

    @property
    def endpoint(self) -> Endpoint:
        """The manager that answered last, or the first to try."""
        return self.endpoints[self._preferred or 0]

    @property
    def has_others(self) -> bool:
        """Whether there is more than one endpoint."""
        return len(self.endpoints) > 1

    def call(
        self,
        method: "Method[_Request, _Response]",
        request: _Request,
        budget_s: float | None = None,
        *,
        attempt_s: float = _ATTEMPT_TIMEOUT_S,
        overtime_s: float = 0.0,
    ) -> _Response:
        """The response of the first manager that answers.  One of several is given `attempt_s` seconds.

        Managers that are only slow get `overtime_s` seconds beyond the budget.

        Raises NoManagerError after `budget_s` seconds (OutcomeUnknownError for a write that may have been applied),
        CertificateRefusedError when all managers reject our certificate, and RequestError when a manager refuses.
        """
        response = self._call(lambda index: method(self.stub(index)), request, budget_s, attempt_s, overtime_s)
        if isinstance(response, VersionedReply) and response.version:
            self.written_version = response.version
        return response

    def call_on(
        self,
        method: "Callable[[grpc.Channel], grpc.UnaryUnaryMultiCallable[_Request, _Response]]",
        request: _Request,
        budget_s: float | None = None,
        *,
        attempt_s: float = _ATTEMPT_TIMEOUT_S,
    ) -> _Response:
        """`call` for services other than Control: `lambda channel: CaStub(channel).IssueUserCertificate`."""
        return self._call(lambda index: method(self.channel(index)), request, budget_s, attempt_s)

    @contextlib.contextmanager
    def waiting(self) -> Iterator[None]:
        """Give the budget of a wait to the calls that name none. Their NoManagerError says that the work goes on."""
        before_s = self._least_budget_s
        self._least_budget_s = WAIT_BUDGET_S
        try:
            yield
        except NoManagerError as error:
            error.args = (f"{error} Only the wait has ended: the work is not cancelled.",)
            raise
        finally:
            self._least_budget_s = before_s

    def cluster_version(self) -> Release:
        """The release whose formats and features the cluster uses."""
        access = self.call(lambda stub: stub.GetAccess, GetAccessRequest())  # which needs no permission
        self._version = Release.of(access.cluster_version)
        self._version_read_at = time.monotonic()
        return self._version

    def has_version(self, release: Release) -> bool:
        """Whether the cluster's version is at least this one. It only rises, so a yes is remembered for good."""
        is_recent = time.monotonic() - self._version_read_at < _VERSION_MAX_AGE_S
        if self._version and (self._version >= release or is_recent):
            return self._version >= release
        return self.cluster_version() >= release

    def refuse_old_cluster(self) -> None:
        """Raise PreconditionError in a cluster that would understand only a part of a change."""
        if not self.has_version(PREVIOUS_RELEASE):
            raise PreconditionError(
                f"This cluster is at version {self._version}, which is too old for this client ({VERSION}) to change: "
                f"use swarm-cli {PREVIOUS_RELEASE}, or upgrade all nodes to {PREVIOUS_RELEASE} and run 'swarm-cli "
                "cluster finalize'."
            )

    def refuse_new_feature(self, request: Message) -> None:
        """Raise PreconditionError when the request asks for what a manager of the previous release would ignore."""
        if not new_feature(request, self._version or PREVIOUS_RELEASE):
            return
        cluster = self.cluster_version()  # it may have risen since it was read
        if feature := new_feature(request, cluster):
            raise PreconditionError(feature_refusal(feature, cluster))

    def _call(
        self,
        method: "Callable[[int], grpc.UnaryUnaryMultiCallable[_Request, _Response]]",
        request: _Request,
        budget_s: float | None,
        attempt_s: float = _ATTEMPT_TIMEOUT_S,
        overtime_s: float = 0.0,
    ) -> _Response:
        is_write = "request_id" in request.DESCRIPTOR.fields_by_name
        if is_write and request.DESCRIPTOR.name not in _WRITES_TO_ANY_CLUSTER:
            self.refuse_old_cluster()
        self.refuse_new_feature(request)
        if self._stale and "stale" in request.DESCRIPTOR.fields_by_name:
            setattr(request, "stale", True)  # noqa: B010 - a field that reading requests have
        if budget_s is None:
            budget_s, self.first_budget_s = self.first_budget_s, self._budget_s
            budget_s = max(budget_s, self._least_budget_s)
            overtime_s = max(overtime_s, self.overtime_s)
        attempts = _Attempts(
            self.endpoints, self._link, budget_s, overtime_s, is_write=is_write, was_answered=self._was_answered
        )
        sending_s = sending_time_s(request.ByteSize())
        if getattr(request, "stale", False) and self._preferred is None and self.endpoints[0].is_local:
            self._preferred = 0  # without a quorum, only its own manager shows root the state
        while True:
            for index in self._order(attempts):
                try:
                    response, call = method(index).with_call(request, timeout=attempts.timeout_s(attempt_s) + sending_s)
                except NoManagerError as error:  # of a RootChannel
                    raise attempts.ended_by(error) from None
                except grpc.RpcError as error:
                    if attempts.needs_this_nodes_manager(index, error):
                        continue
                    if is_busy(error):
                        attempts.note_busy(index, error)
                        break  # another manager would ask the same leader
                    if not (is_retried(error) or will_pass(error)):
                        raise attempts.refused(error) from None
                    self.failed(index)
                    attempts.note(index, error)
                else:
                    self._preferred = index
                    self._was_answered = True
                    self.trusted_ca = _trailer(call, TRUSTED_CA)
                    self.is_simulated = bool(_trailer(call, SIMULATED))
                    self.has_written |= is_write
                    self.on_answer()
                    return response
            attempts.pause()

    def stub(self, index: int) -> ControlStub:
        """The Control service at one endpoint."""
        stub = self._stubs.get(index)
        if stub is None:  # it has an object for each RPC: making them takes as long as a call
            stub = self._stubs[index] = ControlStub(self.channel(index))
        return stub

    def channel(self, index: int) -> grpc.Channel:
        """The channel to one endpoint."""
        channel = self._channels.get(index)
        if channel is None:
            endpoint = self.endpoints[index]
            channel = open_channel(endpoint, connect_timeout_s=_CONNECT_TIMEOUT_S + self._link.slack_s)
            if endpoint.own_manager:
                own = open_channel(Endpoint(endpoint.own_manager))
                channel = cast("grpc.Channel", RootChannel(endpoint, channel, own))
            self._channels[index] = channel
        return channel

    def current(self) -> int:
        """The endpoint for a stream: the one that answered last, or one that can be reached."""
        if self._preferred is None:
            self._preferred = self._reachable(time.monotonic() + _PROBE_TIMEOUT_S)
        return self._preferred

    def current_channel(self) -> grpc.Channel:
        """The channel for a stream."""
        index, own = self.current(), self.endpoints[0]
        if not (index and own.is_local):
            return self.channel(index)
        other = replace(self.endpoints[index], own_manager=own.address)  # it knows root only as this node
        return cast("grpc.Channel", RootChannel(other, self.channel(index), self.channel(0)))

    def lacks_own_manager(self) -> bool:
        """Whether this is root on a manager's machine whose manager does not answer, who may then only read."""
        first = self.endpoints[0]
        own = first.address if first.is_local else first.own_manager
        return bool(own) and probe(Endpoint(own), _PROBE_TIMEOUT_S).outcome is not ProbeOutcome.ANSWERS

    def failed(self, index: int) -> None:
        """Stop preferring this endpoint, and reconnect next time."""
        self._stubs.pop(index, None)
        with contextlib.suppress(KeyError):
            self._channels.pop(index).close()
        if len(self.endpoints) > 1 and self._preferred == index:
            self._preferred = None
            self._first = index + 1  # this one may accept connections and still serve no one

    def use(self, endpoints: tuple[Endpoint, ...]) -> None:
        """Continue with other credentials for the same managers."""
        self.close()
        self.endpoints = endpoints

    def close(self) -> None:
        """Close all channels; the connection may be used again."""
        for channel in list(self._channels.values()):  # the thread of a stream that breaks removes its channel
            channel.close()
        self._channels.clear()
        self._stubs.clear()

    def _order(self, attempts: "_Attempts") -> list[int]:
        first = self._preferred
        if first is None:
            first = self._reachable(attempts.deadline)
        count = len(self.endpoints)
        return [index for step in range(count) if (index := (first + step) % count) not in attempts.excluded]

    def _reachable(self, deadline: float) -> int:
        count = len(self.endpoints)
        order = [index for step in range(count) if not self.endpoints[index := (self._first + step) % count].is_local]
        addresses = [self.endpoints[index].address for index in order]
        found = self._link.find_reachable(addresses, min(deadline - time.monotonic(), _ATTEMPT_TIMEOUT_S))
        return 0 if found is None else order[found]


def _trailer(call: grpc.Call, wanted: str) -> str:
    """Return a value of the trailing metadata; empty if the manager sent none."""
    for key, value in call.trailing_metadata() or ():
        if key == wanted:
            return value if isinstance(value, str) else value.decode()
    return ""


def _is_from_manager(error: grpc.RpcError) -> bool:
    """Whether a manager sent the error; those that gRPC makes have none of our metadata."""
    trailing: Any = error.trailing_metadata() or ()
    return any(key in (NOTHING_DONE[0], TRUSTED_CA) for key, _ in trailing)


class _Attempts:
    """The failed attempts of a call, and the time left for more."""

    def __init__(
        self,
        endpoints: tuple[Endpoint, ...],
        link: Link,
        budget_s: float,
        overtime_s: float,
        *,
        is_write: bool,
        was_answered: bool,
    ) -> None:
        self._endpoints = endpoints
        self._link = link
        self._budget_s = budget_s
        self._overtime_s = overtime_s
        self._was_answered = was_answered  # in an earlier call
        self._slow: set[int] = set()  # endpoints whose latest attempt only took too long
        self._leaderless: set[int] = set()  # endpoints whose latest answer was that no manager leads
        self._is_write = is_write
        self._in_doubt = False  # an attempt without a response may have been applied
        self._started = time.monotonic()
        self._backoff_s = _BACKOFF_S[0]
        self._errors: dict[int, str] = {}
        self._answers: dict[int, str] = {}  # the last error that each manager itself sent
        self._has_remedy: dict[int, bool] = {}  # whether that error says what to do
        self._unexplained: set[int] = set()  # endpoints to probe, because their error is new
        self._probes: dict[int, ProbeResult] = {}
        self.excluded: set[int] = set()  # endpoints on which another attempt cannot succeed
        self._is_busy = False  # the latest attempt was refused for that
        self._full: ClientError | None = None  # a full disk, of which a manager has said that it will pass
        self._needs_user = False  # another manager does not take the request from a node

    @property
    def deadline(self) -> float:
        """When the call is given up, as things stand."""
        are_slow = self._slow - self.excluded and not self._leaderless
        overtime_s = max(self._overtime_s if are_slow else 0, _SUCCESSION_S if self._full else 0)
        return self._started + self._budget_s + self._link.budget_slack_s + overtime_s

    def timeout_s(self, attempt_s: float) -> float:
        """How long the next attempt may take."""
        now = time.monotonic()
        left = max(self.deadline - now, 0.001)
        if now > self._started + CALL_BUDGET_S:  # a slow leader would never finish within attempts of the same length
            attempt_s = max(attempt_s, now - self._started)
        return left if len(self._endpoints) == 1 else min(left, attempt_s + self._link.slack_s)

    def note(self, index: int, error: grpc.RpcError) -> None:
        """Record an endpoint's error; raise the final error when the time is up."""
        self._in_doubt = self._in_doubt or (self._is_write and may_be_done(error))
        self._is_busy = False
        if will_pass(error):
            self._full = refusal(error)
        self._note_pace(index, error)
        said = error.details() or error.code().name
        if _is_from_manager(error):
            self._answers[index] = said
            trailing: Any = error.trailing_metadata() or ()
            self._has_remedy[index] = detail_in(trailing) is not None
        elif len(self._endpoints) == 1 and not self._errors:
            self._measure_link()
        if error.code() is not grpc.StatusCode.DEADLINE_EXCEEDED or index not in self._errors:
            if self._errors.get(index) != said:
                self._unexplained.add(index)
            self._errors[index] = said  # keep a reason rather than "Deadline Exceeded"
        if not self._has_time():
            raise self._conclusion() from None

    def note_busy(self, index: int, error: grpc.RpcError) -> None:
        """Record that a manager has refused the call because it is busy."""
        self._is_busy = True
        self._probes[index] = ProbeResult(ProbeOutcome.ANSWERS)
        self._errors[index] = error.details() or ""
        self._answers = {index: self._errors[index]}
        self._has_remedy[index] = True
        self._leaderless.clear()
        self._slow.add(index)

    def _measure_link(self) -> None:
        """Find out whether the only manager is far away. A call that succeeds does without this round trip."""
        (endpoint,) = self._endpoints
        if not (endpoint.is_local or self._link.is_measured):
            self._link.find_reachable([endpoint.address], min(self._budget_s, CALL_BUDGET_S) / 4)

    def _note_pace(self, index: int, error: grpc.RpcError) -> None:
        was_slow = index in self._slow
        self._slow.discard(index)
        if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
            if was_slow or self._was_answered or self._accepts_us(index):
                self._slow.add(index)
        elif _is_from_manager(error) and not may_be_done(error):
            self._leaderless.add(index)
        elif _is_from_manager(error) and self._is_write:  # a leader has taken it, and has not committed it yet
            self._leaderless.clear()
            self._slow.add(index)

    def _accepts_us(self, index: int) -> bool:
        """Whether a manager whose first attempt took too long completes a connection, which a frozen one does not."""
        if not self._overtime_s or index in self._errors:
            return False
        self._probes[index] = probe(self._endpoints[index], _PROBE_TIMEOUT_S)
        return self._probes[index].outcome is ProbeOutcome.ANSWERS

    def needs_this_nodes_manager(self, index: int, error: grpc.RpcError) -> bool:
        """Whether another manager refused what root may do through the socket of this node's own manager.

        That one is restarting, or does not run.  The others see only this node's certificate.
        """
        if index and self._endpoints[0].is_local and error.code() is grpc.StatusCode.PERMISSION_DENIED:
            self.excluded.add(index)
            self._needs_user = True
            return True
        return False

    def refused(self, error: grpc.RpcError) -> ClientError:
        """The error for a refusal; "the disk is full" says nothing about earlier attempts."""
        refused = refusal(error)
        return _unknown(refused) if self._in_doubt and isinstance(refused, FullError) else refused

    def pause(self) -> None:
        """After a round without a response: raise the final error if more attempts are useless, else wait briefly."""
        for index in self._unexplained:
            left = max(self.deadline - time.monotonic(), 0.05)
            self._probes[index] = probe(self._endpoints[index], min(_PROBE_TIMEOUT_S, left))
            if self._probes[index].outcome.is_final:
                self.excluded.add(index)
        self._unexplained.clear()
        now = time.monotonic()
        refused = all(found.outcome is ProbeOutcome.REFUSED for found in self._probes.values())
        is_patient = self._was_answered and self._budget_s >= WAIT_BUDGET_S  # the address is right, so they may be back
        give_up_at = self.deadline
        if refused and not is_patient:
            give_up_at = min(give_up_at, self._started + _REFUSED_TIMEOUT_S)
        if now >= give_up_at or len(self.excluded) == len(self._endpoints):
            raise self._conclusion()
        pause_s, longest_s = self._backoff_s, _BACKOFF_S[1]
        if self._is_busy:  # those who were refused together must not come back together
            pause_s, longest_s = pause_s * (1 + os.urandom(1)[0] / 256), _BUSY_BACKOFF_S
        time.sleep(min(pause_s, max(self.deadline - now, 0)))
        self._backoff_s = min(self._backoff_s * 2, longest_s)
        if not self._has_time():
            raise self._conclusion()

    def _has_time(self) -> bool:
        """Whether there is time for another attempt; one that is cut short could only leave a write in doubt."""
        return self.deadline - time.monotonic() >= min(_MIN_ATTEMPT_S, self._budget_s / 2)

    def _conclusion(self) -> ClientError:
        return self.ended_by(self._reason())

    def ended_by(self, reason: ClientError) -> ClientError:
        """The error of a call that is given up, which says so if an attempt may have been applied."""
        return _unknown(reason) if self._in_doubt else reason

    def _reason(self) -> ClientError:
        if self._full is not None:
            return self._full
        for index in self._errors:
            if index not in self._probes:
                self._probes[index] = probe(self._endpoints[index], 0.1)
        own = self._probes.get(0)
        if self._needs_user and (own is None or own.outcome is not ProbeOutcome.ANSWERS):
            return NoManagerError(OWN_MANAGER_IS_DOWN)
        for index, said in self._answers.items():
            if self._probes[index].outcome in (ProbeOutcome.ANSWERS, ProbeOutcome.SILENT):
                return NoManagerError(self._no_quorum_sentence(index, said))
        outcomes = [found.outcome for found in self._probes.values()]
        if outcomes and all(outcome is ProbeOutcome.CERTIFICATE_REFUSED for outcome in outcomes):
            address = self._endpoints[next(iter(self._probes))].address
            return CertificateRefusedError(
                f"The manager at {address} refuses our certificate: it has expired, was revoked, or is of another "
                "cluster; make a new context ('swarm-cli context create') or token ('swarm-cli token create') on a "
                "manager, or join again."
            )
        if ProbeOutcome.NOT_YET_VALID in outcomes and ProbeOutcome.ANSWERS not in outcomes:
            return NoManagerError(f"No manager can be used: {self._list()}; check this machine's clock.")
        if outcomes and all(outcome.is_final for outcome in outcomes):
            return NotAManagerError(f"No manager of this cluster: {self._list()}; {self._remedy(outcomes)}.")
        for index, found in self._probes.items():
            if found.outcome is ProbeOutcome.ANSWERS:
                return NoManagerError(self._no_quorum_sentence(index, self._errors[index]))
        if STALLED in self._probes.values():
            return NoManagerError(
                f"No manager answers in time: {self._list()}; check that its machine is not overloaded, and that a "
                "quorum of the managers is running."
            )
        remedy = "check that swarm-worker runs there, or name another manager with --manager"
        if ProbeOutcome.OTHER_CLUSTER in outcomes:  # one is down, and the CA was replaced
            remedy = self._remedy(outcomes)
        return NoManagerError(f"No manager can be reached: {self._list()}; {remedy}.")

    @staticmethod
    def _remedy(outcomes: list[ProbeOutcome]) -> str:
        if ProbeOutcome.OTHER_CLUSTER not in outcomes:
            return "check the address (--manager)"
        return (
            "check the address (--manager), or, when the cluster's CA was replaced, make a new context ('swarm-cli "
            "context create') or token ('swarm-cli token create') on a manager"
        )

    def _list(self) -> str:
        lines = []
        for index, found in self._probes.items():
            detail = f" ({found.detail})" if found.outcome is ProbeOutcome.SILENT and found.detail else ""
            endpoint = self._endpoints[index]
            where = f"this node's own manager ({endpoint.address})" if endpoint.is_local else endpoint.address
            lines.append(f"{where} {found.outcome.value}{detail}")
        return ", ".join(lines)

    def _no_quorum_sentence(self, index: int, said: str) -> str:
        said = said.rstrip(".")
        if said == "Deadline Exceeded":
            said = "it does not answer in time (it is overloaded, or waits for a quorum)"
        allowed_s = self.deadline - self._started
        endpoint = self._endpoints[index]
        who = "this node's own manager" if endpoint.is_local else endpoint.address
        if not self._has_remedy.get(index):
            said += "; check with 'swarm-cli info' that a majority of the managers is running"
        return f"The managers cannot serve the request within {allowed_s:.0f} s: {who} says: {said}."


def _unknown(reason: ClientError) -> OutcomeUnknownError:
    return OutcomeUnknownError(
        f"{str(reason).rstrip('.')}; the outcome of this request is unknown, because an attempt without a response may "
        "have been applied: it is safe to run it again."
    )

"""The managers call each other's API ports, and swap what Raft's messages do not tell.

Theory of operation
    Request and answer both carry a report, so a manager behind a firewall still learns that the others cannot call it,
    and they learn what it knows.  The reports live in memory, since they matter most when nothing can be committed.

    A call costs as much as an idle manager's whole second.  So at rest, each manager calls just one other in a period.
    While it has news or something is wrong, it calls all of them every second.

    A port is closed only if no connection to it lasts.  Any answer, also a refusal, shows an open port, and so does a
    connection that outlasts an unanswered call: that manager is busy.  A failure counts only while Raft's link to that
    manager is up, so a manager that is dead or restarts is not closed.

    A path that loses full packets lets no report through in either direction.  A manager that has lost all others in
    this way, while Raft still works and it has asked them to call, takes it that they cannot.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Protocol

import grpc
from swarm_api.raft_pb2 import ExchangeReportsRequest, ExchangeReportsResponse, ManagerReport
from swarm_api.runtime.background_tasks import BackgroundTasks
from swarm_api.runtime.cancellation import reraise_if_cancelled

from swarm_manager.core.cluster.api_ports import is_closed
from swarm_manager.errors import DeniedError, RefusedError
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.peer_channels import PeerChannels
from swarm_manager.store.interface import MemberStatus, RaftView
from swarm_manager.store.managers import api_address, health, unready_s

PERIOD_S = 10.0
CALL_TIMEOUT_S = 1.5
MAX_FAILURES = 3  # in a row: one connection may break for any reason
_LASTS_S = 2.5  # the kernel ends a connection whose bytes stay unacknowledged for two seconds
_EAGER_S = 3.0  # after the last news, so that one lost call does not lose them
_KEPT_S = 15.0  # the report of a manager without a link; one whose Raft is stalled goes on sending
_ASK_EVERY_S = 0.25
_JUST_NOW_S = 2.0
_PADDING = bytes(10_000)  # more than a jumbo frame
_EXCHANGE = "/swarm.v1.ManagerReports/ExchangeReports"


class ReportStore(Protocol):
    """What the exchange needs of the store."""

    @property
    def raft(self) -> RaftView:
        """What this manager knows about Raft at this moment."""

    def note_reports(self, reports: Mapping[str, ManagerReport]) -> None:
        """Show these reports in `raft`."""

    def stand_back(self, *, stands_back: bool) -> None:
        """Lead only if no other manager can, or compete for the leadership again."""


class BusyError(Exception):
    """A manager has not answered in time, but the connection to it lasts."""


#: Calls a member.  It returns None for a refusal.  Without an answer it raises BusyError, or TimeoutError if no
#: connection lasts, or ConnectionError if that is not known.
Call = Callable[[MemberStatus, ExchangeReportsRequest], Awaitable[ManagerReport | None]]


#: Says whether the port of one of these managers is open now.
CanCall = Callable[[Collection[str]], Awaitable[bool]]


@dataclass(slots=True)
class _Peer:
    """What this manager has had to do with another."""

    report: ManagerReport | None = None
    reported_at: float = -math.inf
    called_at: float = -math.inf  # when it last called this one
    asked_at: float = -math.inf  # when it was last asked to
    failures: int = 0
    is_being_called: bool = False


class ReportExchange:
    """The ManagerReports service, and the calls to it on the other managers."""

    def __init__(
        self,
        store: ReportStore,
        call: Call,
        own_report: Callable[[], ManagerReport],
        clock: Callable[[], float] = time.monotonic,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        """`own_report` returns a new report with this manager's disk, settings and failed parts."""
        self._store = store
        self._call = call
        self._own_report = own_report
        self._clock = clock
        self._wall_clock = wall_clock
        self._peers: dict[str, _Peer] = {}
        self._calls = BackgroundTasks()
        self._turn = 0
        self._eager_until = -math.inf
        self._told_news: tuple[float, set[str]] = 0.0, set()
        self._is_closed = asyncio.Event()

    async def ExchangeReports(self, request: ExchangeReportsRequest) -> ExchangeReportsResponse:
        """Take another manager's report, and answer with this one's."""
        member = self._store.raft.members.get(caller().id)
        if member is None:
            raise DeniedError("only a member of Raft sends reports")
        peer = self._peer(member)
        peer.report = request.report
        peer.reported_at = peer.called_at = self._clock()
        self._publish()
        if request.call_back:
            self._start_call(member)
        return ExchangeReportsResponse(report=self._report(), padding=_PADDING)

    def call_when_due(self) -> None:
        """Start the calls that are due.  To be called once a second."""
        now, own = self._clock(), self._own_report()
        news = own.slow_sync_s, set(own.failed_parts)
        if news != self._told_news or self._is_troubled():
            self._told_news, self._eager_until = news, now + _EAGER_S
        turn = int(self._wall_clock() // PERIOD_S)  # the same on all managers
        if now >= self._eager_until and turn == self._turn:
            return
        self._turn = turn
        others = self._others()
        self._peers = {member.node_id: self._peer(member) for member in others}
        linked = [member for member in others if member.reachable]
        for member in linked if now < self._eager_until else self._in_turn(linked):
            self._start_call(member)
        self._publish()

    def _in_turn(self, linked: list[MemberStatus]) -> list[MemberStatus]:
        """Return the one to call now.  All go round in the same order, so each manager is called in each period."""
        own_id = self._store.raft.node_id
        ring = sorted(linked, key=lambda member: (member.node_id < own_id, member.node_id))
        return [ring[self._turn % len(ring)]] if ring else []

    async def until_closed(self) -> None:
        """Return when a manager that follows cannot call this one."""
        await self._is_closed.wait()

    async def close(self) -> None:
        """End the calls under way."""
        await self._calls.cancel()

    def ask_for_calls(self, within_s: float) -> bool:
        """Return whether all managers that follow have called within that time, and ask those that have not."""
        raft, now = self._store.raft, self._clock()
        following = (member for member in self._others() if not unready_s(raft, member))
        awaited = [member for member in following if now - self._peer(member).called_at > within_s]
        for member in awaited:
            if now - self._peer(member).asked_at >= _ASK_EVERY_S:
                self._peer(member).asked_at = now
                self._start_call(member, call_back=True)
        return not awaited

    async def can_call_any(self, node_ids: Collection[str]) -> bool:
        """Return whether the port of one of these managers is open now. What is known of a port may be ten seconds old.

        This manager counts if those that follow it have just called.
        """
        members = [member for member in self._others() if member.node_id in node_ids and member.voter]
        for _ in range(MAX_FAILURES):
            for member in members:
                if await self._call_once(member, self._peer(member), call_back=False):
                    return True
        self._publish()
        return self._store.raft.node_id in node_ids and self.ask_for_calls(_JUST_NOW_S)

    def _others(self) -> list[MemberStatus]:
        raft = self._store.raft
        return [member for member in raft.members.values() if member.node_id != raft.node_id]

    def _peer(self, member: MemberStatus) -> _Peer:
        return self._peers.setdefault(member.node_id, _Peer())

    def _is_troubled(self) -> bool:
        """Return whether a manager has just come back or does not follow, or some call fails."""
        raft = self._store.raft
        for member in raft.members.values():
            is_new = 0 < member.linked_s < _EAGER_S
            if is_new or (raft.leads and member.behind_s) or (member.report is not None and member.report.cannot_call):
                return True
        return False

    # ----------------------------------------------------------------------------------------- calling

    def _start_call(self, member: MemberStatus, *, call_back: bool = False) -> None:
        peer = self._peer(member)
        if not peer.is_being_called:
            peer.is_being_called = True
            self._calls.start(self._call_until_decided(member, peer, call_back=call_back))

    async def _call_until_decided(self, member: MemberStatus, peer: _Peer, *, call_back: bool) -> None:
        """Call again at once after a timeout, so that a closed port is known soon."""
        try:
            await self._call_once(member, peer, call_back=call_back)
            for _ in range(MAX_FAILURES):
                if 0 < peer.failures < MAX_FAILURES:
                    await self._call_once(member, peer, call_back=call_back)
        finally:
            peer.is_being_called = False
        self._publish()

    async def _call_once(self, member: MemberStatus, peer: _Peer, *, call_back: bool) -> bool:
        """Return whether the manager's port has proved to be open."""
        request = ExchangeReportsRequest(report=self._report(), call_back=call_back, padding=_PADDING)
        try:
            report = await self._call(member, request)
        except BusyError:
            peer.failures = 0
            return True
        except TimeoutError:
            peer.failures = peer.failures + 1 if self._was_linked_throughout(member.node_id) else 0
        except ConnectionError:
            pass  # its connection has just broken, or the manager has just started: the next call will tell
        else:
            peer.report, peer.reported_at, peer.failures = report, self._clock(), 0
            return True
        return False

    def _was_linked_throughout(self, node_id: str) -> bool:
        member = self._store.raft.members.get(node_id)
        return member is not None and member.voter and member.linked_s > CALL_TIMEOUT_S

    # --------------------------------------------------------------------------------------- reporting

    def _report(self) -> ManagerReport:
        raft, report = self._store.raft, self._own_report()
        report.cannot_call.extend(member.node_id for member in self._others() if self._cannot_call(member))
        if raft.leads:
            report.leads_in_term = raft.term
            report.behind_s.update({key: member.behind_s for key, member in raft.members.items() if member.behind_s})
        return report

    def _cannot_call(self, member: MemberStatus) -> bool:
        has_failed = self._peer(member).failures >= MAX_FAILURES
        return has_failed and member.linked_s > MAX_FAILURES * CALL_TIMEOUT_S  # else it has restarted since

    def _publish(self) -> None:
        own_id = self._store.raft.node_id
        recent = {member.node_id: self._peer(member).report for member in self._others() if self._is_current(member)}
        reports = {key: report for key, report in recent.items() if report is not None}
        reports |= {node_id: ManagerReport(cannot_call=[own_id]) for node_id in self._lost_both_ways()}
        self._store.note_reports({**reports, own_id: self._report()})
        if is_closed(health(self._store.raft), own_id):
            self._is_closed.set()
        else:
            self._is_closed.clear()
        self._store.stand_back(stands_back=self._is_closed.is_set())

    def _is_current(self, member: MemberStatus) -> bool:
        return bool(member.reachable) or self._clock() - self._peer(member).reported_at < _KEPT_S

    def _lost_both_ways(self) -> list[str]:
        """Return the linked voters if none of them can be called, or has called since it was asked to."""
        linked = [member for member in self._others() if member.voter and member.reachable]
        for member in linked:
            peer = self._peer(member)
            if peer.called_at >= peer.asked_at or not self._cannot_call(member):
                return []
        return [member.node_id for member in linked]


async def refuse_closed_successors(raft: RaftView, leaving: Collection[str], can_call: CanCall | None) -> None:
    """Raise RefusedError if the nodes could call none of the managers that remain after these have left."""
    if can_call is not None and not await can_call(raft.members.keys() - set(leaving)):
        raise RefusedError(
            "The manager stays, because no other one answers on its API port; open that, or promote another node."
        )


async def call_member(
    channels: PeerChannels, member: MemberStatus, request: ExchangeReportsRequest
) -> ManagerReport | None:
    """Make the `Call` on the channel of the managers' own calls."""
    channel = channels.channel(api_address(member))
    exchange = channel.unary_unary(
        _EXCHANGE, ExchangeReportsRequest.SerializeToString, ExchangeReportsResponse.FromString
    )
    try:
        answer: ExchangeReportsResponse = await exchange(request, timeout=CALL_TIMEOUT_S, wait_for_ready=True)
    except grpc.aio.AioRpcError as error:
        if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
            raise (BusyError if await connection_lasts(channel, _LASTS_S) else TimeoutError) from error
        if error.code() is grpc.StatusCode.UNAVAILABLE:
            raise ConnectionError from error
        return None
    except asyncio.CancelledError:
        reraise_if_cancelled()  # gRPC also raises it when the channel is replaced, or the other manager stops
        raise ConnectionError from None
    return answer.report


async def connection_lasts(channel: grpc.aio.Channel, for_s: float) -> bool:
    """Return whether the channel is connected, and stays so for that long."""
    try:
        async with asyncio.timeout(for_s):
            await channel.wait_for_state_change(grpc.ChannelConnectivity.READY)
    except TimeoutError:
        return channel.get_state() is grpc.ChannelConnectivity.READY
    except grpc.aio.UsageError:
        raise ConnectionError from None  # the channel was replaced
    return False

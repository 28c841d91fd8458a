"""The session with the leader: assignments come in, heartbeats and reports go out.

A session ends when its stream breaks, when heartbeats stay unanswered and the leader is gone, when the leader steps
down, or when a message was missed.  Then the next leader is looked for, at once and with growing delays while there is
none.  Reports are kept until then, and containers keep running.

All nodes lose their leader at the same moment, so the way back is kept short: a node stays connected to the other
managers, and tells the next leader which assignments it holds.
"""

import asyncio
import contextlib
import random
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Protocol

import grpc
import structlog
from swarm_api._machine_copies import ORIGINAL_ADDRESS
from swarm_api.containers_pb2 import CommandOwner
from swarm_api.containers_pb2_grpc import ContainersStub
from swarm_api.dispatcher_pb2 import Dial, SessionMessage, SessionRequest, UpdateTaskStatusRequest, WaitAppliedRequest
from swarm_api.dispatcher_pb2_grpc import DispatcherStub
from swarm_api.floating_pb2 import FloatingReport
from swarm_api.objects_pb2 import NodeDescription
from swarm_api.readings_pb2 import NodeLoad
from swarm_api.runtime._restarts import recent_failures
from swarm_api.runtime.cancellation import reraise_if_cancelled
from swarm_api.specs_pb2 import NodeSpec

from swarm_worker.core.assignments import AssignmentSet, Verdict
from swarm_worker.core.reports import PendingReports
from swarm_worker.errors import SessionError
from swarm_worker.manager_link.barrier import Barrier
from swarm_worker.manager_link.channels import (
    ChannelPool,
    closed_calls_as_session_errors,
    pause_for_busy_leader,
    session_error,
    trailer,
)
from swarm_worker.manager_link.contact import LeaderContact
from swarm_worker.manager_link.heartbeats import Heartbeats, beat_until_refused
from swarm_worker.manager_link.leader_discovery import LeaderDiscovery, NotLeaderError

if TYPE_CHECKING:
    from swarm_api.dispatcher_pb2_grpc import DispatcherAsyncStub

    Call = grpc.aio.UnaryStreamCall[SessionRequest, SessionMessage]

OPEN_TIMEOUT_S = 2.0  # for a manager to connect and to send the first message; doubled after each timeout
MAX_OPEN_TIMEOUT_S = 16.0  # a new leader to which a thousand nodes connect at once needs this long
EARLY_HEARTBEAT_S = 0.5  # a first message that takes longer to arrive is accompanied by heartbeats
MIN_BACKOFF_S = 0.05
MAX_BACKOFF_S = 1.0
MAX_STARTUP_BACKOFF_S = 0.15  # before the first session: a new node's manager is just starting
STABLE_AFTER_S = 1.0  # after a session that lasted this long, the next is looked for without delay
BATCH_WINDOW_S = 0.01  # reports of this time go out in one request
BATCH_SIZE = 256
REPORT_TIMEOUT_S = 5.0  # doubled after each timeout: a leader that is behind must not get the same work again and again
MAX_REPORT_TIMEOUT_S = 40.0
STANDBY_PERIOD_S = 20.0  # at most, between attempts to connect to the managers that do not lead

_STALE = "another manager has been elected leader since"

log = structlog.get_logger(__name__)


class TaskAgent(Protocol):
    """Carries out what the leader assigns, as a session sees it; implemented by `tasks.agent.Agent`."""

    assignments: AssignmentSet
    reports: PendingReports
    contact: LeaderContact
    start_barrier: Barrier
    drain_barrier: Barrier
    has_applied: asyncio.Event  # `assignments.applied_in` may have grown
    has_updates: asyncio.Event  # there are reports, or a new description
    description: NodeDescription
    described: asyncio.Event

    def apply(self, message: SessionMessage) -> Verdict:
        """Take a message of the session."""


@dataclass(slots=True)
class OpenSession:
    """A session that a manager has opened."""

    address: str
    stub: "DispatcherAsyncStub"
    call: "Call"
    first: SessionMessage


class Session:
    """Keeps a session with the current leader for as long as `run` runs."""

    def __init__(
        self,
        agent: TaskAgent,
        pool: ChannelPool,
        managers: tuple[str, ...],
        *,
        node_address: str,
        on_managers: Callable[[tuple[str, ...]], None],
        on_node: Callable[[NodeSpec], None],
        trusted_ca: Callable[[], str] = str,
        on_trusted_ca: Callable[[str], None] = lambda _: None,
        on_dial: Callable[[Dial], None] = lambda _: None,
        load: Callable[[], NodeLoad | None] = lambda: None,
        on_assignments: Callable[[], None] = lambda: None,
        floating_reports: Callable[[], Iterable[FloatingReport]] = tuple,
    ) -> None:
        """`managers` are the first API addresses to try; `node_address` is where overlay traffic reaches this node.

        `trusted_ca` is what this node reports under that name, and `on_trusted_ca` gets what it should be.
        `on_dial` is called for each tunnel that a manager waits for. `load` returns the latest reading.
        """
        self._agent = agent
        self._pool = pool
        self._managers = managers
        self._node_address = node_address
        self._on_managers, self._on_node = on_managers, on_node
        self._trusted_ca, self._on_trusted_ca = trusted_ca, on_trusted_ca
        self._on_dial = on_dial
        self._load = load
        self._on_assignments = on_assignments
        self._floating_reports = floating_reports
        self._heartbeats: Heartbeats | None = None  # of the open session
        self._boot_id = random.getrandbits(63)
        self._reported_description = NodeDescription()
        self._open_timeout_s = OPEN_TIMEOUT_S
        self._report_delay_s = 0.0
        self._named_leader: str | None = None  # by the manager that refused last; None: none has, since the session
        self._renew = asyncio.Event()
        self.connected = asyncio.Event()
        self.reported = asyncio.Event()  # the leader has all reports
        self._is_leaving = False
        self._comes_back = False
        self.is_shutting_down = False  # the machine; the leader learns it with the next reports
        self.leader = ""
        self.last_error = ""
        self.original_address = ""  # set when the leader has found this machine to be a copy

    async def run(self) -> None:
        """Work until cancelled, or until this machine turns out to be a copy."""
        await self._agent.described.wait()
        clock, backoff_s, max_backoff_s = asyncio.get_running_loop().time, MIN_BACKOFF_S, MAX_STARTUP_BACKOFF_S
        while not self.original_address:
            if self._renew.is_set():  # a channel keeps the certificate that it was opened with
                self._renew.clear()
                await self._pool.close()
            began = clock()
            try:
                opened = await LeaderDiscovery(self._open, _discard, self._pool.is_connected).run(self._candidates())
                max_backoff_s = MAX_BACKOFF_S
                await self._serve(opened)
                backoff_s = MIN_BACKOFF_S if clock() - began > STABLE_AFTER_S else backoff_s
            except SessionError as error:
                self.last_error = str(error)
                log.debug("no session", reason=self.last_error, backoff_s=backoff_s)
            await asyncio.sleep(backoff_s * random.uniform(0.5, 1.0))  # noqa: S311 - spreads the nodes, hides nothing
            backoff_s = min(backoff_s * 1.6, max_backoff_s)

    def hears_leader(self) -> bool:
        """Say whether a leader has answered so lately that the assignments are current."""
        return self.connected.is_set() and (self._heartbeats is None or time.monotonic() < self._heartbeats.overdue_at)

    async def is_revoked(self, owner: CommandOwner) -> bool:
        """Ask the leader whether the owner of a command has lost the right to it; False without an answer."""
        if not self.connected.is_set():
            return False
        stub = ContainersStub(self._pool.to(self.leader))
        with contextlib.suppress(grpc.aio.AioRpcError, SessionError), closed_calls_as_session_errors(self.leader):
            return (await stub.CheckCommandOwner(owner, timeout=REPORT_TIMEOUT_S)).revoked
        return False

    def notice_failures(self) -> None:
        """Have the leader learn which parts of this daemon have failed lately, if that has changed."""
        if recent_failures() != dict(self._reported_description.failed_parts):
            self._agent.has_updates.set()

    def renew(self) -> None:
        """Open a new session because the certificate changed. Tasks are not affected."""
        self._renew.set()

    async def report_leaving(self, timeout_s: float, *, comes_back: bool = False) -> None:
        """Send all reports, then tell the leader that this node leaves: for good, unless it `comes_back`.

        Gives up after `timeout_s`.
        """
        self._is_leaving, self._comes_back = True, comes_back
        await self.flush(timeout_s)

    async def flush(self, timeout_s: float) -> None:
        """Wait until the leader has all reports, for at most `timeout_s`."""
        self.reported.clear()
        self._agent.has_updates.set()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self.reported.wait()

    # ------------------------------------------------------------------------------------------- opening

    def _candidates(self) -> list[str]:
        """The managers in the order to ask them: the last leader first, unless only others are still connected."""
        known = filter(None, (self.leader, *self._managers))
        return sorted(known, key=lambda address: address != self._named_leader and not self._pool.is_connected(address))

    async def _open(self, address: str) -> OpenSession:
        await self._pool.drop_if_failed(address)
        stub, was_connected = DispatcherStub(self._pool.to(address)), self._pool.is_connected(address)
        description = self._description()
        request = SessionRequest(description=description, address=self._node_address, boot_id=self._boot_id)
        request.term = self._agent.assignments.term
        request.digests.update(self._agent.assignments.digests)
        call = stub.Session(request)
        try:
            with closed_calls_as_session_errors(address):
                first = await self._first_message(call, address)
        except grpc.aio.AioRpcError as error:
            self.original_address = self.original_address or trailer(error, ORIGINAL_ADDRESS)
            refused = session_error(error, address)
            if isinstance(refused, NotLeaderError):
                self._named_leader = refused.leader
            await self._pool.drop_if_failed(address)
            raise refused from error
        except TimeoutError:
            call.cancel()
            self._open_timeout_s = min(2 * self._open_timeout_s, MAX_OPEN_TIMEOUT_S)
            if was_connected:  # perhaps to a machine that is gone; a connection still being made is left alone
                await self._pool.drop(address)
            raise SessionError(f"the manager at {address} does not answer") from None
        except asyncio.CancelledError:
            call.cancel()
            raise
        if not isinstance(first, SessionMessage):
            raise SessionError(f"the manager at {address} closed the session at once")
        if first.term < self._agent.assignments.term:
            call.cancel()  # a stale leader must not win the search: the current one may answer a moment later
            raise SessionError(f"{address}: {_STALE}")
        self._reported_description, self._open_timeout_s = description, OPEN_TIMEOUT_S
        return OpenSession(address, stub, call, first)

    def _description(self) -> NodeDescription:
        """The machine, and whom this node trusts."""
        described = NodeDescription(trusted_ca=self._trusted_ca(), floating_addresses=self._floating_reports())
        described.MergeFrom(self._agent.description)
        described.shutting_down = self.is_shutting_down
        described.failed_parts.update(recent_failures())
        return described

    async def _first_message(self, call: "Call", address: str) -> object:
        """The first message. Raises TimeoutError, later for a manager that seems to lead.

        A new leader to which a thousand nodes connect needs long for each, and a node that gives up and tries again
        costs it even more.
        """
        async with asyncio.timeout(MAX_OPEN_TIMEOUT_S) as limit:
            reading = asyncio.ensure_future(call.read())
            beating = asyncio.create_task(self._beat_while_receiving(call, address, limit), name="early heartbeats")
            try:
                await asyncio.wait({reading}, timeout=self._open_timeout_s)
                while not reading.done():
                    if not self._seems_to_lead(address):
                        raise TimeoutError
                    await asyncio.wait({reading}, timeout=self._open_timeout_s)
                return reading.result()
            finally:
                reading.cancel()
                beating.cancel()

    async def _beat_while_receiving(self, call: "Call", address: str, limit: asyncio.Timeout) -> None:
        """Keep the node up, and its wait going, while a slow line carries the first message with all mounted files."""

        def wait_on() -> None:
            self._named_leader = address
            if not limit.expired():
                limit.reschedule(asyncio.get_running_loop().time() + MAX_OPEN_TIMEOUT_S)

        await call.initial_metadata()  # precedes the message; nodes that only queue must not add to a leader's work
        await asyncio.sleep(EARLY_HEARTBEAT_S)
        with contextlib.suppress(SessionError), closed_calls_as_session_errors(address):
            await beat_until_refused(DispatcherStub(self._pool.to(address)), self._boot_id, wait_on)

    def _seems_to_lead(self, address: str) -> bool:
        """Whether another manager has named this one, or it is connected and none has said otherwise."""
        return self._pool.is_connected(address) if self._named_leader is None else self._named_leader == address

    # ------------------------------------------------------------------------------------------- serving

    async def _serve(self, session: OpenSession) -> None:
        try:
            self._take(session.first)
            self.leader, self.last_error = session.address, ""
            self._named_leader = None
            self.connected.set()
            self._agent.has_updates.set()
            log.info("session opened", manager=session.address, term=session.first.term)
            # In a task of its own: before Python 3.13 a group that fails leaves its task looking cancelled.
            await asyncio.create_task(self._work(session), name="session")
        except* SessionError as ended:
            why = ended.exceptions[0]
            self.last_error = str(why)
            if isinstance(why, NotLeaderError) and why.leader:
                self.leader = self._named_leader = why.leader
            log.info("session ended", manager=session.address, reason=self.last_error)
        finally:
            self.connected.clear()
            self._heartbeats = None
            session.call.cancel()
        reraise_if_cancelled()  # a task group that fails while it is cancelled raises its failure alone

    async def _work(self, session: OpenSession) -> None:
        agent, session_id = self._agent, session.first.session_id
        heartbeats = self._heartbeats = Heartbeats(
            self._pool,
            session.address,
            session_id,
            lambda: self._managers,
            agent.assignments,
            agent.has_applied,
            agent.contact,
            self._load,
        )
        period_s = session.first.heartbeat_period.ToTimedelta().total_seconds()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._read(session), name="assignments")
            group.create_task(heartbeats.run(session.stub, period_s), name="heartbeats")
            group.create_task(self._report(session), name="reports")
            group.create_task(agent.start_barrier.serve(partial(_wait_applied, session, starting=True)), name="start")
            group.create_task(agent.drain_barrier.serve(partial(_wait_applied, session, starting=False)), name="drain")
            group.create_task(self._until_renewed(), name="renewal")
            group.create_task(self._stand_by(), name="standby")

    async def _read(self, session: OpenSession) -> None:
        try:
            with closed_calls_as_session_errors(session.address):
                while isinstance(message := await session.call.read(), SessionMessage):
                    self._take(message)
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.UNAVAILABLE:
                await self._pool.drop(session.address)
            raise session_error(error, session.address) from error
        raise SessionError(f"the manager at {session.address} closed the session")

    def _take(self, message: SessionMessage) -> None:
        verdict = self._agent.apply(message)
        if verdict is Verdict.STALE:
            raise SessionError(_STALE)
        if verdict is Verdict.GAP:
            raise SessionError("a message of the session was missed")
        self._on_assignments()
        self._agent.has_applied.set()  # the leader may now await what was applied earlier
        if message.managers:
            self._managers = tuple(peer.address for peer in message.managers)
            self._on_managers(self._managers)
        if message.HasField("node"):
            self._on_node(message.node)
        if message.HasField("report_delay"):
            self._report_delay_s = message.report_delay.ToTimedelta().total_seconds()
        if message.trusted_ca:
            self._on_trusted_ca(message.trusted_ca)
        for order in message.dials:
            self._on_dial(order)

    async def _stand_by(self) -> None:
        """Stay connected to all managers, so that the next leader need not shake hands with every node at once."""
        while True:
            await asyncio.sleep(STANDBY_PERIOD_S * random.uniform(0.5, 1.0))  # noqa: S311 - spreads the nodes
            for address in self._managers:
                self._pool.connect(address)

    async def _until_renewed(self) -> None:
        await self._renew.wait()
        raise SessionError("the certificate was renewed")

    # ----------------------------------------------------------------------------------------- reporting

    async def _report(self, session: OpenSession) -> None:
        while True:
            await self._agent.has_updates.wait()
            await self._wait_for_outcome()
            await asyncio.sleep(BATCH_WINDOW_S)
            self._agent.has_updates.clear()
            self.reported.clear()
            await self._send_reports(session)
            self.reported.set()

    async def _wait_for_outcome(self) -> None:
        """Give tasks a moment to get further: a call and a commit for each step would occupy the leader of many."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._report_delay_s):
                while self._may_delay_reports():
                    self._agent.has_updates.clear()
                    await self._agent.has_updates.wait()

    def _may_delay_reports(self) -> bool:
        if not self._report_delay_s or self._is_leaving:
            return False
        return self._agent.reports.are_passing() and self._description() == self._reported_description

    async def _send_reports(self, session: OpenSession) -> None:
        """Send all reports there are; unacknowledged ones are sent again, in this session or the next."""
        agent, timeout_s = self._agent, REPORT_TIMEOUT_S
        while True:
            reports, description = agent.reports.batch(BATCH_SIZE), self._description()
            changed = description if description != self._reported_description else None
            is_last = self._is_leaving and not reports
            if not reports and changed is None and not is_last:
                return
            request = UpdateTaskStatusRequest(session_id=session.first.session_id, reports=reports, description=changed)
            request.leaving, request.restarting = is_last and not self._comes_back, is_last and self._comes_back
            try:
                with closed_calls_as_session_errors(session.address):
                    await session.stub.UpdateTaskStatus(request, timeout=timeout_s)
            except grpc.aio.AioRpcError as error:
                if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
                    timeout_s = min(2 * timeout_s, MAX_REPORT_TIMEOUT_S)
                    continue  # a slow commit does not end the session: heartbeats tell whether the leader lives
                if error.code() is grpc.StatusCode.CANCELLED:
                    await pause_for_busy_leader()
                    continue
                raise session_error(error, session.address) from error
            agent.reports.acknowledge(reports)
            self._reported_description = description
            self._is_leaving = self._is_leaving and not is_last
            await self._wait_for_outcome()


async def _wait_applied(session: OpenSession, *, starting: bool) -> list[str]:
    """Wait for the other nodes, and return this node's tasks that still have requests from a proxy."""
    request = WaitAppliedRequest(session_id=session.first.session_id, starting=starting)
    while True:
        try:
            with closed_calls_as_session_errors(session.address):
                return list((await session.stub.WaitApplied(request)).busy_tasks)
        except grpc.aio.AioRpcError as error:
            if error.code() is not grpc.StatusCode.CANCELLED:
                raise session_error(error, session.address) from error
        await pause_for_busy_leader()


async def _discard(session: OpenSession) -> None:
    session.call.cancel()

"""The Dispatcher service: what nodes and the leader tell each other.

Only the leader answers.  Another manager refuses, and names the leader in the trailing metadata `leader-address`.
"""

import asyncio
import contextlib
import math
import time
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass

from swarm_api.client.errors import LEADER_ADDRESS
from swarm_api.defaults import MAX_DRAIN_S, MAX_LAG_S, MAX_START_DELAY_S
from swarm_api.dispatcher_pb2 import (
    Dial,
    DialNodeRequest,
    DialNodeResponse,
    HeartbeatRequest,
    HeartbeatResponse,
    ManagerPeer,
    ReportCopyRequest,
    ReportCopyResponse,
    SessionMessage,
    SessionRequest,
    TunnelDownward,
    TunnelUpward,
    UpdateTaskStatusRequest,
    UpdateTaskStatusResponse,
    WaitAppliedRequest,
    WaitAppliedResponse,
)
from swarm_api.epochs import epoch_of
from swarm_api.objects_pb2 import Node, NodeDescription
from swarm_api.security.trust_digest import trust_digest
from swarm_api.spec.validation import problems
from swarm_api.specs_pb2 import NodeSpec
from swarm_api.states import is_restarting
from swarm_api.types_pb2 import NODE_STATE_READY, PreviewLeaveRequest, PreviewLeaveResponse, Remedy

from swarm_manager.ca.issue import remember
from swarm_manager.ca.rotation import trusted
from swarm_manager.core.cluster.heartbeats import period_ns, until_next_ns
from swarm_manager.core.cluster.machine_copies import silence_before_takeover_s, with_copy
from swarm_manager.core.dispatch import NOTHING, Assignments, nodes_awaited_by_starts
from swarm_manager.core.node_changes.budgets import blockers
from swarm_manager.core.node_changes.impact import cost_of_leaving
from swarm_manager.core.rehearsal import would_let_tasks_out
from swarm_manager.core.routes.memo import Memo
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import ns, seconds_ns
from swarm_manager.dispatcher.admission import SessionAdmission
from swarm_manager.dispatcher.bounds import refuse_description, shorten_reports, shorten_texts
from swarm_manager.dispatcher.reports import Reports
from swarm_manager.dispatcher.sessions import NodeSession, Sessions
from swarm_manager.dispatcher.tunnels import Tunnels
from swarm_manager.errors import DeniedError, NotFoundError, RefusedError, UnavailableError
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.leadership import Leadership
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Committed, Store
from swarm_manager.store.managers import api_address, effective_role, peers

# gRPC accepts one call for every few rounds of the event loop.  If news for all nodes went out in one round, and their
# answers came in the next, users' calls would wait for seconds.  A node that waits instead gets more news in a message.
_MESSAGES_AT_ONCE = 4
_LARGE_MESSAGE_BYTES = 32 * 1024


class AskLeaderError(RefusedError):
    """This manager does not lead; the trailing metadata names the leader."""

    def __init__(self, leader_address: str | None) -> None:
        super().__init__("This manager does not lead; ask the leader." if leader_address else "It knows no leader.")
        self.trailing = ((LEADER_ADDRESS, leader_address),) if leader_address else ()


def _refuse_later_term(nodes_term: int, own_term: int) -> None:
    """Refuse a node that would take no orders from this leader, so that its attempts do not keep it ready.

    The leader has just confirmed that it leads.  So a later term of its epoch means that the managers have lost data.
    """
    if nodes_term > own_term and epoch_of(nodes_term) == epoch_of(own_term):
        raise RefusedError(
            "The managers have gone back to older data, and this node has had orders from a later leader",
            Remedy(
                action="To go on from the older data, recover the cluster on its leader.",
                cli="to go on from the older data, run 'swarm-cli recover --force-new-cluster --even-with-quorum' on "
                "the leader",
            ),
        )


def _trusted_ca(snapshot: Snapshot) -> str:
    return "" if snapshot.cluster is None else trust_digest(trusted(snapshot.cluster.root_ca))


@dataclass(frozen=True, slots=True)
class AssignmentCache:
    """The assignments of all nodes in a snapshot, shared by the sessions until there is a newer one."""

    term: int | None
    snapshot: Snapshot
    assignments: Assignments


class DispatcherRpcs:
    """Every RPC of dispatcher.proto."""

    def __init__(
        self, store: Store, leadership: Leadership, sessions: Sessions, reports: Reports, tunnels: Tunnels
    ) -> None:
        self._store = store
        self._leadership = leadership
        self._sessions = sessions
        self._reports = reports
        self._tunnels = tunnels
        self._admission = SessionAdmission(store)
        self._sending = asyncio.Semaphore(_MESSAGES_AT_ONCE)
        self._cache: AssignmentCache | None = None
        self._trusted_ca: Memo[str] = Memo()
        self._managers: Memo[list[ManagerPeer]] = Memo()

    async def Session(self, request: SessionRequest) -> AsyncIterator[bytes]:
        """Register the caller's node, then stream its assignments until either side ends the session."""
        node_id = caller().id
        await self._admission.wait_for_election(self._is_leading)
        self._refuse_unless_leading()
        with contextlib.ExitStack() as closing:
            with self._sessions.admitting(node_id):
                node = await self._admit(node_id, request)
                silence_s = silence_before_takeover_s(self._store.snapshot, node, request.address)
                self._sessions.refuse_newcomer(node, request, silence_s)
                session = self._sessions.open(node_id, request.boot_id, has_restarted=is_restarting(node))
                closing.callback(self._sessions.close, session)
                await self._reports.register(node_id, request.description, request.address)
            async for message in self._messages(session, request.digests if self._may_resume(node, request) else {}):
                yield message

    async def _admit(self, node_id: str, request: SessionRequest) -> Node:
        """Wait for the node's turn, check its request, and return the node."""
        await self._admission.wait_for_turn()
        self._refuse_unless_leading()
        _refuse_later_term(request.term, self._sessions.term or 0)
        refuse_description(request.description, request.address)
        shorten_texts(request)
        node = self._store.snapshot.nodes.get(node_id)
        if node is None:
            raise DeniedError(f"Node {node_id} was removed from the cluster; leave, then join again.")
        if would_let_tasks_out(self._store.snapshot, request.description):
            raise RefusedError(
                "This cluster is a rehearsal, and this node's Raftswarm is too old to keep tasks from reaching "
                "outside; upgrade it."
            )
        if caller().fingerprint and caller().fingerprint not in node.certificate_fingerprints:
            await self._remember_certificate(node)
        return node

    def _may_resume(self, node: Node, request: SessionRequest) -> bool:
        """Whether the state still has all that the node reported: it was not restored, nor the node given up."""
        return node.status.state == NODE_STATE_READY and epoch_of(request.term) == epoch_of(self._sessions.term or 0)

    async def _remember_certificate(self, node: Node) -> None:
        """Record one that was made offline, or after the backup that was restored; a conflict ends the session."""
        changed, changes = copy_of(node), ChangeSetBuilder()
        remember(changed, caller().proof)
        changes.update(changed)
        if not isinstance(await self._store.propose(changes.change_set, self._sessions.term), Committed):
            raise UnavailableError(f"Node {node.id} changed while its certificate was recorded; try again.")

    async def _messages(self, session: NodeSession, digests: Mapping[str, bytes]) -> AsyncIterator[bytes]:
        term = self._sessions.term or 0
        while True:
            session.wake.clear()
            session.urgent.clear()
            if session.ended is not None:
                if self._sessions.term is None:
                    raise AskLeaderError(self._leadership.leader_address())
                raise session.ended
            message = self._next(session, self._store.snapshot, digests)
            if message is not None:
                yield message
                if len(message) > _LARGE_MESSAGE_BYTES:  # each layer down to gRPC holds a message until the next one
                    session.sequence += 1
                    empty = SessionMessage(session_id=session.id, term=term, sequence=session.sequence, unawaited=True)
                    message = empty.SerializeToString()
                    yield message
                await session.wait_interval(*self._sessions.min_intervals_s)
            await session.wake.wait()
            async with self._sending:
                await asyncio.sleep(0)

    def _next(self, session: NodeSession, snapshot: Snapshot, digests: Mapping[str, bytes]) -> bytes | None:
        """A serialized message with everything that changed since the last one; None when nothing did.

        The first one starts from what the node holds according to its `digests`.
        """
        node = snapshot.nodes.get(session.node_id)
        if node is None:
            raise NotFoundError(f"Node {session.node_id} was removed from the cluster.")
        message = SessionMessage(session_id=session.id, term=self._sessions.term or 0, full=session.sent is None)
        assignments = self._assignments(snapshot)
        before = NOTHING if session.sent is None else session.sent
        wanted = assignments.for_node(session.node_id, before)
        if message.full:
            before = assignments.recognized(wanted, digests)
            message.resumed.extend(sorted(before.parts))
        changed = assignments.differences.between(before, wanted)
        session.sent = wanted
        has_changes = message.full or bool(changed)
        if has_changes:
            message.digests.update(wanted.digests())
        is_awaited = self._sessions.compared(session, has_changes=has_changes)
        message.unawaited = not is_awaited
        has_news = has_changes or is_awaited
        raft = self._store.raft
        spec = NodeSpec()
        spec.CopyFrom(node.spec)
        spec.role = effective_role(node, is_member=node.id in raft.members)
        if session.sent_node != spec:
            session.sent_node, has_news = spec, True
            message.node.CopyFrom(spec)
        trusted_ca = self._trusted_ca.get((snapshot.cluster,), lambda: _trusted_ca(snapshot))
        if session.sent_trusted_ca != trusted_ca:
            session.sent_trusted_ca, has_news = trusted_ca, True
            message.trusted_ca = trusted_ca
        managers = self._managers.get((raft,), lambda: peers(raft))
        if session.sent_managers != managers:
            session.sent_managers, has_news = managers, True
            message.managers.extend(managers)
        if not has_news and not session.dials:
            return None
        message.dials.extend(session.dials)
        session.dials.clear()
        session.sequence += 1
        message.sequence = session.sequence
        message.heartbeat_period.FromNanoseconds(period_ns(snapshot))
        urgent_s, _ = self._sessions.min_intervals_s  # news from a node may wait as long as news for it
        message.report_delay.FromNanoseconds(seconds_ns(urgent_s))
        return message.SerializeToString() + changed

    def _assignments(self, snapshot: Snapshot) -> Assignments:
        term = self._sessions.term
        if self._cache is None or self._cache.term != term:
            self._cache = AssignmentCache(term, snapshot, Assignments(snapshot))
        elif self._cache.snapshot is not snapshot:
            self._cache = AssignmentCache(term, snapshot, Assignments(snapshot, self._cache.assignments))
        return self._cache.assignments

    async def Heartbeat(self, requests: AsyncIterator[HeartbeatRequest]) -> AsyncIterator[HeartbeatResponse]:
        """Note each sign of life, and answer it with the time until the next one."""
        node_id, clock = caller().id, asyncio.get_running_loop().time
        previous_at = -math.inf  # a node writes a heartbeat only when its previous one is answered
        async for heartbeat in requests:
            self._refuse_unless_leading()
            session_id = heartbeat.session_id or self._sessions.id_of(node_id, heartbeat.boot_id)
            session = self._sessions.heard(node_id, session_id)
            session.heartbeats += 1
            session.applied(heartbeat.applied_sequence)
            session.busy_tasks = tuple(task for task in heartbeat.busy_tasks if task in self._store.snapshot.tasks)
            if heartbeat.HasField("load"):
                self._sessions.note_load(session, heartbeat.load)
            if heartbeat.HasField("sent_at"):
                self._store.clock.compare(node_id, ns(heartbeat.sent_at), max_age_s=clock() - previous_at)
            previous_at = clock()
            response = HeartbeatResponse()
            if heartbeat.confirm:
                await self._store.read()  # fails on a leader that was deposed and does not know it yet
                self._sessions.heard(node_id, session_id)
                response.confirmed = True
            response.period.FromNanoseconds(until_next_ns(self._store.snapshot, int(clock() * 1e9)))
            yield response

    async def UpdateTaskStatus(self, request: UpdateTaskStatusRequest) -> UpdateTaskStatusResponse:
        """Commit the task states that the node observed."""
        self._refuse_unless_leading()
        node_id = caller().id
        self._sessions.heard(node_id, request.session_id)
        node = self._store.snapshot.nodes.get(node_id)
        # An invalid description must not hold up the reports: the node's next session is refused, which says why.
        description = request.description if request.HasField("description") else None
        if description is not None and problems(description):
            description = None
        shorten_reports(request)
        address = node.status.address if node is not None else ""
        await self._reports.submit(
            node_id, list(request.reports), description, address, leaves=request.leaving, restarts=request.restarting
        )
        return UpdateTaskStatusResponse()

    async def PreviewLeave(self, _: PreviewLeaveRequest) -> PreviewLeaveResponse:
        """Say what the cluster loses if the caller leaves."""
        self._refuse_unless_leading()
        view, node_id = self._store.snapshot, caller().id
        return PreviewLeaveResponse(warnings=cost_of_leaving(view, node_id), blockers=blockers(view, {node_id: None}))

    async def ReportCopy(self, request: ReportCopyRequest) -> ReportCopyResponse:
        """Record that a copy of the caller's node is switched on, or has left."""
        self._refuse_unless_leading()
        refuse_description(NodeDescription(), request.address)
        node = with_copy(self._store.snapshot, caller().id, request.address, time.time_ns())
        if node is not None:
            changes = ChangeSetBuilder()
            changes.update(node)
            if not isinstance(await self._store.propose(changes.change_set, self._sessions.term), Committed):
                raise UnavailableError(f"Node {node.id} changed while its copy was recorded; try again.")
        return ReportCopyResponse()

    async def WaitApplied(self, request: WaitAppliedRequest) -> WaitAppliedResponse:
        """Wait until the nodes that matter to a stop, or to a start, have applied what was committed so far."""
        self._refuse_unless_leading()
        self._sessions.heard(caller().id, request.session_id)

        def max_lag_s(node_id: str) -> float:
            node = self._store.snapshot.nodes.get(node_id)
            if node is None or node.status.state != NODE_STATE_READY:
                return 0.0
            if request.starting:
                return MAX_START_DELAY_S
            return MAX_DRAIN_S if is_restarting(node) else MAX_LAG_S

        snapshot, own = self._store.snapshot, caller().id
        node_ids = nodes_awaited_by_starts(snapshot, own) if request.starting else set(snapshot.nodes) - {own}
        if request.starting or not route_table(snapshot).routes:
            await self._sessions.wait_applied(node_ids, max_lag_s)
            return WaitAppliedResponse()
        await self._sessions.wait_applied({*node_ids, own}, max_lag_s)  # its proxy may be behind its networking
        busy = filter(None, map(snapshot.tasks.get, self._sessions.busy_tasks()))
        return WaitAppliedResponse(busy_tasks=[task.id for task in busy if task.node_id == own])

    async def DialNode(self, request: DialNodeRequest) -> DialNodeResponse:
        """Ask a node to open a tunnel to the manager that calls; a certificate alone is not enough for that."""
        if not caller().is_own_process:
            raise DeniedError("only a manager's own process has nodes open tunnels")
        manager = self._store.raft.members.get(caller().id)
        if manager is None:
            raise UnavailableError(f"Manager {caller().id} is not a member of Raft yet.")
        self._sessions.dial(request.node_id, Dial(tunnel_id=request.tunnel_id, address=api_address(manager)))
        return DialNodeResponse()

    async def Tunnel(self, upward: AsyncIterator[TunnelUpward]) -> AsyncIterator[TunnelDownward | bytes]:
        """Carry one of this manager's calls to the node."""
        async for message in self._tunnels.serve(caller().id, upward):
            yield message

    def _is_leading(self) -> bool:
        return self._leadership.leads() and self._sessions.term is not None

    def _refuse_unless_leading(self) -> None:
        if not self._is_leading():
            raise AskLeaderError(self._leadership.leader_address())

"""The leader's sessions with the nodes: what each node was sent, and when the leader last heard from it.

Theory of operation
    Sessions live in the leader's memory; `begin` and `end` bracket its leadership.  A session has a flag instead of a
    queue of messages.  When the flag is set, the node's assignments are computed from the latest snapshot, and what
    differs from those sent last is sent.  So a slow worker gets the latest state, never a backlog.

    A change that concerns every node costs one message per node.  When a thousand nodes join, that would make a
    million messages.  So a node that has been left alone for a while is sent news at once, and the next news only
    after an interval, which grows with the number of nodes (`min_intervals_s`).  Urgent news ends the interval early:
    other nodes must learn that a task is about to stop before it does.  News that no task waits for comes more rarely.

    A node's silence counts only while this event loop was able to hear it.  A loop that runs late (frozen, starved or
    overloaded) has unread heartbeats, so the time by which it was late is subtracted (`tick`).  What follows from
    silence is decided in core/cluster/liveness.py.

    Heartbeats say which message the node has applied.  So the leader knows since when each node is behind, and a task
    is started only when the nodes know it, and stopped only when none sends it connections any more (`wait_applied`,
    docs/internals/design.md#starts-and-stops).  That knowledge outlasts the session.
    Its times come from `_steady_s`: their order counts.  A confirmation costs more than its message, so news that
    no task waits for (`inform`) leaves no node behind, and is confirmed by the next heartbeat that is due.

    Two daemons can run with one identity, after a disk was cloned.  The one that has the session keeps it, and the
    newcomer has to try again until one of two things is known.  Either the session ends or stays silent: then the
    newcomer is the node, restarted or replaced.  Or two more heartbeats arrive.  A daemon sends a heartbeat only after
    the answer to the last one, so the second was sent while the newcomer ran, and the newcomer is a copy.
"""

import asyncio
import contextlib
import secrets
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from math import inf

from swarm_api._machine_copies import ORIGINAL_ADDRESS
from swarm_api.defaults import LOAD_PERIOD_S
from swarm_api.dispatcher_pb2 import Dial, ManagerPeer, SessionRequest
from swarm_api.objects_pb2 import Node
from swarm_api.readings_pb2 import NodeLoad
from swarm_api.specs_pb2 import NodeSpec

from swarm_manager.core.cluster.liveness import Liveness
from swarm_manager.core.dispatch import NodeAssignments
from swarm_manager.errors import (
    LEADERSHIP_LOST,
    BadRequestError,
    ManagerError,
    NotFoundError,
    NotLeaderError,
    RefusedError,
    UnavailableError,
)

_INTERVAL_PER_NODE_S = 0.002  # several times the cost of a message and of the reports that it causes
_MAX_INTERVAL_S = 2.0
_URGENT_SHARE = 0.25  # workers rely on others hearing within a second that a task is about to stop
_UNAWAITED_INTERVALS = 3
_FEW_NODES = 10  # that are sent everything at once
_MAX_UNAPPLIED = 256  # messages that are remembered for a node that confirms none
_MAX_LOAD_AGE_S = 4 * LOAD_PERIOD_S
_POLL_INTERVAL_S = 0.05
_LOOP_LAG_S = 0.05  # a loop that was later than this may have taken old heartbeats for new ones
_HEARTBEATS_AS_PROOF = 2  # the first may have been on its way when its daemon ended
_MAX_NEWCOMERS = 256  # that are remembered for one session
_RECONNECT_S = 3.0  # for a living node to find a new leader


class CopyError(RefusedError):
    """The caller is a copy of a node that is alive; the trailing metadata names the node's address."""

    def __init__(self, node_id: str, address: str) -> None:
        super().__init__(f"Node {node_id} runs at {address}, and this machine is a copy of it; leave, then join again.")
        self.trailing = ((ORIGINAL_ADDRESS, address),)


@dataclass(eq=False, slots=True)
class NodeSession:
    """One node's stream, and what was sent on it last."""

    id: str
    node_id: str
    boot_id: int
    heard_at: float = 0.0
    heartbeats: int = 0
    #: By the boot id of each other daemon that has asked for this session: `heartbeats` when it first did.
    newcomers: dict[int, int] = field(default_factory=dict)
    wake: asyncio.Event = field(default_factory=asyncio.Event)
    urgent: asyncio.Event = field(default_factory=asyncio.Event)  # the reason to wake does not wait for the interval
    progress: asyncio.Event = field(default_factory=asyncio.Event)  # the node has applied another message
    later: asyncio.TimerHandle | None = None  # sets `wake` for unawaited news
    inform_at: float = -inf  # the latest time that was planned for such news, on the loop's clock
    sequence: int = 0
    sent: NodeAssignments | None = None  # None: nothing yet
    sent_node: NodeSpec | None = None
    sent_trusted_ca: str = ""
    sent_managers: list[ManagerPeer] | None = None
    dials: list[Dial] = field(default_factory=list)  # not sent yet
    ended: ManagerError | None = None
    load: NodeLoad | None = None
    load_at: float = -inf
    busy_tasks: tuple[str, ...] = ()  # they have left the node's proxy, but still have requests from it
    unsent_since: float = inf  # when the first awaited change came that has not been compared with `sent`
    unconfirmed: int = 0  # the sequence number of the last message with changes, until the node has applied it
    #: The sequence number of each awaited message that the node has not applied, and when its first change came.
    unapplied: deque[tuple[int, float]] = field(default_factory=lambda: deque(maxlen=_MAX_UNAPPLIED))

    @property
    def behind_since(self) -> float:
        """When the first change came that the node has not applied; infinite when there is none."""
        return self.unapplied[0][1] if self.unapplied else self.unsent_since

    def applied(self, sequence: int) -> None:
        """The node has applied all messages up to this one."""
        if self.unconfirmed <= sequence:
            self.unconfirmed = 0
        while self.unapplied and self.unapplied[0][0] <= sequence:
            self.unapplied.popleft()
            self.progress.set()

    def wake_by(self, when: float) -> None:
        """Set `wake` at this time of the loop at the latest."""
        if self.later is None or when < self.later.when():
            self.cancel_later()
            self.later = asyncio.get_running_loop().call_at(when, self.wake.set)

    def cancel_later(self) -> None:
        """Cancel what `wake_by` has planned."""
        if self.later is not None:
            self.later.cancel()
            self.later = None

    def end(self, reason: ManagerError) -> None:
        """End the stream with this reason."""
        self.ended = self.ended or reason
        self.wake.set()
        self.urgent.set()

    async def wait_interval(self, urgent_s: float, normal_s: float) -> None:
        """Return after `normal_s`, or earlier, but not before `urgent_s`, when there is urgent news."""
        await asyncio.sleep(urgent_s)
        if normal_s > urgent_s:
            over = asyncio.get_running_loop().call_later(normal_s - urgent_s, self.urgent.set)
            await self.urgent.wait()
            over.cancel()


class Sessions:
    """The sessions of this manager while it leads."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._sessions: dict[str, NodeSession] = {}
        self._behind: dict[str, float] = {}  # since when a node whose session has ended may have missed changes
        self._restarted: dict[str, float] = {}  # when a node came back from a restart that it had announced
        self._began = 0.0
        self._last_tick = 0.0
        self._late_s = 0.0  # by which the event loop was late, in total
        self._latest_s = 0.0  # that `_steady_s` has returned
        self.liveness = Liveness(0.0)
        self.term: int | None = None  # None: this manager does not lead

    @property
    def count(self) -> int:
        """How many nodes have a session."""
        return len(self._sessions)

    def is_connected(self, node_id: str) -> bool:
        """Whether the node has a session."""
        return node_id in self._sessions

    def begin(self, term: int) -> None:
        """This manager has become the leader."""
        self.term = term
        self._last_tick = self._clock()
        self._began, self.liveness = self._steady_s(), Liveness(self._attentive_s())
        self._behind.clear()
        self._restarted.clear()

    def end(self, reason: ManagerError) -> None:
        """This manager has lost its leadership: end all sessions, so that the nodes look for the new leader."""
        self.term = None
        for session in list(self._sessions.values()):
            session.end(reason)
        self._sessions.clear()

    @contextlib.contextmanager
    def admitting(self, node_id: str) -> Iterator[None]:
        """While a node waits for its session, it sends no heartbeats and yet is not silent."""
        liveness, is_refused = self.liveness, False
        liveness.knocked(node_id)
        try:
            yield
        except (RefusedError, BadRequestError):
            is_refused = True  # a daemon that is always refused, such as a clone, must not keep its node ready
            raise
        finally:
            liveness.answered(node_id)
            if not is_refused:
                liveness.heard(node_id, self._attentive_s())

    def refuse_newcomer(self, node: Node, request: SessionRequest, silence_s: float) -> None:
        """Raise CopyError if another daemon of the node is alive, and UnavailableError while one may be."""
        session = self._sessions.get(node.id)
        if session is None:
            has_moved = bool(request.address) and node.status.address not in ("", request.address)
            is_awaited = node.id not in self._behind and self._steady_s() - self._began < _RECONNECT_S
            if has_moved and is_awaited and not node.manager_address:  # a manager has asked its original itself
                raise _undecided(node)
            return
        if session.boot_id == request.boot_id or self._attentive_s() - session.heard_at > silence_s:
            return
        if len(session.newcomers) > _MAX_NEWCOMERS:
            session.newcomers.clear()
        before = session.newcomers.setdefault(request.boot_id, session.heartbeats)
        if session.heartbeats - before >= _HEARTBEATS_AS_PROOF:
            raise CopyError(node.id, node.status.address)
        raise _undecided(node)

    def open(self, node_id: str, boot_id: int, *, has_restarted: bool = False) -> NodeSession:
        """Open a session for the node, in place of the one it had."""
        if self.term is None:
            raise NotLeaderError(LEADERSHIP_LOST)
        old = self._sessions.get(node_id)
        if old is not None:
            old.end(NotFoundError("The node opened another session."))
        session = NodeSession(secrets.token_hex(12), node_id, boot_id, heard_at=self._attentive_s())
        session.unsent_since = min(self._steady_s(), self._behind_since(node_id))
        if has_restarted:
            self._restarted[node_id] = self._steady_s()
        self._sessions[node_id] = session
        self.liveness.heard(node_id, self._attentive_s())
        return session

    def close(self, session: NodeSession) -> None:
        """Remove a session whose stream has ended."""
        if self._sessions.get(session.node_id) is session:
            del self._sessions[session.node_id]
            self._behind[session.node_id] = min(session.behind_since, self._steady_s())

    def id_of(self, node_id: str, boot_id: int) -> str:
        """Return the id of the session that this daemon of the node has opened; empty if there is none."""
        session = self._sessions.get(node_id)
        return session.id if session and boot_id and session.boot_id == boot_id else ""

    def heard(self, node_id: str, session_id: str) -> NodeSession:
        """Note a sign of life from the node; NotFoundError when this is not its current session."""
        session = self._sessions.get(node_id)
        if session is None or session.id != session_id:
            raise NotFoundError("The session is not known any more; open a new one.")
        session.heard_at = self._attentive_s()
        self.liveness.heard(node_id, self._attentive_s())
        return session

    def note_load(self, session: NodeSession, load: NodeLoad) -> None:
        """Keep the reading that came with a heartbeat, without any fields that this release does not know."""
        load.DiscardUnknownFields()
        session.load, session.load_at = load, self._clock()

    def recent_loads(self) -> Iterator[tuple[str, NodeLoad]]:
        """Yield the id and the load of each connected node whose reading is not stale."""
        oldest = self._clock() - _MAX_LOAD_AGE_S
        for session in self._sessions.values():
            if session.load is not None and session.load_at > oldest:
                yield session.node_id, session.load

    def busy_tasks(self) -> set[str]:
        """Return the tasks that have left the proxies, but still have requests from one."""
        return {task_id for session in self._sessions.values() for task_id in session.busy_tasks}

    def drop(self, node_id: str, reason: ManagerError) -> None:
        """End the node's session, if it has one."""
        session = self._sessions.get(node_id)
        if session is not None:
            self.close(session)
            session.end(reason)

    def forget(self, node_id: str) -> None:
        """Drop what is remembered of a node that was removed."""
        self._behind.pop(node_id, None)
        self._restarted.pop(node_id, None)
        self.liveness.forget(node_id)

    def wake(self, node_ids: Iterable[str], *, urgent: bool = False) -> None:
        """Have these nodes sent what has changed for them."""
        now = self._steady_s()
        for node_id in node_ids:
            session = self._sessions.get(node_id)
            if session is not None:
                session.unsent_since = min(session.unsent_since, now)
                session.wake.set()
                if urgent:
                    session.urgent.set()

    def inform(self, node_ids: Iterable[str], *, minor: bool = False) -> None:
        """Have these nodes sent changes that no task waits for: with their next message, or else in one of their own.

        Those are a few intervals apart, and minor changes wait that long in any case.
        """
        loop, (_, interval_s) = asyncio.get_running_loop(), self.min_intervals_s
        now, pause_s = loop.time(), _UNAWAITED_INTERVALS * interval_s
        for session in filter(None, map(self._sessions.get, node_ids)):
            if not minor and session.inform_at < now:
                session.inform_at = max(now, session.inform_at + pause_s)
            session.wake_by(now + pause_s if minor else session.inform_at)

    def compared(self, session: NodeSession, *, has_changes: bool) -> bool:
        """The node's assignments were compared with the latest state; its next message carries the changes, if any.

        Return whether that message is awaited. If an unawaited one has carried the changes, it is sent without any,
        and asks the node to confirm that one: a node counts only messages with changes as applied.
        """
        session.cancel_later()
        if has_changes:
            session.unconfirmed = session.sequence + 1
        last_awaited = session.unapplied[-1][0] if session.unapplied else 0
        is_awaited = session.unsent_since < inf and session.unconfirmed > last_awaited
        if is_awaited:
            session.unapplied.append((session.unconfirmed, session.unsent_since))
        else:
            session.progress.set()
        session.unsent_since = inf
        return is_awaited

    async def wait_applied(self, node_ids: Iterable[str], max_lag_s: Callable[[str], float]) -> None:
        """Return when each node has applied all changes so far, or has been behind for its `max_lag_s`.

        That time begins again when its daemon is back from a restart. Raises NotLeaderError when the leadership ends.
        """
        term, asked_at = self.term, self._steady_s()
        for node_id in node_ids:
            while self._behind_since(node_id) <= asked_at and self._lag_s(node_id) < max_lag_s(node_id):
                await self._wait_for_progress(node_id)
                if self.term != term:
                    raise NotLeaderError(LEADERSHIP_LOST)

    async def deliver(self, node_ids: Collection[str], max_lag_s: float) -> list[str]:
        """Send these nodes their changes at once, and wait until they apply them. Return those that are too late."""
        self.wake(node_ids, urgent=True)
        asked_at = self._steady_s()
        await self.wait_applied(node_ids, lambda _: max_lag_s)
        return [node_id for node_id in node_ids if self._behind_since(node_id) <= asked_at]

    async def _wait_for_progress(self, node_id: str) -> None:
        """Return when the node has applied another message, and in any case soon: time and sessions end waits, too."""
        session = self._sessions.get(node_id)
        progress = session.progress if session else asyncio.Event()
        progress.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_POLL_INTERVAL_S):
                await progress.wait()

    def _behind_since(self, node_id: str) -> float:
        session = self._sessions.get(node_id)
        return session.behind_since if session else self._behind.get(node_id, self._began)

    def _lag_s(self, node_id: str) -> float:
        return self._steady_s() - max(self._behind_since(node_id), self._restarted.get(node_id, -inf))

    def dial(self, node_id: str, order: Dial) -> None:
        """Have the node open a tunnel; RefusedError when it has no session."""
        session = self._sessions.get(node_id)
        if session is None:
            raise RefusedError("It is not connected to the leader.")
        session.dials.append(order)
        session.wake.set()
        session.urgent.set()

    def wake_all(self) -> None:
        """Have all nodes sent what has changed for them."""
        self.wake(list(self._sessions))

    @property
    def min_intervals_s(self) -> tuple[float, float]:
        """The minimum interval between messages to one node: (urgent, normal)."""
        count = len(self._sessions)
        normal_s = 0.0 if count < _FEW_NODES else min(count * _INTERVAL_PER_NODE_S, _MAX_INTERVAL_S)
        return normal_s * _URGENT_SHARE, normal_s

    def tick(self, expected_s: float) -> float:
        """Call this every `expected_s`, so that this loop's lateness is no silence. Returns the time for `liveness`."""
        now = self._clock()
        late_s = max(0.0, now - self._last_tick - expected_s)
        self._last_tick = now
        self._late_s += late_s
        if late_s > _LOOP_LAG_S:
            self.liveness.stalled(late_s, now - self._late_s)
        return now - self._late_s

    def _attentive_s(self) -> float:
        """The time of a clock that stops while this loop is late."""
        return self._clock() - self._late_s

    def _steady_s(self) -> float:
        """The same time, but it stands still where `tick` sets that one back."""
        self._latest_s = max(self._latest_s, self._attentive_s())
        return self._latest_s

    def unheard_s(self, node_id: str) -> float:
        """Return for how long this leader has not heard the node, whatever may excuse that."""
        return self.liveness.unheard_s(node_id, self._attentive_s())

    def silence_s(self, node_id: str) -> float:
        """How long the node has been silent, as far as this leader can know."""
        return self.liveness.silence_s(node_id, self._attentive_s())


def _undecided(node: Node) -> UnavailableError:
    return UnavailableError(f"Another daemon of node {node.id} may still run at {node.status.address}; try again.")

"""Runs the pure planner when the state changes, and commits its plans.

Theory of operation
    `_listen` collects the services that a commit made dirty; `_plan_all` plans for them on the latest snapshot and
    proposes the plan in entries of bounded size.  After a conflict with another write, the same services stay dirty
    and are planned again.  The plan's own commits come back as events and are planned for once more; that decides
    nothing unless something is left to do.

    A plan blocks the event loop: no heartbeat is answered meanwhile.  So many dirty services are split over several
    plans, and between two plans the loop gets as much time for everything else as the plan took.

    A new node gets a gateway in the ingress network, which is written whole and concerns every node.  So nodes that
    join in a crowd are planned in rounds, with pauses that grow with the cluster: the rounds get rarer as they get
    dearer.  A node that joins alone does not wait.

    A plan fails if the planner raises, an entry is too large, or the state refuses it.  Then the loop plans halves of
    the services and networks until it has found those that fail alone, and sets them aside: other plans leave them out,
    and a service says why in `planning_error`.  Each gets a plan of its own when it is dirty, and every few seconds.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterator, Sequence

import structlog
from swarm_api.ids import new_id
from swarm_api.runtime.latencies import Latencies
from swarm_api.types_pb2 import NODE_STATE_READY

from swarm_manager.core.orchestrate.dirty import DIRTYING_KINDS, dirty_ids, is_arrival, scheduled
from swarm_manager.core.orchestrate.slots.budget import repeated_charges
from swarm_manager.core.planner import (
    ALL,
    All,
    Covers,
    Dirty,
    Plan,
    Timers,
    plan,
    services_to_postpone,
    split_dirty,
    turn_of,
)
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS, ns, timestamp
from swarm_manager.errors import BadRequestError, OutcomeUnknownError, RefusedError, TooOldError
from swarm_manager.pace import until_next
from swarm_manager.store.change_sets import ChangeSetBuilder, change_set, split_changes
from swarm_manager.store.event_log import Batch
from swarm_manager.store.interface import Committed, Store
from swarm_manager.store.managers import gone_managers
from swarm_manager.time_zones import zone_of

_log = structlog.get_logger("planner")
TASKS_AT_ONCE = 5_000  # of dirty services in one plan, about 50 ms
_ROUND_PAUSE_PER_NODE_S = 0.005  # several times what a round costs for each node
_WALL_CLOCK_POLL_S = 1.0
_RETRY_AFTER_NS = 10 * SECOND_NS  # for what was set aside
_REPORT = "report this bug with the log of the leading manager"


class _PlanError(Exception):
    """A plan could not be made or committed, and would fail again; the text is for the users of a service."""


class PlannerLoop:
    """The planner's loop."""

    def __init__(
        self, store: Store, durations: Latencies | None = None, has_session: Callable[[str], bool] = lambda _: True
    ) -> None:
        """`durations` gets how long each plan takes to make."""
        self._store = store
        self._has_session = has_session
        self._durations = durations or Latencies()
        self._dirty: set[str] | All = ALL
        self._next_service = ""  # services take turns, or those that keep getting dirty would starve the others
        self._timers = Timers()
        self._aside: dict[str, str] = {}  # why each cannot be planned, by id
        self._woken = asyncio.Event()
        self._arriving: set[str] = set()  # nodes that wait for the next round
        self._has_arrivals = asyncio.Event()
        self._ids: Iterator[str] = iter(new_id, "")

    async def run(self, term: int) -> None:
        """Plan until cancelled."""
        self._dirty, self._timers = ALL, Timers()
        self._aside = {s.id: s.planning_error for s in self._store.snapshot.services.values() if s.planning_error}
        self._woken.set()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._listen())
            group.create_task(self._take_in_arrivals())
            group.create_task(self._watch_wall_clock())
            group.create_task(self._plan_all(term))

    async def _listen(self) -> None:
        while True:
            start = self._store.snapshot.index
            self._mark(ALL)
            with contextlib.suppress(TooOldError):  # it fell behind: everything is dirty, and it follows from now on
                async for fresh in self._store.follow(start, about=DIRTYING_KINDS):
                    for batch in fresh:
                        self._note(batch)

    def _note(self, batch: Batch) -> None:
        others = []
        for event in batch.events:
            if is_arrival(event, self._arriving):
                self._arriving.add(event.id)
                self._has_arrivals.set()
            else:
                others.append(event)
        self._mark(dirty_ids(others, batch.snapshot))

    async def _take_in_arrivals(self) -> None:
        while await self._has_arrivals.wait():
            self._has_arrivals.clear()
            arrived, self._arriving = self._arriving, set()
            self._mark(arrived)
            nodes = self._store.snapshot.nodes
            if any(key in nodes and nodes[key].status.state == NODE_STATE_READY for key in arrived):
                await asyncio.sleep(len(nodes) * _ROUND_PAUSE_PER_NODE_S)

    async def _watch_wall_clock(self) -> None:
        """Schedules follow the wall clock: plan them again when it was set, or has drifted."""
        clock = self._store.clock
        planned_ns = clock.read().wall_ahead_ns
        while True:
            await asyncio.sleep(until_next(_WALL_CLOCK_POLL_S))
            if (step := clock.new_step()) is not None:
                _log.warning("the wall clock was set, or differs from the last leader's", forward_s=step.forward_s)
            ahead_ns = clock.read().wall_ahead_ns
            if abs(ahead_ns - planned_ns) > SECOND_NS:
                planned_ns = ahead_ns
                self._mark(scheduled(self._store.snapshot))

    def _mark(self, dirty: Dirty) -> None:
        if isinstance(dirty, All) or isinstance(self._dirty, All):
            self._dirty = ALL
        elif dirty:
            self._dirty |= set(dirty)
        else:
            return
        self._woken.set()

    async def _plan_all(self, term: int) -> None:
        while True:
            due = self._timers.next_at()
            timeout_s = None if due is None else max(0.0, (ns(due) - self._store.clock.read().now_ns) / 1e9)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._woken.wait(), timeout_s)
            self._woken.clear()
            dirty = self._take_dirty()
            if isinstance(dirty, All) or dirty:
                await self._plan(dirty, term)

    def _take_dirty(self) -> Dirty:
        """The services to plan for now; what is too much for one plan stays dirty."""
        dirty: Dirty = self._dirty
        self._dirty = set()
        if isinstance(dirty, All):
            return ALL
        due = self._timers.due(self._store.clock.read().now)
        now, later = split_dirty(self._store.snapshot, set(dirty) | due, TASKS_AT_ONCE, self._next_service)
        turns = (turn_of(self._store.snapshot, key) for key in later)
        self._next_service = min((turn for turn in turns if turn > self._next_service), default="")
        self._mark(later)
        return now

    async def _plan(self, dirty: Dirty, term: int) -> None:
        aside = frozenset(self._aside)
        later = services_to_postpone(self._store.snapshot, dirty, TASKS_AT_ONCE)
        self._mark(later)
        left_out = aside | later
        try:
            await self._attempt(dirty, lambda one: one not in left_out, term)
        except _PlanError:
            await self._attempt(dirty, lambda _: False, term)  # no object is to blame if this fails, too
            view = self._store.snapshot
            await self._isolate(dirty, sorted({*view.services, *view.tasks_by_service, *view.networks} - aside), term)
        for object_id in sorted(aside if isinstance(dirty, All) else aside.intersection(dirty)):
            self._timers.update(Plan(planned=frozenset([object_id])))  # no plan covers one that was deleted
            await self._isolate({object_id}, [object_id], term)

    async def _isolate(self, dirty: Dirty, ids: Sequence[str], term: int) -> None:
        """Plan these services and networks, in halves if that fails, and set aside each that fails alone."""
        try:
            is_committed = await self._attempt(dirty, frozenset(ids).__contains__, term)
        except _PlanError as error:
            if len(ids) == 1:
                await self._set_aside(ids[0], error, term)
            elif ids:
                await self._isolate(dirty, ids[: len(ids) // 2], term)
                await self._isolate(dirty, ids[len(ids) // 2 :], term)
            return
        for object_id in self._aside.keys() & ids if is_committed else ():
            if await self._write_error(object_id, "", term):
                del self._aside[object_id]

    async def _set_aside(self, object_id: str, error: _PlanError, term: int) -> None:
        if self._aside.get(object_id) != str(error):
            _log.error("a service or network cannot be planned", id=object_id, exc_info=error)
        self._aside[object_id] = str(error)
        self._timers.update(Plan(wakes={object_id: timestamp(self._store.clock.read().now_ns + _RETRY_AFTER_NS)}))
        await self._write_error(object_id, str(error), term)

    async def _write_error(self, object_id: str, error: str, term: int) -> bool:
        """Write the error into the service, if the object is one; False if that has to be done again."""
        service = self._store.snapshot.services.get(object_id)
        if service is None or service.planning_error == error:
            return True
        changed, changes = copy_of(service), ChangeSetBuilder()
        changed.planning_error = error
        changes.update(changed)
        if isinstance(await self._store.propose(changes.change_set, term), Committed):
            return True
        self._mark({object_id})
        return False

    async def _attempt(self, dirty: Dirty, covers: Covers, term: int) -> bool:
        """Whether one plan was made and committed; if not, `dirty` stays dirty. _PlanError if that would not help."""
        began = time.monotonic()
        now = self._store.clock.read()
        gone = gone_managers(self._store.raft, self._has_session)
        try:
            decided = plan(self._store.snapshot, now.now, dirty, self._ids, zone_of, now.wall_ahead_ns, covers, gone)
        except Exception as error:
            await asyncio.sleep(time.monotonic() - began)
            raise _PlanError(f"The leader failed to plan it ({type(error).__name__}); {_REPORT}.") from error
        took_s = time.monotonic() - began
        self._durations.add(took_s)
        try:
            is_committed = await self._commit(decided, term)
        finally:
            await asyncio.sleep(took_s)
        if is_committed:
            self._timers.update(decided)
        else:
            self._mark(dirty)
        return is_committed

    async def _commit(self, decided: Plan, term: int) -> bool:
        """Whether the whole plan was committed; the rest was based on stale state."""
        versions: dict[str, int] = {}  # of the services with a budget that the plan has written so far
        for part in split_changes(decided.changes):
            changes = [*repeated_charges(self._store.snapshot, part, versions), *part]
            try:
                outcome = await self._store.propose(change_set(changes), term)
            except OutcomeUnknownError:
                return False
            except BadRequestError as error:
                raise _PlanError("Its tasks are too large for the managers' log; make its spec smaller.") from error
            if not isinstance(outcome, Committed):
                if outcome.stale:
                    return False
                # The reason may name objects that the service's users may not see.
                raise _PlanError(f"The state refused its plan; {_REPORT}.") from RefusedError(outcome.reason)
            versions |= {change.id: outcome.index for change in changes if change.object.service.spec.max_unavailable}
        return True

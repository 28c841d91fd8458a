"""A leader of real parts, which pays for their work with virtual time."""

import asyncio
import contextlib
import random
from collections import defaultdict
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock, patch

from swarm_api.objects_pb2 import Node, Task
from swarm_api.store_pb2 import ChangeSet
from swarm_api.types_pb2 import TASK_STATE_RUNNING
from swarm_manager.core import planner
from swarm_manager.core.cluster.liveness import Liveness, Verdict
from swarm_manager.core.dispatch import network_part
from swarm_manager.core.events.derive import events_of
from swarm_manager.core.state import diff
from swarm_manager.core.state.machine import Outcome, apply
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.dispatcher.notifier import AssignmentNotifier
from swarm_manager.dispatcher.reports import Reports
from swarm_manager.dispatcher.service import DispatcherRpcs
from swarm_manager.dispatcher.sessions import NodeSession, Sessions
from swarm_manager.errors import LEADERSHIP_LOST, NotLeaderError
from swarm_manager.leader import planner_loop
from swarm_manager.leader.node_monitor import NodeMonitor
from swarm_manager.rpc.leadership import StoreLeadership
from swarm_manager.store.change_sets import payload_of, record_events
from swarm_manager.store.cluster_clock import ClusterClock
from swarm_manager.store.event_log import Batch

from tests.scale.machine import Machine
from tests.unit.manager.stores import MemoryStore

EPOCH_NS = 1_800_000_000 * 10**9
QUORUM_S = 0.005


class SimulatedStore(MemoryStore):
    """The real state machine behind a quorum that only takes time. It notes the nodes and tasks that were lost."""

    def __init__(self, machine: Machine, snapshot: Snapshot) -> None:
        super().__init__()
        self.restore(snapshot)
        self._machine = machine
        self.clock = ClusterClock(self._now_ns, self._now_ns)
        self.quorum_s = QUORUM_S
        self.log_bytes = 0
        self.down: set[str] = set()
        self.starting: set[str] = set()
        self.moved_at_s: list[float] = []

    def _now_ns(self) -> int:
        return EPOCH_NS + int(self._machine.time() * 1e9)

    async def read(self) -> Snapshot:
        await asyncio.sleep(self.quorum_s)
        return self.snapshot

    async def propose(self, change_set: ChangeSet, term: int | None = None) -> Outcome:
        change_set.proposed_at.CopyFrom(self.clock.read().now)
        before = await self.read()
        with self._machine.working("committed change", len(change_set.changes)):
            record_events(change_set, events_of(before, change_set))
            payload = payload_of(change_set, before)
            after, outcome = apply(before, before.index + 1, ChangeSet.FromString(payload))
            events = diff.events(before, after, change_set)
        self.restore(after)
        self.log_bytes += len(payload)
        self.ring.publish([Batch(after.index, 0, events, after, len(payload))])
        for event in events:
            if isinstance(event.new, Node) and after.node_is_gone(event.id):
                self.down.add(event.id)
            elif isinstance(event.new, Task) and event.old is None:
                self.moved_at_s.append(self._machine.time())
                self.starting.add(event.id)
            elif isinstance(event.new, Task) and event.new.status.state >= TASK_STATE_RUNNING:
                self.starting.discard(event.id)
        return outcome


class Leader:
    """One term, which begins with nothing but the state."""

    def __init__(self, machine: Machine, store: SimulatedStore, group: asyncio.TaskGroup) -> None:
        store.term += 1
        self._machine = machine
        self._sessions, self._reports = Sessions(machine.time), Reports(store)
        self._sessions.begin(store.term)
        self._queues: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self.rpcs = DispatcherRpcs(store, StoreLeadership(store), self._sessions, self._reports, tunnels=Mock())
        loops = (
            planner_loop.PlannerLoop(store).run,
            AssignmentNotifier(store, self._sessions).run,
            NodeMonitor(store, self._sessions).run,
            self._reports.run,
        )
        self._loops = [group.create_task(run(store.term)) for run in loops]

    async def accept(self, queue: str, cost: str = "call") -> None:
        """Wait where the dispatcher cannot see it: gRPC accepts one call of each method in a turn of the loop."""
        async with self._queues[queue]:
            await asyncio.sleep(0)
            self._machine.charge(cost)

    def kill(self) -> None:
        """End the term."""
        for loop in self._loops:
            loop.cancel()
        self._sessions.end(NotLeaderError(LEADERSHIP_LOST))
        self._reports.abandon(NotLeaderError(LEADERSHIP_LOST))


def seeded_id(rng: random.Random) -> str:
    """An id as long as a real one."""
    return f"{rng.getrandbits(100):025x}"


@contextlib.contextmanager
def metered(machine: Machine, rng: random.Random) -> Iterator[None]:
    """Have the leader's code pay for its work, and take its time and ids from the simulation."""
    real_next, real_judge, real_shared = DispatcherRpcs._next, Liveness.judge, network_part._changes

    def plan(view: View, *arguments: Any) -> planner.Plan:
        with machine.working("planned task") as work:
            decided = planner.plan(view, *arguments)
            work.units = sum(len(view.tasks_of_service(service_id)) for service_id in decided.planned)
        return decided

    def next_message(rpcs: DispatcherRpcs, session: NodeSession, *arguments: Any) -> bytes | None:
        with machine.working("later message" if session.sequence else "first message"):
            return real_next(rpcs, session, *arguments)

    def judge(liveness: Liveness, view: View, *arguments: Any) -> Verdict:
        with machine.working("judged node", len(view.nodes)):
            return real_judge(liveness, view, *arguments)

    def shared(*arguments: Any) -> Iterator[object]:
        with machine.working("shared assignment") as work:
            items = list(real_shared(*arguments))
            work.units = len(items)
            yield from items

    clock = SimpleNamespace(monotonic=machine.time)
    with (
        patch.multiple(planner_loop, plan=plan, time=clock, new_id=lambda: seeded_id(rng)),
        patch.object(DispatcherRpcs, "_next", next_message),
        patch.object(Liveness, "judge", judge),
        patch.object(network_part, "_changes", shared),
    ):
        yield

"""What a simulated cluster goes through, and what each phase costs. The seed and PYTHONHASHSEED replay a run."""

import asyncio
import random
from bisect import bisect
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from ipaddress import IPv4Address

from swarm_api.kinds import CLUSTER, NETWORK, NODE, SERVICE, TASK
from swarm_api.objects_pb2 import Service, TaskStatus
from swarm_api.types_pb2 import TASK_STATE_RUNNING
from swarm_manager.core.allocate.allocator import new_ingress_network
from swarm_manager.core.cluster.heartbeats import down_after_ns
from swarm_manager.core.cluster.mass_silence import WAVE_INTERVAL_S
from swarm_manager.core.planner import ALL, plan
from swarm_manager.core.state.machine import apply
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.status import _merged
from swarm_manager.core.state.times import timestamp
from swarm_manager.core.state.transaction import Transaction
from swarm_manager.store.change_sets import change_set

from tests.scale.leader import EPOCH_NS, QUORUM_S, Leader, SimulatedStore, metered, seeded_id
from tests.scale.machine import COSTS_S, Machine
from tests.scale.node import SimulatedNode
from tests.unit.core.simulated import service_spec
from tests.unit.manager.stores import cluster, node

_DEADLINE_S = 1800.0


@dataclass(frozen=True, slots=True)
class Phase:
    """What a phase took, in virtual time."""

    name: str
    took_s: float
    cpu_s: float  # of the leader in that time, had it run at full speed
    sessions: int  # that were opened
    down: int
    moved: int
    moved_at_once: int  # at most, in half the time between two waves
    wrongly_down: int  # nodes that never were silent
    wrongly_moved: int  # beyond the tasks of the nodes that died


def first_state(nodes: int, services: int, replicas: int, rng: random.Random) -> Snapshot:
    """Ready nodes in the ingress network, with running tasks where the planner put them."""
    txn, ids, now = Transaction(Snapshot()), iter(lambda: seeded_id(rng), ""), timestamp(EPOCH_NS)
    txn.put(CLUSTER.number, cluster())
    txn.put(NETWORK.number, new_ingress_network(next(ids)))
    for number in range(nodes):
        new = node(next(ids))
        new.accepted.hostname = new.description.hostname
        new.accepted.address = new.status.address = str(IPv4Address("10.0.0.1") + number)
        new.accepted.resources.SetInParent()
        txn.put(NODE.number, new)
    for number in range(services):
        service = Service(id=next(ids), spec=service_spec(f"s{number}", replicas=replicas))
        txn.put(SERVICE.number, service)
        changes = plan(txn, now, {service.id} if number else ALL, ids).changes
        for change in changes:
            change.ClearField("expected_version")
            if change.kind == TASK.number:
                change.object.task.CopyFrom(_merged(change.object.task, TaskStatus(state=TASK_STATE_RUNNING), now))
        txn = Transaction(apply(txn.snapshot(number), number + 1, change_set(changes, at=now))[0])
    assert len(txn.tasks) == services * replicas
    return txn.snapshot(services)


class Story:
    """A cluster, and a method for each phase."""

    def __init__(self, machine: Machine, state: Snapshot, rng: random.Random, group: asyncio.TaskGroup) -> None:
        self._machine, self._rng, self._group = machine, rng, group
        self._store = SimulatedStore(machine, state)
        self._leader = Leader(machine, self._store, group)
        self._limit_s, self._tasks = down_after_ns(state) / 1e9, len(state.tasks)
        self._nodes = {node_id: SimulatedNode(machine, state.nodes[node_id], rng) for node_id in sorted(state.nodes)}
        self._living: dict[str, asyncio.Task[None]] = {}
        self._silenced: set[str] = set()
        self._lost_tasks = 0

    async def cold_start(self) -> None:
        """All nodes connect, and are sent everything."""
        await self._connect(self._nodes)

    async def rest(self) -> None:
        """Only heartbeats."""
        await asyncio.sleep(10)

    async def failover(self) -> None:
        """The leader's process is killed."""
        self._leader.kill()
        self._leader = Leader(self._machine, self._store, self._group)
        await self._connect(())

    async def overload(self) -> None:
        """Heartbeats alone need twice the leader's core, and commits take 2 s. It freezes, and then it is killed."""
        rate = 3 * len(self._nodes) / self._limit_s
        self._machine.slowdown, self._store.quorum_s = 2 / (rate * COSTS_S["exchange"]), 2.0
        await asyncio.sleep(60)
        self._machine.freeze(90)
        await asyncio.sleep(60)
        returned = self._group.create_task(self.failover())
        await asyncio.sleep(120)
        self._machine.slowdown, self._store.quorum_s = 1.0, QUORUM_S
        await returned

    async def one_dead(self) -> None:
        """One node dies."""
        self._expect_loss_of(self._silence(1))
        await self._replaced()

    async def mass_silence(self) -> None:
        """A fifth of the nodes is cut off. Once they are down, three quarters of them return."""
        silent = self._silence(len(self._nodes) // 5)
        self._expect_loss_of(silent[: len(silent) // 4])
        await self._until(lambda: self._store.down >= set(silent))
        await self._connect(silent[len(silent) // 4 :])
        await self._replaced()

    async def measure(self, phase: Callable[[], Awaitable[None]]) -> Phase:
        """Run a phase, and watch until a node that it left unheard would be down."""
        machine, store = self._machine, self._store
        store.down, store.moved_at_s, self._lost_tasks = set(), [], 0
        began_s, before = machine.time(), machine.units.copy()
        await phase()
        took_s, units = machine.time() - began_s, machine.units - before
        await asyncio.sleep(self._limit_s + 1)
        times = store.moved_at_s
        bursts = (bisect(times, at_s + WAVE_INTERVAL_S / 2) - number for number, at_s in enumerate(times))
        return Phase(
            name=phase.__name__.replace("_", " "),
            took_s=took_s,
            cpu_s=sum(COSTS_S[kind] * count for kind, count in units.items()),
            sessions=units["first message"],
            down=len(store.down),
            moved=len(times),
            moved_at_once=max(bursts, default=0),
            wrongly_down=len(store.down - self._silenced),
            wrongly_moved=len(times) - self._lost_tasks,
        )

    def end(self) -> None:
        """Stop everything."""
        self._silence(len(self._living))
        self._leader.kill()

    async def _connect(self, node_ids: Iterable[str]) -> None:
        """Start these nodes, and return when all living ones have a session."""
        for node_id in node_ids:
            self._living[node_id] = self._group.create_task(self._nodes[node_id].run(lambda: self._leader))
        await self._until(lambda: all(self._nodes[node_id].served_by is self._leader for node_id in self._living))

    def _silence(self, count: int) -> list[str]:
        chosen = self._rng.sample(list(self._living), count)
        for node_id in chosen:
            self._living.pop(node_id).cancel()
        self._silenced.update(chosen)
        return chosen

    def _expect_loss_of(self, dead: list[str]) -> None:
        tasks = (task for node_id in dead for task in self._store.snapshot.tasks_on_node(node_id).values())
        self._lost_tasks = sum(task.desired_state == TASK_STATE_RUNNING for task in tasks)

    async def _replaced(self) -> None:
        """Return when all tasks run on living nodes."""
        await self._until(lambda: len(self._store.moved_at_s) >= self._lost_tasks and not self._store.starting)
        assert self._running() == self._tasks

    def _running(self) -> int:
        tasks = (task for task in self._store.snapshot.tasks.values() if task.node_id in self._living)
        return sum(task.status.state == task.desired_state == TASK_STATE_RUNNING for task in tasks)

    async def _until(self, is_reached: Callable[[], bool]) -> None:
        async with asyncio.timeout(_DEADLINE_S):
            while not is_reached():  # noqa: ASYNC110 - the time is virtual
                await asyncio.sleep(self._limit_s / 30)


def simulate(nodes: int, services: int, replicas: int, seed: int, on_phase: Callable[[Phase], None]) -> Machine:
    """Run all phases, and return the machine with its accounts."""
    rng, machine = random.Random(seed), Machine()
    state = first_state(nodes, services, replicas, rng)

    async def run() -> None:
        async with asyncio.TaskGroup() as group:
            story = Story(machine, state, rng, group)
            for phase in (
                story.cold_start,
                story.rest,
                story.failover,
                story.one_dead,
                story.overload,
                story.mass_silence,
            ):
                on_phase(await story.measure(phase))
            story.end()

    with metered(machine, rng), asyncio.Runner(loop_factory=lambda: machine) as runner:
        runner.run(run())
    return machine

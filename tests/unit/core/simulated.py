"""A cluster without a clock, a network or an engine: the pure core, and simulated workers.

Each commit goes through the state machine, and the invariants are checked after it.  Nothing happens on its own: `run`
lets workers and the leader act until nothing changes, and moves the clock when they only wait for time.
"""

import itertools
from collections.abc import Callable, Iterator

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.dispatcher_pb2 import Assignment, SessionMessage, TaskReport
from swarm_api.kinds import KINDS, Stored, wrap
from swarm_api.objects_pb2 import (
    Cluster,
    Network,
    Node,
    NodeDescription,
    ObjectKind,
    Service,
    Task,
    TaskStatus,
)
from swarm_api.releases import RELEASE
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.store_pb2 import Change, ChangeSet
from swarm_api.types_pb2 import NodeAvailability, Share, TaskState
from swarm_manager.core import planner
from swarm_manager.core.cluster import absence
from swarm_manager.core.dispatch import NOTHING, Assignments, Differences, NodeAssignments, affected_nodes
from swarm_manager.core.events.derive import events_of
from swarm_manager.core.invariants import backward_steps, early_starts, index_drift, unsettled, violations
from swarm_manager.core.orchestrate.dirty import dirty_ids
from swarm_manager.core.orchestrate.specs.canary import start_or_continue
from swarm_manager.core.schedule.pipeline import waits_for_node
from swarm_manager.core.state import diff
from swarm_manager.core.state.codec import schema_of
from swarm_manager.core.state.machine import Committed, Conflict, Outcome, apply
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.status import merge_reports, node_seen
from swarm_manager.core.state.times import SECOND_NS, ns, timestamp
from swarm_manager.core.state.transaction import Transaction
from swarm_manager.store.change_sets import change_set, record_events, split_changes
from swarm_manager.time_zones import zone_of

START_NS = 1_700_000_000 * SECOND_NS

#: The states that a starting task reports, one after the other.
_STARTUP_STATES = (
    TaskState.TASK_STATE_ACCEPTED,
    TaskState.TASK_STATE_PREPARING,
    TaskState.TASK_STATE_READY,
    TaskState.TASK_STATE_STARTING,
    TaskState.TASK_STATE_RUNNING,
)


class FakeWorker:
    """Receives assignments as a stream of differences, and moves its tasks one state per step."""

    def __init__(self, node_id: str) -> None:
        self.node_id = node_id
        self.assignments: dict[str, Assignment] = {}
        self.sent: NodeAssignments = NOTHING
        self.states: dict[str, TaskState.ValueType] = {}
        self.broken_images: dict[str, TaskState.ValueType] = {}  # image -> the state its tasks end in
        self.stuck: set[str] = set()  # images whose tasks do not get past STARTING
        self.fetching: set[str] = set()  # images whose tasks do not get past PREPARING
        self.harmless: set[str] = set()  # images whose tasks leave their data unchanged
        self.hangs = False  # a call to its engine does not return: it receives assignments, but does nothing
        self.reports: list[TaskReport] = []  # all of them, in order

    def take(self, wanted: NodeAssignments, differences: Differences) -> None:
        news = SessionMessage.FromString(differences.between(self.sent, wanted))
        self.sent = wanted
        for key in news.removed:
            del self.assignments[key]
        for item in news.set:
            self.assignments[item.key] = item
        assert self.assignments == dict(wanted)
        self._check_secrets()

    def _check_secrets(self) -> None:
        """A node has only the secrets of its tasks."""
        named = {f"secret/{ref.secret_id}" for task in self.tasks() for ref in task.spec.container.secrets}
        assert {key for key in self.assignments if key.startswith("secret/")} <= named

    def tasks(self) -> list[Task]:
        return [item.task for _, item in sorted(self.assignments.items()) if item.HasField("task")]

    def step(self) -> list[TaskReport]:
        """Moves every task one state, and returns the reports."""
        if self.hangs:
            return []
        reports = []
        for task in self.tasks():
            before = self.states.get(task.id, TaskState.TASK_STATE_ASSIGNED)
            after = self._next(task, before)
            if after != before:
                self.states[task.id] = after
                reports.append(report(task.id, after, "exit code 1" if after == TaskState.TASK_STATE_FAILED else ""))
                self._compare(reports[-1])
        self.reports += reports
        return reports

    def _next(self, task: Task, state: TaskState.ValueType) -> TaskState.ValueType:
        if state >= TaskState.TASK_STATE_COMPLETE:
            return state
        if task.desired_state >= TaskState.TASK_STATE_SHUTDOWN:
            return TaskState.TASK_STATE_SHUTDOWN
        if state >= TaskState.TASK_STATE_READY and task.desired_state < TaskState.TASK_STATE_RUNNING:
            return state
        image = task.spec.container.image
        if state == TaskState.TASK_STATE_STARTING and image in self.stuck:
            return state
        if state == TaskState.TASK_STATE_PREPARING and image in self.fetching:
            return state
        how = self.broken_images.get(image)
        if how is not None and state == (
            TaskState.TASK_STATE_PREPARING if how == TaskState.TASK_STATE_REJECTED else TaskState.TASK_STATE_STARTING
        ):
            return how
        if state == TaskState.TASK_STATE_RUNNING:
            return state
        return next(s for s in _STARTUP_STATES if s > state)

    def repeat(self) -> list[TaskReport]:
        """What it reports when a session begins."""
        return [report(task_id, state) for task_id, state in self.states.items()]

    def end(self, task_id: str, state: TaskState.ValueType) -> TaskReport:
        """The container of a task ends."""
        self.states[task_id] = state
        return self._compare(report(task_id, state, "exit code 1" if state == TaskState.TASK_STATE_FAILED else ""))

    def _compare(self, news: TaskReport) -> TaskReport:
        """Adds the answer to the end of a task whose program has run, if the manager has asked for one."""
        task = self.assignments.get(f"task/{news.task_id}", Assignment()).task
        has_exited = news.status.state in (TaskState.TASK_STATE_COMPLETE, TaskState.TASK_STATE_FAILED)
        if has_exited and task.compared_for:
            news.status.container.pid = 1
        if has_exited and task.compared_for and task.spec.container.image in self.harmless:
            news.status.container.unchanged_mounts.extend(mount.target for mount in task.spec.container.mounts)
        return news


class WorkerWithContainers(FakeWorker):
    """Also reports containers: a task gets the one that it names, or else a new one."""

    def __init__(self, node_id: str) -> None:
        super().__init__(node_id)
        self.containers: dict[str, str] = {}  # by task

    def step(self) -> list[TaskReport]:
        reports = super().step()
        for news in reports:
            if news.status.state == TaskState.TASK_STATE_READY:
                named = self.assignments[f"task/{news.task_id}"].task.takes_over
                kept = (self.containers.get(task.id) for task in self.tasks())
                assert not named or named in kept, "no task keeps the container on its node"
                self.containers[news.task_id] = named or f"c-{news.task_id}"
            if news.status.state == TaskState.TASK_STATE_STARTING:
                self._check_only_user(news.task_id)
        return [self.with_container(news) for news in reports]

    def _check_only_user(self, task_id: str) -> None:
        users = {key for key, container in self.containers.items() if container == self.containers[task_id]}
        started = (TaskState.TASK_STATE_STARTING, TaskState.TASK_STATE_RUNNING)
        assert {key for key in users if self.states[key] in started} == {task_id}

    def repeat(self) -> list[TaskReport]:
        return [self.with_container(news) for news in super().repeat()]

    def with_container(self, news: TaskReport) -> TaskReport:
        if news.task_id in self.containers:
            news.status.container.container_id = self.containers[news.task_id]
        return news

    def end(self, task_id: str, state: TaskState.ValueType) -> TaskReport:
        return self.with_container(super().end(task_id, state))


def report(task_id: str, state: TaskState.ValueType, err: str = "") -> TaskReport:
    return TaskReport(task_id=task_id, status=TaskStatus(state=state, err=err))


class SimulatedCluster:
    """One state machine for all managers, fake workers, and time as a number."""

    def __init__(self, *node_ids: str, new_leaders: bool = False, worker: type[FakeWorker] = FakeWorker) -> None:
        """`new_leaders`: the leader changes before every plan, so each plan covers everything (ALL)."""
        self.snapshot = Snapshot()
        self.now_ns = START_NS
        self.wall_ahead_ns = 0
        self.workers: dict[str, FakeWorker] = {}
        self._new_worker = worker
        self.cut_off: set[str] = set()
        self.commits = 0
        self.log: list[tuple[int, ChangeSet]] = []
        self._view: Assignments | None = None
        self._checked: Snapshot | None = None
        self._done_at: tuple[int, int, int] | None = None
        self._ids: Iterator[str] = (f"t{number:04d}" for number in itertools.count(1))
        self._timers = planner.Timers()
        self._dirty: set[str] = set()
        self._new_leaders = new_leaders
        self._is_new_leader = True
        self.put(Cluster(id="cluster", version=str(RELEASE), spec={"allows_plain_overlays": True}))
        for node_id in node_ids:
            self.add_node(node_id)

    # Commits

    @property
    def now(self) -> Timestamp:
        return timestamp(self.now_ns)

    def propose(self, changes: list[Change], request_id: str = "") -> Outcome:
        """Commits the changes; the invariants are checked."""
        entry = change_set(changes, request_id, self.now)
        entry.schema_version = schema_of(self.snapshot.cluster)
        entry.wall_ahead_ns = self.wall_ahead_ns
        return self.submit(entry)

    def submit(self, entry: ChangeSet) -> Outcome:
        """Commits an entry; the invariants are checked."""
        old = self.snapshot
        assert ns(entry.proposed_at) >= old.clock_ns, "the cluster clock goes back"
        record_events(entry, events_of(old, entry))
        self.snapshot, outcome = apply(old, old.index + 1, entry)
        self.log.append((self.snapshot.index, entry))
        self.commits += 1
        events = diff.events(old, self.snapshot, entry)
        self._dirty |= dirty_ids(events, self.snapshot)
        assert not (broken := violations(self.snapshot)), broken
        assert backward_steps(old, self.snapshot) == []
        assert early_starts(old, self.snapshot) == []
        self._send_assignments(old, events)
        return outcome

    def commit(self, changes: list[Change]) -> None:
        outcome = self.propose(changes)
        assert isinstance(outcome, Committed), outcome

    def put(self, *objects: Stored) -> None:
        self.commit([self.change(obj) for obj in objects])

    def change(self, obj: Stored) -> Change:
        kind = next(kind for kind in KINDS.values() if kind.message is type(obj))
        old = self.snapshot.get(kind.number, obj.id)
        version = 0 if old is None else old.meta.version.index
        return Change(kind=kind.number, id=obj.id, object=wrap(kind, obj), expected_version=version)

    def _send_assignments(self, old: Snapshot, events: list[diff.Event]) -> None:
        view = self._view = Assignments(self.snapshot, self._view)
        for node_id in affected_nodes(old, self.snapshot, events):
            if node_id in self.workers and node_id not in self.cut_off:
                worker = self.workers[node_id]
                worker.take(view.for_node(node_id, worker.sent), view.differences)

    def check_workers(self) -> None:
        """Every connected worker was sent exactly the assignments of its node: `affected_nodes` missed none."""
        view = Assignments(self.snapshot)
        for node_id, worker in self.workers.items():
            if node_id not in self.cut_off:
                assert worker.assignments == dict(view.for_node(node_id)), node_id

    def restart_from(self, snapshot: Snapshot) -> None:
        """A new leader, and a new log, with this state."""
        self.snapshot, self.log = snapshot, []
        self._view, self._dirty, self._is_new_leader = None, set(), True

    # Nodes

    def add_node(self, node_id: str, **labels: str) -> None:
        node = Node(id=node_id)
        node.spec.annotations.labels.update(labels)
        self.put(node)
        self.workers[node_id] = self._new_worker(node_id)
        self.connect(node_id)

    def connect(self, node_id: str) -> None:
        """The node opens a session, and its worker receives all assignments."""
        self.cut_off.discard(node_id)
        description = NodeDescription(hostname=node_id)
        description.resources.nano_cpus = 4_000_000_000
        description.resources.memory_bytes = 8 * 2**30
        description.platform.os = "linux"
        description.platform.architecture = "amd64"
        number = 1 + sorted(self.workers).index(node_id)
        self.commit(node_seen(self.snapshot, node_id, description, f"192.168.0.{number}", self.now))
        worker = self.workers[node_id]
        worker.take(Assignments(self.snapshot).for_node(node_id), Differences())
        self._report(node_id, worker.repeat())

    def lose(self, node_id: str) -> None:
        """The node misses its heartbeats; its containers may still run."""
        self.cut_off.add(node_id)
        if not self.snapshot.node_is_gone(node_id):
            self.commit(absence.silent(self.snapshot, self.snapshot.nodes[node_id], self.now))

    def remove_node(self, node_id: str) -> None:
        self.cut_off.add(node_id)
        self.commit([Change(kind=ObjectKind.OBJECT_KIND_NODE, id=node_id, delete=True)])

    def set_availability(self, node_id: str, availability: NodeAvailability.ValueType) -> None:
        node = copy_of(self.snapshot.nodes[node_id])
        node.spec.availability = availability
        self.put(node)

    # Services

    def create(self, spec: ServiceSpec) -> str:
        service = Service(id=f"s-{spec.annotations.name}", spec=spec)
        self.put(service)
        return service.id

    def update(self, name: str, **fields: object) -> None:
        """Changes the spec: `image`, `replicas`, or any message field of the spec by name."""
        spec = copy_of(self.service(name).spec)
        for field, value in fields.items():
            if field == "image":
                spec.task.container.image = str(value)
            elif field == "replicas":
                spec.replicated.replicas = int(str(value))
            else:
                getattr(spec, field).CopyFrom(value)
        self.set_spec(name, spec)

    def set_spec(self, name: str, spec: ServiceSpec, canary: Share | None = None) -> None:
        """Changes the spec as a request of a user does; `canary`: the share of tasks that gets it."""
        before = self.service(name)
        changed = copy_of(before)
        changed.spec.CopyFrom(spec)
        if spec != before.spec or canary is not None:
            start_or_continue(before, changed, canary, self.now)
        self.put(changed)

    def remove(self, name: str) -> None:
        service = copy_of(self.service(name))
        service.pending_delete = True
        self.put(service)

    def add_network(self, name: str, subnet: str = "") -> str:
        network = Network(id=f"net-{name}")
        network.spec.annotations.name = name
        if subnet:
            network.spec.ipam.add(subnet=subnet)
        self.put(network)
        return network.id

    # State

    def service(self, name: str) -> Service:
        found = self.snapshot.id_of_name(ObjectKind.OBJECT_KIND_SERVICE, name)
        assert found is not None, f"no service {name}"
        return self.snapshot.services[found]

    def tasks(self, name: str) -> list[Task]:
        tasks = self.snapshot.tasks_of_service(f"s-{name}").values()
        return sorted(tasks, key=lambda t: (t.slot, ns(t.meta.created_at), t.id))

    def wanted(self, name: str) -> list[Task]:
        return [task for task in self.tasks(name) if task.desired_state <= TaskState.TASK_STATE_RUNNING]

    def running(self, name: str) -> list[Task]:
        """The wanted tasks that run on nodes that are up."""
        return [
            task
            for task in self.wanted(name)
            if task.status.state == TaskState.TASK_STATE_RUNNING and not self.snapshot.node_is_gone(task.node_id)
        ]

    def nodes_of(self, name: str) -> list[str]:
        return sorted(task.node_id for task in self.running(name))

    # Steps

    def end_task(self, task: Task, state: TaskState.ValueType = TaskState.TASK_STATE_FAILED, code: int = 0) -> None:
        news = self.workers[task.node_id].end(task.id, state)
        if code:
            news.status.container.exit_code = code
        self._report(task.node_id, [news])

    def reboot(self, node_id: str) -> None:
        """The node's containers end with it, and it opens another session."""
        worker = self.workers[node_id]
        running = [key for key, state in worker.states.items() if state == TaskState.TASK_STATE_RUNNING]
        reports = [worker.end(task_id, TaskState.TASK_STATE_FAILED) for task_id in running]
        for news in reports:
            news.status.interrupted = True
        self._report(node_id, reports)
        self.connect(node_id)

    def set_ready(self, task: Task, *, is_ready: bool) -> None:
        """The task passes or fails its readiness check."""
        news = report(task.id, task.status.state, "" if is_ready else "not ready: it lags")
        news.status.unready = not is_ready
        self._report(task.node_id, [news])

    def _report(self, node_id: str, reports: list[TaskReport]) -> bool:
        changes = merge_reports(self.snapshot, node_id, reports, self.now)
        if changes:
            self.commit(changes)
        return bool(changes)

    def plan(self) -> bool:
        """Plans once and commits the plan. Returns whether it changed anything."""
        if fresh := self._new_leaders or self._is_new_leader:
            self._timers = planner.Timers()
        dirty = planner.ALL if fresh else self._dirty | self._timers.due(self.now)
        self._dirty, self._is_new_leader = set(), False
        made = planner.plan(self.snapshot, self.now, dirty, self._ids, zone_of, self.wall_ahead_ns)
        self._timers.update(made)
        if made.changes:
            self.commit(made.changes)
        return bool(made.changes)

    def plan_and_die(self, changes: int) -> None:
        """The leader commits the first changes of its plan one by one and dies; the next one only knows the state."""
        made = planner.plan(self.snapshot, self.now, planner.ALL, self._ids, zone_of, self.wall_ahead_ns)
        for batch in itertools.islice(split_changes(made.changes, max_size_bytes=1), changes):
            self.commit(batch)
        self._is_new_leader = True

    def repeat_reports(self, node_id: str, order: Callable[[list[TaskReport]], None]) -> None:
        """All reports of a node arrive again, in another order."""
        reports = list(self.workers[node_id].reports)
        order(reports)
        self._report(node_id, reports)

    def step_workers(self) -> bool:
        moved = False
        for node_id, worker in sorted(self.workers.items()):
            if node_id not in self.cut_off:
                moved |= self._report(node_id, worker.step())
        return moved

    def plan_until_done(self) -> None:
        """Plans until there are no changes. A new leader would have none either."""
        if self._done_at == self._moment() and not self._is_new_leader:
            return
        for _ in range(100):
            if not self.plan():
                break
        else:
            raise AssertionError("the planner does not stop making changes")
        fresh = planner.plan(self.snapshot, self.now, planner.ALL, iter(()), zone_of, self.wall_ahead_ns)
        assert fresh.changes == [], fresh.changes
        self._done_at = self._moment()
        if self.snapshot is not self._checked:
            assert unsettled(self.snapshot) == []
            assert index_drift(self.snapshot) == []
            self._check_waiting_tasks()
            self.check_workers()
            self._checked = self.snapshot

    def _check_waiting_tasks(self) -> None:
        """No task waits for a placement that its service no longer has: a copy of the current one changes nothing."""
        corrected = Transaction(self.snapshot)
        outdated = [
            (copy_of(task), service.spec.task.placement)
            for service in self.snapshot.services.values()
            for task in self.snapshot.tasks_of_service(service.id).values()
            if waits_for_node(task) and task.spec.placement != service.spec.task.placement
        ]
        for task, placement in outdated:
            task.spec.placement.CopyFrom(placement)
            corrected.put(ObjectKind.OBJECT_KIND_TASK, task)
        if outdated:
            made = planner.plan(
                corrected.snapshot(self.snapshot.index), self.now, planner.ALL, iter(()), zone_of, self.wall_ahead_ns
            )
            assert made.changes == [], "a task waits because of an old placement"

    def _moment(self) -> tuple[int, int, int]:
        """All that a plan depends on."""
        return self.snapshot.index, self.now_ns, self.wall_ahead_ns

    def run(self, seconds: float = 0.0) -> None:
        """Runs until nothing changes, then moves the clock to each timer within `seconds`."""
        until_ns = self.now_ns + int(seconds * SECOND_NS)
        while True:
            self._run_until_quiet()
            following = self._timers.next_at()
            if following is None or ns(following) > until_ns:
                break
            self.now_ns = max(self.now_ns, ns(following))
        self.now_ns = until_ns if seconds else self.now_ns
        self._run_until_quiet()

    def _run_until_quiet(self) -> None:
        for _ in range(1000):
            self.plan_until_done()
            if not self.step_workers():
                return
        raise AssertionError("the cluster does not stop changing")


def service_spec(name: str, *, image: str = "app:1", replicas: int = 1, networks: tuple[str, ...] = ()) -> ServiceSpec:
    spec = ServiceSpec()
    spec.annotations.name = name
    spec.task.container.image = image
    spec.replicated.replicas = replicas
    for network in networks:
        spec.task.networks.add(target=network)
    return spec


__all__ = ["Conflict", "FakeWorker", "SimulatedCluster", "report", "service_spec"]


def events_between(old: Snapshot, new: Snapshot) -> list[diff.Event]:
    """All differences between any two snapshots, by kind. The cost is in the size of the state."""
    return [
        event
        for kind in KINDS
        for object_id in {obj.id for view in (old, new) for obj in view.all_of(kind)}
        if (event := diff.event_of(kind, object_id, old, new)) is not None
    ]

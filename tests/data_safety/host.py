"""A machine: the worker's real core on a model of its engine and disk."""

from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha256

from swarm_api.ids import new_id
from swarm_api.naming import stable_task_name
from swarm_api.objects_pb2 import NodeDescription, Task
from swarm_api.spec.task_template import container_fields
from swarm_api.spec.templates import expand_container, values_of
from swarm_api.types_pb2 import TASK_STATE_REMOVE, FoundData
from swarm_manager.core.state.objects import copy_of
from swarm_worker.core import effects, events
from swarm_worker.core.events import Container, Phase, Step
from swarm_worker.core.machine import Machine
from swarm_worker.core.reports import PendingReports

IMAGE_WITH_VOLUME = "database:"  # declares a VOLUME at the path at which all services mount theirs

#: Something that may happen next.
Move = Callable[[], object]


@dataclass(eq=False)
class Files:
    """A volume on a disk. Each container that starts on it adds a row."""

    rows: set[str] = field(default_factory=set)
    mark: str = ""  # the id that the worker keeps next to the files


@dataclass(eq=False)
class Process:
    """A container, and the task that has it."""

    task: Task
    container: Container
    is_stopping: bool = False

    @property
    def runs(self) -> bool:
        return self.container.phase is Phase.RUNNING

    @property
    def has_readiness_check(self) -> bool:
        return self.task.spec.container.healthcheck.readiness


class Host:
    """Does nothing by itself: it offers moves, and the world chooses their order."""

    def __init__(self, name: str, on_start: Callable[["Host", Process], None]) -> None:
        self.name = name
        self.node_id = ""  # empty while it is in no cluster
        self.disk: dict[str, Files] = {}
        self.processes: dict[str, Process] = {}
        self.inbox: deque[dict[str, Task]] = deque()  # assignments on their way
        self.files: frozenset[str] = frozenset()  # the keys of what it was sent, such as secrets
        self.is_cut = False
        self.answers_searches = True  # for the data of lost nodes
        self.silence_s = 0
        self._on_start = on_start
        self._generation = 0
        self.start_daemon({})

    def start_daemon(self, saved: dict[str, Task]) -> None:
        self.core, self.reports = Machine(), PendingReports()
        self._baselines: dict[str, dict[str, tuple[Files, frozenset[str]]]] = {}  # by task and target
        self._calls: list[effects.Effect] = []
        self._answers: list[events.Event] = []
        self.assign(saved, confirmed=False)
        self._post(self._listing())
        self.measure_silence(self.silence_s)

    def _listing(self) -> events.EngineUp:
        own = tuple(p.container for p in self.processes.values() if p.task.node_id == self.node_id)
        strays = tuple(p.container for p in self.running() if p.task.node_id != self.node_id)
        return events.EngineUp(own, strays)

    def measure_silence(self, silence_s: int) -> None:
        self.silence_s = silence_s
        self._post(events.SilenceMeasured(silence_s))

    def restart_daemon(self) -> None:
        saved = {key: copy_of(record.task) for key, record in self.core.records.items() if record.assigned}
        for task in saved.values():
            task.status.CopyFrom(self.core.records[task.id].status())
        self.start_daemon(saved)

    def lose_power(self) -> None:
        for process in self.running():
            process.container = replace(process.container, phase=Phase.EXITED, exit_code=255, interrupted=True)
        self.restart_daemon()

    def remove_tasks(self) -> None:
        """Stop and remove all tasks, as a node does that leaves."""
        removed = {key: copy_of(record.task) for key, record in self.core.records.items()}
        for task in removed.values():
            task.desired_state = TASK_STATE_REMOVE
        self.assign(removed)
        while move := next(self.moves(), None) or next(self.exits(), None):
            move()

    def assign(self, tasks: dict[str, Task], *, confirmed: bool = True) -> None:
        self._generation += 1
        self._post(events.TasksAssigned(tasks, self._generation, confirmed, self.files, repeat=confirmed))
        self._post(events.NetworksApplied(self._generation, self.ready_networks()))

    def ready_networks(self) -> frozenset[str]:
        return frozenset()

    def running(self) -> list[Process]:
        return [process for process in self.processes.values() if process.runs]

    def identify(self, name: str, prefix: str = "") -> FoundData:
        if (files := self.disk.get(name)) is None:
            return FoundData(name=name)
        files.mark = files.mark or prefix + new_id()
        return FoundData(name=name, id=files.mark, is_empty=not files.rows)

    def erase(self, name: str) -> str:
        """Delete a volume with its stopped containers. Return the id of a running one that prevents it."""
        users = [process for process in self.processes.values() if name in process.container.writes]
        if holder := next((process for process in users if process.runs), None):
            return holder.container.id
        self.remove_by_hand([process.container.id for process in users])
        self.disk.pop(name, None)
        return ""

    def remove_by_hand(self, container_ids: list[str]) -> None:
        for container_id in container_ids:
            self._answers.append(events.ContainerGone(self.processes.pop(container_id).task.id, container_id))

    def fall_ill(self) -> None:
        for process in self.running():
            process.container = replace(process.container, health=events.Health.UNHEALTHY)
            self._answers.append(events.HealthChanged(process.task.id, process.container.id, events.Health.UNHEALTHY))

    def get_ready(self) -> None:
        for process in self.running():
            if process.has_readiness_check:
                process.container = replace(process.container, health=events.Health.HEALTHY)
                self._answers.append(events.HealthChanged(process.task.id, process.container.id, events.Health.HEALTHY))

    def moves(self) -> Iterator[Move]:
        """The engine works on its calls in any order, and the worker learns the results later."""
        yield from (partial(self._carry_out, number) for number in range(len(self._calls)))
        if self._answers:
            yield lambda: self._post(self._answers.pop(0))

    def finish_starts(self) -> None:
        for call in list(self._calls):
            if isinstance(call, effects.Start):
                self._carry_out(self._calls.index(call))

    def exits(self) -> Iterator[Move]:
        return (partial(self._exit, process) for process in self.running() if process.is_stopping)

    def _exit(self, process: Process) -> None:
        process.container = replace(process.container, phase=Phase.EXITED, was_stopped=True)
        self._answers.append(events.ContainerExited(process.task.id, process.container.id, 0, was_stopped=True))

    def _post(self, event: events.Event) -> None:
        for effect in self.core.handle(event):
            match effect:
                case effects.Report(task_id, status):
                    self.reports.add(task_id, status)
                case effects.Forget(task_id):
                    self.reports.forget(task_id)
                case effects.KillProcesses(_, container_id):
                    if (process := self.processes.get(container_id)) and process.runs:
                        self._exit(process)
                case effects.AwaitNodes(task_id):
                    self._answers.append(events.NodesKnow(task_id))
                case effects.StartTimer(task_id, number=number, after_other_nodes=True):
                    self._answers.append(events.TimerFired(task_id, number))
                case effects.StartTimer():
                    pass  # every process ends within its grace period
                case _:
                    self._calls.append(effect)

    def _carry_out(self, number: int) -> None:
        self._answers.append(self._answer(self._calls.pop(number)))

    def _answer(self, call: effects.Effect) -> events.Event:
        match call:
            case effects.Prepare(task):
                return events.StepDone(task.id, Step.PREPARE, self._take_over(task) or self._create(task))
            case effects.Start(task_id, container_id):
                if (process := self.processes.get(container_id)) is None:
                    return events.StepRefused(task_id, Step.START, "no such container")
                if call.compared is not None:
                    self._take_baselines(call.compared)
                self._on_start(self, process)
                process.container = replace(process.container, phase=Phase.RUNNING, pid=1)
                if process.has_readiness_check:
                    process.container = replace(process.container, health=events.Health.HEALTHY)
                for name in process.container.writes - volumes_of(process.task):
                    written = events.AnonymousVolume(name, "/data", has_data=True)
                    process.container = replace(process.container, anonymous_volumes=(written,))
                return events.StepDone(task_id, Step.START, process.container)
            case effects.Inspect(task_id, container_id):
                if container_id not in self.processes:
                    return events.StepRefused(task_id, Step.INSPECT, "no such container")
                return events.StepDone(task_id, Step.INSPECT, self.processes[container_id].container)
            case effects.Resync():
                return self._listing()
            case effects.Compare(task_id):
                before = self._baselines.pop(task_id, {}).items()
                return events.DataCompared(task_id, tuple(path for path, (files, rows) in before if files.rows == rows))
            case effects.PutFiles(task):
                return events.FilesPut(task.id)
            case effects.Signal(task_id, container_id):
                if container_id in self.processes:
                    self.processes[container_id].is_stopping = True
                return events.StepDone(task_id, Step.SIGNAL)
            case effects.Remove(task_id, container_id):
                self.processes.pop(container_id, None)
                return events.StepDone(task_id, Step.REMOVE)
            case effects.Identify(task_id, expected):
                found = (self.identify(data.name, data.id if data.is_new else "") for data in expected)
                return events.DataFound(task_id, tuple(found))
        raise NotImplementedError(f"the model engine does not know {call}")

    def _take_baselines(self, task: Task) -> None:
        mounts = expand_container(task.spec.container, values_of(task, task.node_id, NodeDescription())).mounts
        found = {mount.target: self.disk[mount.source] for mount in mounts if mount.source in self.disk}
        self._baselines[task.id] = {target: (files, frozenset(files.rows)) for target, files in found.items()}

    def _take_over(self, task: Task) -> Container | None:
        if (old := self.processes.get(task.takes_over)) is None:
            return None
        assert not old.runs, "a container is taken over while it runs"
        assert old.container.task_name == stable_task_name(task), "a container goes to another slot"
        assert container_fields(old.task.spec) == container_fields(task.spec), "a container goes to another release"
        had = old.container
        container = Container(had.id, task.id, Phase.CREATED, task_name=had.task_name, writes=had.writes)
        earlier = (*had.earlier_task_ids, had.task_id)
        container = replace(container, image_id=had.image_id, first_task_id=earlier[0], earlier_task_ids=earlier)
        self.processes[container.id] = Process(task, container)
        return container

    def _create(self, task: Task) -> Container:
        volumes = volumes_of(task)
        if not volumes and task.spec.container.image.startswith(IMAGE_WITH_VOLUME):
            volumes = frozenset([sha256(new_id().encode()).hexdigest()])
        for name in volumes:
            self.disk.setdefault(name, Files())  # without a word, as Docker does
        container = Container(new_id(), task.id, Phase.CREATED, task_name=stable_task_name(task), writes=volumes)
        self.processes[container.id] = Process(task, container)
        return container


def volumes_of(task: Task) -> frozenset[str]:
    spec = expand_container(task.spec.container, values_of(task, task.node_id, NodeDescription()))
    return frozenset(mount.source for mount in spec.mounts)

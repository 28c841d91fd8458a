"""One task on this node: what is known about it, and what the manager has to learn.

A record holds facts only. What to do about them is decided in `plan.py`, from the facts alone.
"""

from dataclasses import dataclass, field
from enum import Enum, auto

from swarm_api.defaults import STOP_GRACE_PERIOD_S
from swarm_api.objects_pb2 import FolderOrders, ImagePort, RunStatus, Sockets, Task, TaskStatus
from swarm_api.spec.values import without_quoted_programs
from swarm_api.states import TERMINAL, WANTED, is_standalone
from swarm_api.types_pb2 import FoundData, PortConfig, TaskState

from swarm_worker.core.effects import Effect, Report, StartTimer
from swarm_worker.core.events import AnonymousVolume, Container, Health, Phase, Step, StepDeferred, StepRefused
from swarm_worker.core.port_history import reports_sockets, sockets_decide


class Stop(Enum):
    """How far the stopping of a container got."""

    NOT_REQUESTED = auto()
    DRAINING = auto()  # this node sends it no more traffic; the other nodes are given the time to do the same
    IN_HOOKS = auto()  # its pre_stop hooks run
    SIGNALED = auto()  # its stop signal was sent, its grace period runs
    KILLED = auto()


class Addresses(Enum):
    """How far the wait got for the other nodes to know the task's addresses."""

    NOT_AWAITED = auto()
    AWAITED = auto()
    KNOWN = auto()


class PostStart(Enum):
    """How far the post_start hooks of a container got."""

    NOT_REQUESTED = auto()
    RUNNING = auto()
    ENDED = auto()


class PortWait(Enum):
    """How far the wait for a port has come, after a health check has passed before its usual time."""

    NONE = auto()
    WAITING = auto()
    OVER = auto()


class Comparison(Enum):
    """How far the comparison of a task's local data has come (comparison.py)."""

    NONE = auto()
    DUE = auto()
    UNDER_WAY = auto()


class Backoff(Enum):
    """How far the delay got before a standalone container is restarted."""

    NONE = auto()
    WAITING = auto()
    OVER = auto()


@dataclass(slots=True)
class TaskRecord:
    """The facts about one task, and the effects its last event led to."""

    task: Task
    state: int  # observed; only moves forward
    message: str = ""
    err: str = ""
    unhealthy: bool = False  # it failed because of its health check
    unready: bool = False  # it fails its readiness check, and runs on
    container: Container | None = None
    pull: TaskStatus.Pull.ValueType = TaskStatus.PULL_NONE
    assigned: bool = True
    network_generation: int = 0  # the networking must have applied it before the container is stopped
    network_problem: str = ""  # of the network that its container waits for
    current_step: Step | None = None
    addresses: Addresses = Addresses.NOT_AWAITED
    stop: Stop = Stop.NOT_REQUESTED
    post_start: PostStart = PostStart.NOT_REQUESTED
    awaits_listing: bool = False  # a step failed or got no answer: the next list of containers tells the truth
    failure: StepDeferred | StepRefused | None = None  # the latest one of a step that is being tried again
    failures: int = 0  # in a row
    half_made: bool = False  # an earlier process did not finish its container: it is made or taken over again
    taking: str = ""  # the container that its latest PREPARE was to take over; an ended task is sent without that
    first_task_id: str = ""  # of that container
    why_new: str = ""  # what was wrong with that container, if it has got a new one
    is_checked_early: bool = False  # by the worker, in the place of the engine
    has_user: bool = False  # of a one-off task or a standalone container: a user has connected to it
    started: bool = False  # a start was requested: there will be no second container
    process_ended: bool = False  # whatever the engine says so far
    ends_with_machine: bool = False  # it ran when the machine began to shut down
    writes: frozenset[str] = frozenset()  # the `written_data` of its spec, which an ended task is sent without
    found_data: tuple[FoundData, ...] | None = None  # only while the answer to Identify is handled
    unexpected_data: tuple[FoundData, ...] = ()  # what differs from `task.data`, until the manager changes those
    anonymous_volumes: dict[str, AnonymousVolume] = field(default_factory=dict)  # of its container, by name
    written_binds: frozenset[str] = frozenset()  # their targets
    comparison: Comparison = Comparison.NONE
    unchanged_mounts: tuple[str, ...] = ()  # their targets
    followed_orders: FolderOrders | None = None  # those with which its files last went into its folders
    interrupted: bool = False  # it failed because its engine or machine stopped
    image_refused: bool = False  # see `TaskStatus.image_refused`
    pull_failed: bool = False
    download_failed: bool = False
    start_failed: bool = False
    disconnected: bool = False  # it has to stop because the node reached no leader (disconnect.py)
    unlisted_container_id: str = ""  # of such a task, from the previous daemon, until the engine lists its containers
    roll_call_ns: int = 0  # the latest of the manager's roll calls that found its container running
    open_roll_call_ns: int = 0  # the one for which the engine was asked last
    image_port: ImagePort = field(default_factory=ImagePort)
    sockets: Sockets | None = None  # None: they were not looked at yet
    port_wait: PortWait = PortWait.NONE
    timer: int = 0  # number of the latest one
    pending_effects: list[Effect] = field(default_factory=list)
    # Of a standalone container:
    run: RunStatus = field(default_factory=RunStatus)
    is_stale: bool = False  # something has happened to `container` since it was inspected
    step_version: int = 0  # of the spec that the latest PREPARE or RECONFIGURE was for
    backoff: Backoff = Backoff.NONE
    backoff_s: float = 0.0
    reported: TaskStatus | None = None

    @property
    def follows_runs(self) -> bool:
        """Whether it is a standalone container that is to stay (standalone.py)."""
        return is_standalone(self.task) and self.wanted and not self.ended

    @property
    def wanted(self) -> bool:
        """Whether the manager wants it to run, now or later."""
        return self.assigned and self.task.desired_state in WANTED

    @property
    def is_dropped(self) -> bool:
        """Whether the manager has no more use for it, nor for its container."""
        return not self.assigned or self.task.desired_state == TaskState.TASK_STATE_REMOVE

    @property
    def files_id(self) -> str:
        """The task after which its container's files on the node are named: a container's mounts never change."""
        return self.first_task_id or self.task.id

    @property
    def awaits_container(self) -> bool:
        """Whether it has yet to take over a container, so that it depends on the task that has it."""
        return bool(self.task.takes_over) and self.container is None and self.wanted and not self.ended

    @property
    def ended(self) -> bool:
        """Whether it reached a final state, so that only cleaning up is left."""
        return self.state in TERMINAL

    @property
    def running(self) -> bool:
        """Whether its process may be running."""
        return self.container is not None and self.container.phase is Phase.RUNNING

    @property
    def is_trying(self) -> bool:
        """Whether a step or a stop is under way, or is about to be repeated."""
        return bool(self.current_step) or self.awaits_listing or (self.running and self.stop is not Stop.NOT_REQUESTED)

    @property
    def awaits_its_data(self) -> bool:
        """Whether it is due to start and writes data, so that its start depends on the node's other containers."""
        if self.follows_runs:
            return bool(self.writes) and not self.running and self.run.number < self.task.run.number
        is_prepared = self.container is not None and self.container.phase is Phase.CREATED
        return bool(self.writes) and is_prepared and self.task.desired_state == TaskState.TASK_STATE_RUNNING

    @property
    def usual_first_check_ms(self) -> int:
        """When its first health check would have come, if it is checked early; else 0."""
        if self.container is None:
            return 0
        if self.is_checked_early and self.container.late_check:
            return self.container.late_check.usual_first_ms
        return self.container.usual_first_check_ms

    @property
    def grace_s(self) -> float:
        """How long its process may take to end after the stop signal."""
        if self.task.run.HasField("stop_grace_period"):
            return self.task.run.stop_grace_period.ToTimedelta().total_seconds()
        if self.task.HasField("stop_grace_period"):
            return self.task.stop_grace_period.ToTimedelta().total_seconds()
        spec = self.task.spec.container
        if spec.HasField("stop_grace_period"):
            return spec.stop_grace_period.ToTimedelta().total_seconds()
        return self.container.stop_grace_s if self.container else STOP_GRACE_PERIOD_S

    @property
    def stop_signal(self) -> str:
        """The stop signal of the request or the spec, else the image's."""
        asked = self.task.run.stop_signal or self.task.spec.container.stop_signal
        return asked or (self.container.stop_signal if self.container else "")

    def advance(
        self, state: int, message: str, err: str = "", *, unhealthy: bool = False, unready: bool = False
    ) -> None:
        """Move to `state` and report it; never backwards, never out of a final state. A new message alone counts."""
        forward = state > self.state and not self.ended
        changed = state == self.state and not self.ended and (message, err) != (self.message, self.err)
        if not (forward or changed):
            return
        if state in TERMINAL and self.state == TaskState.TASK_STATE_RUNNING and self.comparison is Comparison.DUE:
            self.process_ended = True  # it loses its traffic now, though its end is reported later
            self.report()
        self.state, self.message, self.err, self.unhealthy = state, message, err, unhealthy
        self.unready = unready
        self.report()

    def note_success(self, step: Step) -> None:
        """Forget the failures of a step that has now worked."""
        if self.failure is not None and self.failure.step is step:
            self.failure = None

    def note_volumes(self, volumes: tuple[AnonymousVolume, ...], written_binds: frozenset[str]) -> None:
        """Report what is new about its anonymous volumes and binds. One that has had data is never empty again."""
        known = self.anonymous_volumes
        merged = known | {volume.name: volume for volume in volumes if volume.has_data or volume.name not in known}
        self.anonymous_volumes = merged
        if merged != known or not written_binds <= self.written_binds:
            self.written_binds |= written_binds
            self.report()

    def report(self) -> None:
        """Report the status to the manager, unless the task is no longer assigned: then the manager has dropped it."""
        awaits_comparison = self.ended and self.comparison is not Comparison.NONE
        if self.assigned and not awaits_comparison:
            self.pending_effects.append(Report(self.task.id, self.status()))
            self.reported = self.status() if self.follows_runs else None

    def status(self) -> TaskStatus:
        """The observed status, without a timestamp."""
        err = self._for_viewers(self.err)
        status = TaskStatus(state=self.state, message=self.message, err=err)  # type: ignore[arg-type]  # enum's int
        status.pull, status.unhealthy = self.pull, self.unhealthy
        status.unready = self.unready
        status.data.extend(self.unexpected_data)
        for volume in self.anonymous_volumes.values():
            status.container.anonymous_volumes.add(name=volume.name, target=volume.target, has_data=volume.has_data)
        if self.written_binds:
            status.container.written_binds.extend(sorted(self.written_binds))
        if self.unchanged_mounts:
            status.container.unchanged_mounts.extend(self.unchanged_mounts)
        status.interrupted = self.interrupted
        status.disconnected = self.disconnected
        if self.image_refused:
            status.image_refused = True
        if self.pull_failed:
            status.pull_failed = True
        if self.download_failed:
            status.download_failed = True
        if self.start_failed:
            status.start_failed = True
        if self.unlisted_container_id:
            status.container.container_id = self.unlisted_container_id
        if self.state in (TaskState.TASK_STATE_STARTING, TaskState.TASK_STATE_RUNNING):
            status.roll_call_ns = self.roll_call_ns
        if container := self.container:
            status.container.container_id, status.container.pid = container.id, container.pid
            status.container.exit_code, status.container.oom_killed = container.exit_code, container.oom_killed
            status.container.last_output = self._for_viewers(container.last_output)
            status.container.paused = container.paused and self.running
            status.container.usual_first_check_ms = self.usual_first_check_ms
            if container.health is not Health.NONE:
                status.container.has_health_check = True
            if container.health is Health.UNHEALTHY:
                status.container.health = container.health_output
        if self.state == TaskState.TASK_STATE_RUNNING:
            host = (port for port in self.task.endpoint.ports if port.publish_mode == PortConfig.PUBLISH_MODE_HOST)
            status.host_ports.extend(host)
            if self.process_ended or self.ends_with_machine:
                status.container.exited = True
            self._add_sockets(status)
        if self.image_port.exposed:
            status.container.image_port.CopyFrom(self.image_port)
        if self.run.image_id:
            status.container.run.CopyFrom(self.run)
            status.container.exited |= self.run.phase in (RunStatus.PHASE_RESTARTING, RunStatus.PHASE_EXITED)
        return status

    def _for_viewers(self, text: str) -> str:
        return text and without_quoted_programs(self.task.spec.container, text)

    def _add_sockets(self, status: TaskStatus) -> None:
        if self.sockets is not None:
            status.container.sockets.CopyFrom(self.sockets)
        elif self.container and reports_sockets(self.task):
            status.container.sockets.CopyFrom(Sockets(decide=sockets_decide(self.container)))

    def start_timer(self, delay_s: float, *, after_other_nodes: bool = False, ends_when_unused: bool = False) -> None:
        """Start a timer; it replaces the task's earlier one."""
        self.timer += 1
        self.pending_effects.append(StartTimer(self.task.id, delay_s, self.timer, after_other_nodes, ends_when_unused))

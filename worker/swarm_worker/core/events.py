"""What may happen to a worker. Every event is a plain value; the agent makes them, `machine.Machine` takes them."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto

from swarm_api.objects_pb2 import BridgeEndpoint, ImagePort, Sockets, Task
from swarm_api.types_pb2 import FoundData

from swarm_worker.core.rehearsal import Rehearsal


class Phase(Enum):
    """Where a container is in its life. For a task that has taken it over, it is CREATED until that starts it."""

    CREATED = auto()
    RUNNING = auto()
    EXITED = auto()


class Health(Enum):
    """The result of Docker's health check; NONE when the container has no check."""

    NONE = auto()
    STARTING = auto()
    HEALTHY = auto()
    UNHEALTHY = auto()


@dataclass(frozen=True, slots=True)
class AnonymousVolume:
    """A volume that the engine made for a container, and that is kept if it gets data."""

    name: str
    target: str
    has_data: bool


@dataclass(frozen=True, slots=True)
class LateCheck:
    """A health check that the engine runs for the first time only after its usual delay."""

    command: tuple[str, ...]
    usual_first_ms: int
    image_volumes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Container:
    """A container as the engine describes it."""

    id: str
    task_id: str
    phase: Phase
    pid: int = 0
    exit_code: int = 0
    oom_killed: bool = False
    error: str = ""  # the engine's message, when it could not run the container
    health: Health = Health.NONE
    health_output: str = ""  # of the last check that failed
    last_output: str = ""  # its last lines, if it failed; not in a list of containers
    was_stopped: bool = False  # something sent it a signal to end, or may have; its exit code alone does not tell
    paused: bool = False
    stop_signal: str = "SIGTERM"
    stop_grace_s: float = 10.0
    task_name: str = ""  # the same for all tasks of a slot: `web.3`
    writes: frozenset[str] = frozenset()  # the names of its writable volumes, and the paths of its writable binds
    interrupted: bool = False  # it ended with its engine or machine, or may have
    anonymous_volumes: tuple[AnonymousVolume, ...] = ()  # once it was started
    written_binds: frozenset[str] = frozenset()  # their targets
    first_task_id: str = ""  # the task for which it was created, if that is another one
    earlier_task_ids: tuple[str, ...] = ()  # the latest of those that have handed it on
    log_since_ns: int = 0  # earlier lines are theirs
    late_check: LateCheck | None = None  # only if it was taken over
    why_new: str = ""  # only in the answer to PREPARE: what is wrong with the container that its task names
    since: str = field(default="", compare=False)  # when it started, or ended if it has: RFC 3339, UTC, whole seconds
    started_at: str = field(default="", compare=False)  # as the engine writes it; empty: never
    finished_at: str = field(default="", compare=False)
    is_check_interrupted: bool = field(default=False, compare=False)  # by a pause; `health` is then no result
    is_out_of_retries: bool = False  # it is UNHEALTHY only if it has never passed, which the engine may have forgotten
    usual_first_check_ms: int = 0  # see engine/early_checks.py
    image_id: str = field(default="", compare=False)
    runtime: str = field(default="", compare=False)
    exposed_ports: frozenset[int] = field(default=frozenset(), compare=False)  # of TCP, with those of its image
    bridge: BridgeEndpoint | None = field(default=None, compare=False)


class Step(Enum):
    """A call to the engine on a task's behalf; one at a time for each task."""

    PREPARE = auto()  # image, container; or the handover of an earlier one
    START = auto()
    SIGNAL = auto()
    REMOVE = auto()
    IDENTIFY = auto()  # volumes, folders
    INSPECT = auto()
    RECONFIGURE = auto()


@dataclass(frozen=True, slots=True)
class TasksAssigned:
    """The complete set of this node's tasks.

    `generation` counts the changes of the assignment set; `files` are the keys (`secret/ID`, `config/ID`) that came
    with it. `confirmed` is false for a set that was only read from disk: it is enough to adopt containers, not to
    create or remove any. `repeat` asks to report again whatever the manager does not know yet (a new session).
    """

    tasks: Mapping[str, Task]
    generation: int
    confirmed: bool = True
    files: frozenset[str] = frozenset()
    repeat: bool = False
    rehearsal: Rehearsal | None = None


@dataclass(frozen=True, slots=True)
class NetworksApplied:
    """The networking has applied `generation` of the assignments, or `is_late`; `problems` says what is not ready."""

    generation: int
    ready: frozenset[str]
    problems: Mapping[str, str] = field(default_factory=dict)
    is_late: bool = False  # it is still at work, and has been for so long that stops wait no more


@dataclass(frozen=True, slots=True)
class SilenceMeasured:
    """The node sent its last confirmed heartbeat so long ago; infinite if there was none since the machine booted."""

    silence_s: float


@dataclass(frozen=True, slots=True)
class ListingBegan:
    """The engine is about to list its containers: the list may not show the steps that are done from here on."""


@dataclass(frozen=True, slots=True)
class EngineUp:
    """The engine answers, and these are all containers of this node's tasks.

    Sent again after each break of the event stream.
    """

    containers: tuple[Container, ...]
    strays: tuple[Container, ...] = ()  # running writers of nodes that this machine was before
    unreadable_tasks: frozenset[str] = frozenset()  # each has a container, of which nothing more is known


@dataclass(frozen=True, slots=True)
class EngineDown:
    """The engine does not answer; its containers may keep running."""

    reason: str


@dataclass(frozen=True, slots=True)
class StepDone:
    """A step succeeded; `container` is as the engine describes it afterwards (None after REMOVE and SIGNAL)."""

    task_id: str
    step: Step
    container: Container | None = None


@dataclass(frozen=True, slots=True)
class DataFound:
    """The answer to Identify, with an entry for each name."""

    task_id: str
    found: tuple[FoundData, ...]


@dataclass(frozen=True, slots=True)
class DataCompared:
    """The answer to Compare."""

    task_id: str
    unchanged_mounts: tuple[str, ...]  # their targets


@dataclass(frozen=True, slots=True)
class StepRefused:
    """The engine refuses, and would refuse again: no such image, a bad mount, ..."""

    task_id: str
    step: Step
    error: str
    is_image_refused: bool = False
    has_pull_failed: bool = False
    has_download_failed: bool = False


@dataclass(frozen=True, slots=True)
class StepDeferred:
    """The engine did not answer: whether the step happened is unknown until the containers are listed again."""

    task_id: str
    step: Step
    error: str


@dataclass(frozen=True, slots=True)
class ProcessEnded:
    """The kernel says that a container's process ended. ContainerExited follows when the engine has cleaned up."""

    task_id: str
    container_id: str


@dataclass(frozen=True, slots=True)
class ContainerExited:
    """The engine says that a container's process ended, and how."""

    task_id: str
    container_id: str
    exit_code: int
    oom_killed: bool = False
    error: str = ""
    last_output: str = ""
    was_stopped: bool = False  # after a signal to end, which the worker did not send for a task that should end
    interrupted: bool = False  # while its engine or machine shuts down


@dataclass(frozen=True, slots=True)
class ContainerGone:
    """A container was removed, by the worker or by another program."""

    task_id: str
    container_id: str


@dataclass(frozen=True, slots=True)
class HealthChanged:
    """The result of a health check changed."""

    task_id: str
    container_id: str
    health: Health
    output: str = ""
    is_out_of_retries: bool = False  # as of a Container


@dataclass(frozen=True, slots=True)
class PauseChanged:
    """A container's processes were frozen, or continue."""

    task_id: str
    container_id: str
    paused: bool


@dataclass(frozen=True, slots=True)
class ActedOn:
    """A container got a signal or files, or a command in it began or ended, in the words of an engine's events."""

    task_id: str
    action: str
    attributes: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class VolumesWritten:
    """Anonymous volumes or binds of a task's container have got data."""

    task_id: str
    volumes: tuple[AnonymousVolume, ...]
    binds: frozenset[str] = frozenset()  # their targets


@dataclass(frozen=True, slots=True)
class FilesPut:
    """The answer to PutFiles."""

    task_id: str


@dataclass(frozen=True, slots=True)
class HooksEnded:
    """The answer to RunHooks; `error` says why one of them failed."""

    task_id: str
    before_stop: bool
    error: str = ""


@dataclass(frozen=True, slots=True)
class TimerFired:
    """The delay of the `effects.StartTimer` with the same number has passed."""

    task_id: str
    number: int


@dataclass(frozen=True, slots=True)
class PullAdvanced:
    """The pull of a task's image has started, or is complete."""

    task_id: str
    is_complete: bool


@dataclass(frozen=True, slots=True)
class FetchAdvanced:
    """A task's image is looked for on other nodes, or on its way from them or from a registry."""

    task_id: str
    text: str


@dataclass(frozen=True, slots=True)
class UserConnected:
    """A user is connected to the container. A one-off task can start now, and no container may be replaced."""

    task_id: str


@dataclass(frozen=True, slots=True)
class NodesKnow:
    """The nodes in a task's networks know its addresses, or are not waited for any longer."""

    task_id: str


@dataclass(frozen=True, slots=True)
class PortsFound:
    """There is news about a task's sockets, or about the port that its routes take if they name none."""

    task_id: str
    image_port: ImagePort
    sockets: Sockets | None


@dataclass(frozen=True, slots=True)
class MachineShutsDown:
    """The machine is about to reboot or power off. This comes twice: before and after traffic has left its tasks."""

    is_drained: bool


Event = (
    TasksAssigned
    | NetworksApplied
    | SilenceMeasured
    | ListingBegan
    | EngineUp
    | EngineDown
    | MachineShutsDown
    | StepDone
    | DataFound
    | DataCompared
    | FilesPut
    | StepRefused
    | StepDeferred
    | ProcessEnded
    | ContainerExited
    | ContainerGone
    | HealthChanged
    | PauseChanged
    | ActedOn
    | VolumesWritten
    | HooksEnded
    | TimerFired
    | PullAdvanced
    | FetchAdvanced
    | UserConnected
    | NodesKnow
    | PortsFound
)

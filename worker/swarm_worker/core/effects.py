"""What the machine wants done. The agent carries it out and answers with an event where one is named."""

from dataclasses import dataclass

from swarm_api.objects_pb2 import Task, TaskStatus
from swarm_api.specs_pb2 import Hook
from swarm_api.types_pb2 import ExpectedData


@dataclass(frozen=True, slots=True)
class Identify:
    """Look at the task's volumes and folders. Answer: DataFound, or StepRefused or StepDeferred for IDENTIFY."""

    task_id: str
    expected: tuple[ExpectedData, ...]


@dataclass(frozen=True, slots=True)
class Prepare:
    """Get the task a container, without starting it. Answer: a Step* event for PREPARE.

    That is the one which it takes over, or else a new one, whose image is pulled if necessary.
    """

    task: Task


@dataclass(frozen=True, slots=True)
class Start:
    """Start the container. Answer: a Step* event for START, with the container as it is then."""

    task_id: str
    container_id: str
    standalone: Task | None = None  # its files are made again if a reboot has taken them
    with_files: Task | None = None  # the files of its project go into its volumes first
    compared: Task | None = None  # its local data are read first, for a later Compare


@dataclass(frozen=True, slots=True)
class Compare:
    """Find out which local data of a task that has stopped are as before its start. Answer: DataCompared."""

    task_id: str


@dataclass(frozen=True, slots=True)
class PutFiles:
    """Put the files of a running task into its written folders, as its orders say. Answer: FilesPut."""

    task: Task


@dataclass(frozen=True, slots=True)
class Inspect:
    """Look at the container. Answer: a Step* event for INSPECT."""

    task_id: str
    container_id: str


@dataclass(frozen=True, slots=True)
class Reconfigure:
    """Give the container the networks and limits that its task has now. Answer: a Step* event for RECONFIGURE."""

    task: Task
    container_id: str
    is_attached: bool = False  # a client waits for the output of this very container


@dataclass(frozen=True, slots=True)
class Signal:
    """Send a signal to the container. Answer: a Step* event for SIGNAL; its end arrives as ContainerExited."""

    task_id: str
    container_id: str
    signal: str


@dataclass(frozen=True, slots=True)
class KillProcesses:
    """Kill all processes in the container's control group, without the engine."""

    task_id: str
    container_id: str


@dataclass(frozen=True, slots=True)
class RunHooks:
    """Run commands in the container, one after the other, until one fails. Answer: HooksEnded."""

    task_id: str
    container_id: str
    hooks: tuple[Hook, ...]
    before_stop: bool


@dataclass(frozen=True, slots=True)
class CheckEarly:
    """Run a health check again and again until the engine does. Answer: HealthChanged if it passes, else none."""

    task_id: str
    container_id: str
    command: tuple[str, ...]
    pause_s: float
    duration_s: float


@dataclass(frozen=True, slots=True)
class Remove:
    """Remove the container, even if it runs. Answer: a Step* event for REMOVE."""

    task_id: str
    container_id: str


@dataclass(frozen=True, slots=True)
class Report:
    """Report a status to the manager. It has no timestamp: the agent adds it."""

    task_id: str
    status: TaskStatus


@dataclass(frozen=True, slots=True)
class StartTimer:
    """Answer with TimerFired after `delay_s`. A later timer of the same task replaces it."""

    task_id: str
    delay_s: float
    number: int
    after_other_nodes: bool = False  # also wait until they have applied the assignments that this node has now
    ends_when_unused: bool = False  # and then end early, if no task of its service serves and no client is connected


@dataclass(frozen=True, slots=True)
class AwaitNodes:
    """Wait, for a short time at most, until the nodes in the task's networks know its addresses. Answer: NodesKnow."""

    task_id: str


@dataclass(frozen=True, slots=True)
class Forget:
    """The task has ended and is no longer assigned: drop what is kept for it outside the engine."""

    task_id: str
    first_task_id: str = ""  # as in its record


@dataclass(frozen=True, slots=True)
class Resync:
    """List the containers again soon: the records may be wrong. Answer: EngineUp or EngineDown."""


EngineEffect = Identify | Prepare | Start | Compare | PutFiles | Inspect | Reconfigure | RunHooks | Signal | Remove
Effect = EngineEffect | Report | StartTimer | AwaitNodes | CheckEarly | KillProcesses | Forget | Resync

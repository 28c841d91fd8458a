"""What the worker needs from a container engine.

The adapter (`engine/`) blocks and may be called from several threads at once; the executor calls it from its thread
pools.  Every failure is one of these exceptions:

    EngineError(Exception)
      UnavailableError    the engine does not answer in time: whether it did what was asked is unknown; retry later.
                          Also while something is missing that the node is about to make
      RefusedError        the engine refuses, and would refuse again; the text is for the user
        UnusableError     a task cannot take over a container, and no later one could
      ImageMissingError   the image is not on this node
      NotFoundError       the container or network does not exist (any more)
"""

from collections.abc import Callable, Generator, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from swarm_api.objects_pb2 import NodeDescription, Task
from swarm_api.specs_pb2 import Hook
from swarm_api.types_pb2 import ERROR_REASON_UNSPECIFIED, ErrorReason, RegistrySource

from swarm_worker.core.events import (
    ActedOn,
    Container,
    ContainerExited,
    ContainerGone,
    EngineDown,
    EngineUp,
    HealthChanged,
    ListingBegan,
    PauseChanged,
    ProcessEnded,
    VolumesWritten,
)
from swarm_worker.core.kept_logs import KeptLog
from swarm_worker.core.runs import EndedRun

PROGRESS_INTERVAL_S = 1.0  # of an image on its way; each report of a task is a commit

RuntimeEvent = (
    ListingBegan
    | EngineUp
    | EngineDown
    | ProcessEnded
    | ContainerExited
    | ContainerGone
    | HealthChanged
    | PauseChanged
    | ActedOn
    | VolumesWritten
)


class EngineError(Exception):
    """The engine did not do what was asked; the text says why, in one sentence."""

    def __init__(self, text: str = "", *, reason: ErrorReason.ValueType = ERROR_REASON_UNSPECIFIED) -> None:
        super().__init__(text)
        self.reason = reason


class UnavailableError(EngineError):
    """The engine does not answer in time, or a network is missing for the moment: try again."""


class RefusedError(EngineError):
    """The engine refuses, and would refuse again."""


class UnusableError(RefusedError):
    """A container cannot be taken over. The text goes on from "the earlier container"."""


class PullFailedError(RefusedError):
    """An image could not be pulled."""


class RegistryBusyError(PullFailedError):
    """A registry has answered that it cannot serve now, which says nothing about the image."""


class DownloadFailedError(PullFailedError):
    """A pull has failed after its registry had sent layers, so each try costs traffic and quota."""


class ImageRefusedError(PullFailedError):
    """The image's registry has answered that it lacks the image, or wants another login; or it may not be asked."""


class ImageMissingError(EngineError):
    """The image is not on this node."""


class NotFoundError(EngineError):
    """The container or network does not exist (any more)."""


@dataclass(frozen=True, slots=True)
class FileMount:
    """A file of the node that is bind-mounted read-only at `target` in the container."""

    source: Path
    target: str


@dataclass(frozen=True, slots=True)
class CreateOrder:
    """A task, and everything the node has decided about its container."""

    task: Task
    cluster_id: str
    node_id: str
    dns_servers: tuple[str, ...] = ()
    mac_addresses: tuple[str, ...] = ()  # one for each network attachment of the task, in the same order
    files: tuple[FileMount, ...] = ()


class Runtime(Protocol):
    """A container engine, as the worker uses it."""

    def watch(self, listener: Callable[[RuntimeEvent], None]) -> None:
        """Call `listener` on a thread of the adapter: first with EngineUp or EngineDown, then with every event.

        ListingBegan precedes each list of containers, so that a list is not taken for newer than it is.
        """

    def resync(self) -> None:
        """Call the listener with EngineUp and a fresh list, or with EngineDown, soon."""

    def describe(self) -> NodeDescription:
        """The machine and its engine. Never raises for a missing engine: `engine_error` says why it takes no tasks."""

    def create(self, order: CreateOrder) -> Container:
        """Create the task's container and connect its networks, without starting it.

        Raises ImageMissingError when the image has to be pulled first.  A container that the task already has is
        adopted if it was started, and replaced if it was not.
        """

    def take_over(self, order: CreateOrder, container_id: str) -> Container:
        """Make a stopped container the task's, with its networks and limits, without starting it. May be repeated.

        Raises UnusableError, before any change, if it differs from the order in what cannot be changed.
        """

    def ended_runs(self, container_id: str) -> Sequence[EndedRun]:
        """Return the runs of the tasks that have handed the container on, the oldest first."""

    def volume_folder(self, name: str) -> str:
        """Return the folder at which the engine has a volume's files.  Raises NotFoundError for a missing volume."""

    def lasting_folder(self, name: str) -> str:
        """Return the folder that has a volume's files also while no container mounts it; empty if there is none."""

    def has_image(self, image: str) -> bool:
        """Whether the engine has an image of this name or id."""

    def resolve(self, image: str, sources: Sequence[RegistrySource]) -> str:
        """The digest of the image at the first source that has it. RefusedError says why there is none."""

    def pull(self, image: str, sources: Sequence[RegistrySource], progress: Callable[[str], object]) -> None:
        """Pull the image from the first source that has it; may take minutes. RefusedError says why it failed.

        `progress` is called on the same thread, with a text for people, at most once a second.
        """

    def start(self, container_id: str) -> Container:
        """Start it; returns the container as it is right afterwards."""

    def inspect(self, container_id: str) -> Container:
        """Return the container as it is now."""

    def reconfigure(self, order: CreateOrder, container_id: str, *, is_attached: bool = False) -> Container:
        """Give it the task's networks and limits. A new one that is unused and unchanged may be replaced."""

    def start_hook(self, container_id: str, hook: Hook) -> str:
        """Start the hook's command in a running container; returns an id for `hook_exit_code`."""

    def hook_exit_code(self, run_id: str) -> int | None:
        """How the command ended; None while it runs."""

    def signal(self, container_id: str, signal: str) -> None:
        """Send a signal to its first process."""

    def describe_log(self, container_id: str, task_id: str = "") -> KeptLog | None:
        """Describe a task's part of the container's log, by default that of its present task; None if there is none."""

    def read_log(self, log: KeptLog, entries: int) -> Generator[list[bytes], None, None]:
        """Yield the last entries of a log, some at a time, as Docker's frames with their times.

        Those of earlier tasks are left out, but not those of later ones: the engine counts them.
        """

    def remove(self, container_id: str) -> None:
        """Remove it, even while it runs, and its volumes without data. Does nothing if it is gone."""

    def close(self) -> None:
        """Stop watching. Containers keep running."""


def layers_progress(layers: Iterable[tuple[str, int, int]], done: int, count: int) -> str:
    """`1 of 4 layers done (3f2a9c01b2d4 34%)`, of each layer's short id, the bytes that have come, and its size."""
    begun = [f"{name} {100 * have // size}%" for name, have, size in layers if 0 < have < size]
    return f"{done} of {count} layers done" + (f" ({', '.join(begun)})" if begun else "")

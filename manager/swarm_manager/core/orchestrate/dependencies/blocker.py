"""What holds a service up, as a value. Rules decide by its kind, and `sentence_of` words it last."""

from enum import Enum, auto
from typing import NamedTuple

from swarm_api.objects_pb2 import Service, Task

from swarm_manager.core.orchestrate.slots.single_runs import way_to_end


class BlockerKind(Enum):
    """What is wrong with the other service."""

    STOPPED = auto()  #: a user stopped it before it had succeeded
    TAKEN_BACK = auto()  #: a user gave it an earlier version than the one that the waiting release came with
    ROLLED_BACK = auto()  #: an automatic rollback did that
    IMAGE_MISSING = auto()  #: it is in the same deploy, and no node has or can pull its image
    ABSENT = auto()
    FELL_BACK = auto()  #: its update has failed, and all its slots have the earlier release
    NOT_STARTED = auto()
    NOT_HEALTHY = auto()
    NOT_COMPLETED = auto()
    EARLIER_RUN = auto()  #: it is a one-shot, and its next run waits for one that is at work
    NOT_LISTENING = auto()  #: its new release runs, but has not opened the ports that the old one had


class Blocker(NamedTuple):
    """Another service, and why it is waited for."""

    kind: BlockerKind
    name: str
    service: Service | None  #: None if it does not exist
    task: Task | None = None  #: the one that is at work


_SENTENCES = {
    BlockerKind.STOPPED: "Waits for service {name}, which was stopped before it succeeded: start it, or deploy again.",
    BlockerKind.TAKEN_BACK: (
        "Waits for service {name}, which went back to an earlier version: "
        "deploy a new version of it, or roll this service back too."
    ),
    BlockerKind.ROLLED_BACK: (
        "Waits for service {name}, which failed and was rolled back: "
        "deploy a new version of it, roll this service back, or go on with its old version: "
        "'swarm-cli service restart {name}'."
    ),
    BlockerKind.IMAGE_MISSING: "Waits for the image {image} of service {name}.",
    BlockerKind.ABSENT: "Waits for service {name}, which does not exist.",
    BlockerKind.FELL_BACK: "Waits for service {name}, whose update has failed: deploy a corrected version of it.",
    BlockerKind.NOT_STARTED: "Waits for service {name} to start.",
    BlockerKind.NOT_HEALTHY: "Waits for service {name} to be running and healthy.",
    BlockerKind.NOT_COMPLETED: "Waits for service {name} to complete.",
    BlockerKind.EARLIER_RUN: "Waits for the end of an earlier run of {name}; {way_to_end}.",
    BlockerKind.NOT_LISTENING: "Waits for service {name} to listen.",
}


def sentence_of(blocker: Blocker | None) -> str:
    """Return what the user reads; empty if nothing blocks."""
    if blocker is None:
        return ""
    image = blocker.service.spec.task.container.image if blocker.service else ""
    way = way_to_end(blocker.task) if blocker.task else ""
    return _SENTENCES[blocker.kind].format(name=blocker.name, image=image, way_to_end=way)

"""What the scheduler needs to know of each node. Snapshots keep it as an index, updated with each change."""

import sys
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from swarm_api.node_claims import usable_resources
from swarm_api.objects_pb2 import Node, ReportedImage, Task
from swarm_api.states import is_restarting
from swarm_api.types_pb2 import NodeAvailability, NodeState

#: Why a node takes no tasks at all: the words of the explanation, "2 nodes are not ready".
NOT_READY = "not ready"
PAUSED = "paused"
DRAINED = "drained"
RESTARTING = "restarting"
SHUTTING_DOWN = "shutting down"
IN_MAINTENANCE = "in maintenance"  # and otherwise able to take tasks
NO_ENGINE = "without a usable engine"
NO_KERNEL = "without a usable kernel"


class NodeFacts(NamedTuple):
    """What a node offers."""

    node: Node
    refusal: str  # empty: it takes tasks
    nano_cpus: int
    memory_bytes: int
    generic: Mapping[str, int]
    listening: frozenset[str] = frozenset()  # ports of other programs, by `port_key`
    has_network_faults: bool = False
    images: frozenset[str] = frozenset()  # by `image_keys`
    has_full_disk: bool = False


class NodeLoad(NamedTuple):
    """What the tasks assigned to a node take of it."""

    tasks: int = 0
    nano_cpus: int = 0
    memory_bytes: int = 0
    generic: tuple[tuple[str, int], ...] = ()


NO_LOAD = NodeLoad()


def facts_of(node: Node) -> NodeFacts:
    """What `node` offers, and whether it takes tasks."""
    usable = usable_resources(node)
    return NodeFacts(
        node,
        _refusal(node),
        usable.nano_cpus,
        usable.memory_bytes,
        usable.generic,
        frozenset(_listening(node)),
        bool(node.description.network_faults.ByteSize()),
        frozenset(sys.intern(key) for image in node.description.images for key in image_keys(image)),
        node.description.disk.is_full,
    )


def image_keys(image: ReportedImage) -> tuple[str, ...]:
    """The id and the names of an image."""
    return f"sha256:{image.id.hex()}", *image.names


def _listening(node: Node) -> Iterator[str]:
    if node.status.state == NodeState.NODE_STATE_READY:  # what a node said before it went down may be over
        yield from (f"tcp/{port}" for port in node.description.tcp_ports)
        yield from (f"udp/{port}" for port in node.description.udp_ports)


def lacks_only_networks(facts: NodeFacts) -> bool:
    """Say whether the node would take tasks if its kernel could run networks."""
    return facts.refusal == NO_KERNEL and not _refusal(facts.node, needs_networks=False)


def _refusal(node: Node, *, needs_networks: bool = True) -> str:
    if node.status.state != NodeState.NODE_STATE_READY:
        return NOT_READY
    availability = node.spec.availability
    if availability == NodeAvailability.NODE_AVAILABILITY_DRAIN:
        return DRAINED
    if availability == NodeAvailability.NODE_AVAILABILITY_PAUSE:
        return PAUSED
    if node.description.engine_error:
        return NO_ENGINE
    if node.description.kernel_error and needs_networks:
        return NO_KERNEL
    if is_restarting(node):
        return RESTARTING
    if availability == NodeAvailability.NODE_AVAILABILITY_MAINTENANCE:
        return IN_MAINTENANCE  # also while it shuts down: the replacements of its tasks wait there
    return SHUTTING_DOWN if node.description.shutting_down else ""


def add_task(load: NodeLoad, task: Task, count: int) -> NodeLoad:
    """The load with `count` tasks like this one added; removed when `count` is negative."""
    tasks = load.tasks + count
    if not task.spec.HasField("resources"):
        return NodeLoad(tasks, load.nano_cpus, load.memory_bytes, load.generic)
    wanted = task.spec.resources.reservations
    return NodeLoad(
        tasks,
        load.nano_cpus + count * wanted.nano_cpus,
        load.memory_bytes + count * wanted.memory_bytes,
        add_generic(load.generic, wanted.generic, count) if wanted.generic else load.generic,
    )


def add_generic(
    have: tuple[tuple[str, int], ...], wanted: Mapping[str, int], times: int
) -> tuple[tuple[str, int], ...]:
    """Counted things, added up by name; names that come to nothing are left out."""
    total = dict(have)
    for name, count in wanted.items():
        total[name] = total.get(name, 0) + times * count
    return tuple(sorted((name, count) for name, count in total.items() if count))

"""Finds the records of the data that a task writes."""

from collections.abc import Iterator
from typing import NamedTuple

from swarm_api.kinds import VOLUME
from swarm_api.objects_pb2 import Node, Task, Volume
from swarm_api.spec._mount_kinds import LOCAL_DATA, writable
from swarm_api.spec.templates import TemplateError, expand
from swarm_api.types_pb2 import Mount

from swarm_manager.core.data.copies import Copy, copy_on
from swarm_manager.core.data.mounts import bound_path
from swarm_manager.core.data.template_values import values_on
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View


class WrittenCopy(NamedTuple):
    """A mount, with the record of its data and their copy on one node."""

    mount: Mount
    volume: Volume
    copy: Copy


def written_copies(view: View, task: Task, node_id: str) -> Iterator[WrittenCopy]:
    """Yield the data that the task writes, if this node has a copy of them."""
    values = values_on(task, view.nodes.get(task.node_id) or Node(id=task.node_id))
    for mount in writable(task.spec.container.mounts, *LOCAL_DATA):
        try:
            volume = view.named(VOLUME, expand(bound_path(mount) or mount.source, values))
        except TemplateError:  # its node refuses the task
            continue
        if volume is not None and (copy := copy_on(volume, node_id)) is not None:
            yield WrittenCopy(mount, volume, copy)


def replace_copy(txn: PlanningTransaction, volume: Volume, old: Copy, new: Copy) -> None:
    """Store the volume with one copy changed."""
    stored = copy_of(volume)
    stored.data[list(volume.data).index(old)].CopyFrom(new)
    txn.put(VOLUME.number, stored)

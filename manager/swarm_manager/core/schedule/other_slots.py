"""Keeps a slot off the data of its service's other slots.

A node has one volume of each name, so replicas on one node share it for good.  A file asks for that only by leaving no
other node, as in a cluster of one.  A strategy or a preference does not.
"""

from collections.abc import Iterable, Sequence

from swarm_api.objects_pb2 import Task
from swarm_api.spec.written_data import is_local

from swarm_manager.core.schedule.filters import Filter, admits
from swarm_manager.core.schedule.nodes import NodeInfo
from swarm_manager.core.schedule.volumes import records_of, user_of
from swarm_manager.core.state.snapshot import View


def avoid_other_slots(view: View, task: Task, nodes: Iterable[NodeInfo], filters: Sequence[Filter]) -> list[Filter]:
    """Return a filter against nodes with another slot's copy; none if no other node passes the task's `filters`."""
    user, sibling = user_of(task), f"{task.service_annotations.name}/"
    taken = {
        copy.node_id
        for mount in task.spec.container.mounts
        if is_local(mount) and not mount.read_only and ".Task.Slot" not in mount.source
        for volume in records_of(view, mount)
        for copy in volume.data
        if user not in copy.users and any(other.startswith(sibling) for other in copy.users)
    }
    if taken and any(info.id not in taken and not info.facts.refusal and admits(info, filters) for info in nodes):
        words = "the data of another replica"
        return [Filter(lambda info: info.id not in taken, f"has {words}", f"have {words}", is_static=True)]
    return []

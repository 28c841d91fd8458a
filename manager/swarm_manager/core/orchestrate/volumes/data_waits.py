"""Holds back new tasks whose data are not free yet.

A removed service runs on until its dependents have stopped.  Until then its node cannot tell it from a service that
shares its volume on purpose (the worker's `core/one_writer.py`), so its successor waits here.  So does a task whose
volume is being deleted (`volume_removal`).

The heir of a pruned service that still serves gets its node and is prepared, but does not start (`awaits_writer`).
"""

from collections.abc import Container
from functools import cached_property

from swarm_api.kinds import SERVICE, VOLUME, is_removed
from swarm_api.objects_pb2 import Task
from swarm_api.spec.written_data import common_data, describe_data, written_data
from swarm_api.states import has_engine

from swarm_manager.core.orchestrate.volumes.volume_removal import volumes_of
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import is_assigned, is_live, stack_of
from swarm_manager.core.state.retiring import retiring_services
from swarm_manager.core.state.snapshot import View

_by_state = Lookup(SERVICE, lambda service: ["removed"] if service.pending_delete else [])


class DataWaits:
    """Answers for the tasks of one plan, and reads the state only if one of them has mounts."""

    def __init__(self, view: View) -> None:
        self._view = view

    def reason(self, task: Task) -> str:
        """Say what the task waits for, as a sentence; empty if it may be placed."""
        if not task.spec.container.mounts:
            return ""
        for name in sorted(volumes_of(self._view, task)):
            volume = self._view.named(VOLUME, name)
            is_deleted = volume is not None and is_removed(volume) and not volume.removal.keeps_volume
            if is_deleted or name in self._on_returned_nodes:
                return f"Waits until the old data of the volume {name} are deleted; see 'swarm-cli volume ls'."
        if data := common_data(written_data(task.spec), self._written_by_removed_services):
            return f"Waits for a removed service to stop writing {describe_data(data)}."
        return ""

    @cached_property
    def _on_returned_nodes(self) -> set[str]:
        """The names under which a node that could get tasks still has the data of a deleted volume."""
        nodes = self._view.nodes
        removals = (volume.removal for volume in self._view.volumes.values() if volume.removal.former_name)
        return {
            removal.former_name
            for removal in removals
            if any(has_engine(nodes[node_id]) for node_id in removal.node_ids if node_id in nodes)
        }

    @cached_property
    def _written_by_removed_services(self) -> set[str]:
        return _written_by_removed(self._view)


def awaits_writer(view: View, task: Task) -> bool:
    """Say whether the task may only be prepared, because a pruned or removed service still has its data."""
    if not task.spec.container.mounts:
        return False
    if any(task.service_id in service.retiring.data_heirs for service in retiring_services(view)):
        return True
    return is_assigned(task) and bool(common_data(written_data(task.spec), _written_by_removed(view)))


def possible_heirs(view: View, service_ids: Container[str]) -> set[str]:
    """Return the services whose tasks may wait for the data of the removed ones among these."""
    removed = (service for service in _by_state.find(view, "removed") if service.id in service_ids)
    writers = [service for service in removed if service.spec.task.container.mounts]
    if not writers:
        return set()
    stacks = set(filter(None, map(stack_of, writers)))
    data = {name for service in writers for name in written_data(service.spec.task)}
    others = (
        other for other in view.services.values() if other.spec.task.container.mounts and not other.pending_delete
    )
    return {
        other.id for other in others if stack_of(other) in stacks or common_data(data, written_data(other.spec.task))
    }


def _written_by_removed(view: View) -> set[str]:
    removed = _by_state.find(view, "removed")
    tasks = (task for service in removed for task in view.tasks_of_service(service.id).values())
    running = (task for task in tasks if is_live(task) and is_assigned(task) and not view.node_is_gone(task.node_id))
    return {data for task in running for data in written_data(task.spec)}

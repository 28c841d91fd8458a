"""Holds back new tasks whose data are not free yet.

A removed service runs on until its dependents have stopped.  Until then its node cannot tell it from a service that
shares its volume on purpose (the worker's `core/one_writer.py`), so its successor waits here.  So does a task whose
volume is being deleted (`volume_removal`).
"""

from functools import cached_property

from swarm_api.kinds import VOLUME, is_removed
from swarm_api.objects_pb2 import Task
from swarm_api.spec.written_data import common_data, describe_data, written_data
from swarm_api.states import has_engine

from swarm_manager.core.orchestrate.volume_removal import volumes_of
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.snapshot import View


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
        view = self._view
        removed = (service for service in view.services.values() if service.pending_delete)
        tasks = (task for service in removed for task in view.tasks_of_service(service.id).values())
        running = (
            task for task in tasks if is_live(task) and is_assigned(task) and not view.node_is_gone(task.node_id)
        )
        return {data for task in running for data in written_data(task.spec)}

"""Where a task has to run, because its data are there. The scheduler, drains and all advice ask here."""

from swarm_api.objects_pb2 import Task

from swarm_manager.core.data.folders import nodes_with_folders
from swarm_manager.core.data.volumes import nodes_with_data
from swarm_manager.core.state.snapshot import View


def homes(view: View, task: Task) -> list[tuple[str, frozenset[str]]]:
    """Return each folder and volume that holds the task, with the nodes of which it needs one."""
    return [*nodes_with_folders(view, task), *nodes_with_data(view, task)]

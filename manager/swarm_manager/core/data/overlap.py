"""May two tasks have a mount at once?

On one node, a successor never writes a volume or folder together with its predecessor. Nodes enforce that too, so the
rule is in `swarm_api`, and the manager takes it from here. On two nodes, the mount may be the same file server.
"""

from swarm_api.objects_pb2 import Task
from swarm_api.releases import Release, cluster_version
from swarm_api.spec._first_start import works_on_local_data
from swarm_api.spec._mount_kinds import LOCAL_DATA, MountKind, writable
from swarm_api.spec.written_data import common_data, written_data
from swarm_api.specs_pb2 import ServiceSpec, TaskSpec
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING

from swarm_manager.core.state.snapshot import View

_MAYBE_ON_FILE_SERVER = (MountKind.REMOTE_VOLUME, MountKind.NODE_FOLDER, MountKind.ANY_NODE_FOLDER)


def contested_data(new: TaskSpec, old: TaskSpec) -> str | None:
    """Return a volume or folder that both tasks would write if they ran on one node."""
    return common_data(written_data(new), written_data(old))


def runs_with_replica(view: View, old: Task, new: TaskSpec) -> bool:
    """Say whether another replica writes all data that the task has in common with its successor.

    Two processes then use that copy already, so a third may join them for a moment.
    """
    contested = {data for data in written_data(new) if common_data([data], written_data(old.spec))}
    if cluster_version(view.cluster) < Release(0, 8) or any(".Task." in data for data in contested):
        return False
    neighbours = (task for task in view.tasks_on_node(old.node_id).values() if task.service_id == old.service_id)
    replicas = (task for task in neighbours if task.slot != old.slot and _runs(task))
    return _runs(old) and any(contested <= written_data(task.spec) for task in replicas)


def _runs(task: Task) -> bool:
    return is_wanted(task) and task.status.state == TASK_STATE_RUNNING


def may_overlap_in_move(service: ServiceSpec, task: TaskSpec) -> bool:
    """Say whether a task that is not pinned may run on while its successor starts on another node.

    Its folder may lie on a file server, which only interchangeable replicas can share with one more. Members of a
    cluster have a budget or know their slot, and each may have its own files there.
    """
    container = task.container
    folders = writable(container.mounts, MountKind.NODE_FOLDER)
    if not folders:
        return True
    texts = (container.hostname, *container.env, *(mount.source for mount in folders))
    are_members = service.max_unavailable > 0 or any(".Task.Slot" in text for text in texts)
    return service.replicated.replicas > 1 and not are_members


def may_overlap_without_engine(task: Task) -> bool:
    """Say whether a successor may start although no one can stop this task."""
    container = task.status.container
    if writable(task.spec.container.mounts, MountKind.VOLUME) or works_on_local_data(task, container):
        return False
    return not (may_still_run(task) and writable(task.spec.container.mounts, *_MAYBE_ON_FILE_SERVER))


def may_still_run(task: Task) -> bool:
    """Say whether the task's process may have started, and is not known to have ended."""
    return task.status.state >= TASK_STATE_STARTING and not task.status.container.exited


def takes_over_data(stand_in: TaskSpec) -> bool:
    """Say whether a lost task must not go on once this stand-in has a node, because both would have the slot's data."""
    return bool(writable(stand_in.container.mounts, *LOCAL_DATA))

"""Which tasks a node may pause for a moment, so that the files of a backup are all of one time."""

from collections.abc import Iterator

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import TASK_STATE_RUNNING

from swarm_manager.core.backups.policies import Covered, mounts_of
from swarm_manager.core.backups.runs import tasks_with
from swarm_manager.core.data.folders import is_used_elsewhere
from swarm_manager.core.data.sharing import Copies, copies_for_task
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View


def is_pausable(task: Task) -> bool:
    """Say whether the task has processes."""
    return task.status.state == TASK_STATE_RUNNING or bool(task.status.unready)


def writers_of(view: View, covered: Covered) -> list[Task]:
    """Return the running tasks that may write the copy."""
    return [task for task in _holders(view, covered) if is_pausable(task) and _may_write(task, covered)]


def why_not_paused(view: View, covered: Covered) -> str:
    """Say in a sentence why no writer of the copy may be paused; empty if all may."""
    if is_used_elsewhere(view, covered.volume, covered.copy.node_id):
        return "Tasks on other nodes write this shared folder."
    for task in writers_of(view, covered):
        if _is_one_of_separate_replicas(view, task, covered):
            service = task.service_annotations.name
            return f"The replicas of {service} have separate copies and may hold leases, so none was paused."
    return ""


def _holders(view: View, covered: Covered) -> Iterator[Task]:
    node_id, origin = covered.copy.node_id, covered.volume.anonymous
    named = tasks_with(view, name_of(covered.volume), node_id)
    yield from named
    for task in view.tasks_on_node(node_id).values():  # the task that has made an anonymous volume does not name it
        is_of_slot = (task.service_annotations.name, task.slot) == (origin.service, origin.slot)
        if origin.service and is_of_slot and is_live(task) and task not in named:
            yield task


def _may_write(task: Task, covered: Covered) -> bool:
    """A task may be older than its service's spec, so one of which nothing is known counts as a writer."""
    mounts = list(mounts_of(task.service_annotations.name, task.spec, covered.volume))
    return not mounts or not all(mount.read_only for mount in mounts)


def _is_one_of_separate_replicas(view: View, task: Task, covered: Covered) -> bool:
    slots = {(other.slot, other.node_id) for other in view.tasks_of_service(task.service_id).values() if is_live(other)}
    if len(slots) < 2:
        return False
    if covered.volume.anonymous.service == task.service_annotations.name:
        return True
    mounts = mounts_of(task.service_annotations.name, task.spec, covered.volume)
    return any(copies_for_task(view, task, mount) is not Copies.ONE for mount in mounts)

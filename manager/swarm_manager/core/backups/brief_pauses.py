"""What it takes for the files of a backup to be of one time: the tasks to pause briefly, and the data to include."""

from collections.abc import Collection, Iterable, Iterator

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Task
from swarm_api.spec._mount_kinds import writable
from swarm_api.types_pb2 import TASK_STATE_RUNNING

from swarm_manager.core.backups.policies import Covered, covered_copies, mounts_of
from swarm_manager.core.backups.runs import tasks_with
from swarm_manager.core.data.folders import is_used_elsewhere
from swarm_manager.core.data.sharing import ON_ONE_NODE, Copies, copies_for_task
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View


def is_pausable(task: Task) -> bool:
    """Say whether the task has processes."""
    return task.status.state == TASK_STATE_RUNNING or bool(task.status.unready)


def writers_of(view: View, covered: Covered) -> list[Task]:
    """Return the running tasks that may write the copy."""
    return [task for task in _holders(view, covered) if is_pausable(task) and _may_write(task, covered)]


def why_not_paused(view: View, copies: Iterable[Covered]) -> str:
    """Say in a sentence why the writers of these copies may not be paused; empty if all may."""
    for covered in copies:
        if is_used_elsewhere(view, covered.volume, covered.copy.node_id):
            return f"Tasks on other nodes write the shared folder {name_of(covered.volume)}."
        for task in writers_of(view, covered):
            if _is_one_of_separate_replicas(view, task):
                service = task.service_annotations.name
                return f"The replicas of {service} have separate copies and may hold leases, so none was paused."
    return ""


def data_left_out(view: View, database: Covered, stored: Collection[str]) -> list[str]:
    """Name the other data that a database's service writes on its node, and which are not among those stored."""
    service = view.named(SERVICE, database.service)
    if service is None:
        return []
    left_out = []
    for covered in covered_copies(view):
        is_near = covered.copy.node_id == database.copy.node_id and name_of(covered.volume) not in stored
        if is_near and not set(covered.copy.users).isdisjoint(database.copy.users):
            mounts = mounts_of(database.service, service.spec.task, covered.volume)
            if not all(mount.read_only for mount in mounts):
                left_out.append(name_of(covered.volume))
    return left_out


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


def _is_one_of_separate_replicas(view: View, task: Task) -> bool:
    slots = {(other.slot, other.node_id) for other in view.tasks_of_service(task.service_id).values() if is_live(other)}
    if len(slots) < 2:
        return False
    mounts = [mount for mount in writable(task.spec.container.mounts, *ON_ONE_NODE) if not mount.inherited]
    has_only_anonymous_volumes = not mounts
    return has_only_anonymous_volumes or any(copies_for_task(view, task, mount) is not Copies.ONE for mount in mounts)

"""Which tasks a restore waits for once its data are in place, so that a script can use the service next."""

from collections.abc import Iterator

from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Task
from swarm_api.spec.modes import is_job
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_RUNNING

from swarm_manager.core.backups.restore_places import is_away
from swarm_manager.core.data.claims import services_of, slots_of
from swarm_manager.core.data.copies import Copy, copy_on
from swarm_manager.core.data.mounts import local_data
from swarm_manager.core.orchestrate.slots.single_runs import is_only_run
from swarm_manager.core.orchestrate.specs.roles import runs_once
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View

_STARTED = (TASK_STATE_RUNNING, TASK_STATE_COMPLETE)


def unstarted_tasks(view: View, restore: BackupRestore) -> list[Task]:
    """Return the tasks that are to run on the restored data, and do not yet."""
    copy = copy_on(view.named(VOLUME, restore.volume), restore.node_id)
    node = view.nodes.get(restore.node_id)
    if copy is None or node is None:
        return []
    unstarted = (task for task in _claiming_tasks(view, copy) if task.status.state not in _STARTED)
    return [task for task in unstarted if restore.volume in local_data(task, node)]


def awaited_task(view: View, restore: BackupRestore) -> Task | None:
    """Return an unstarted task. One that lacks other data is not awaited, as the user has yet to restore those."""
    for task in unstarted_tasks(view, restore):
        others = set(local_data(task, view.nodes[restore.node_id])) - {restore.volume}
        if not any(_is_lost(view, name, restore.node_id) for name in others):
            return task
    return None


def _is_lost(view: View, name: str, node_id: str) -> bool:
    volume = view.named(VOLUME, name)
    if volume is None:
        return False
    own = copy_on(volume, node_id)
    return any(is_away(view, copy) for copy in ([own] if own else volume.data))


def _claiming_tasks(view: View, copy: Copy) -> Iterator[Task]:
    """Yield the wanted tasks of the copy's services that are on its node, or whose slots will take them there.

    A one-shot that has ended is left out, as a restore does not start it again.
    """
    for service in (view.named(SERVICE, name) for name in services_of(copy)):
        if service is None or is_job(service.spec):
            continue
        slots = slots_of(copy, name_of(service))
        for task in filter(is_wanted, view.tasks_of_service(service.id).values()):
            if not is_live(task) and (runs_once(view, service) or is_only_run(view, service, task)):
                continue
            if task.node_id == copy.node_id or (not task.node_id and task.slot in slots):
                yield task

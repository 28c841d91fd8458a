"""What a node is asked to do for a backup: which tasks it pauses, and in which it runs commands."""

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import name_of
from swarm_api.node_backups_pb2 import StoreSnapshotRequest, TaskCommand
from swarm_api.objects_pb2 import RunStatus, Task
from swarm_api.spec.backups import commands_of, pauses_briefly
from swarm_api.spec.modes import is_job
from swarm_api.spec.privileges import privileges
from swarm_api.specs_pb2 import BackupPolicy
from swarm_api.types_pb2 import TASK_STATE_RUNNING

from swarm_manager.core.access.teams import strictest_policy
from swarm_manager.core.backups.brief_pauses import is_pausable, writers_of
from swarm_manager.core.backups.databases import recipe_env
from swarm_manager.core.backups.policies import Covered, copy_of_series
from swarm_manager.core.backups.runs import obstacles, tasks_with
from swarm_manager.core.data.folders import is_used_elsewhere
from swarm_manager.core.state.snapshot import View


class BackupError(Exception):
    """A backup cannot be taken; the text says why."""


def ready_copy(view: View, series: BackupSeries) -> Covered:
    """Return the copy that the series' run is to read, or raise BackupError."""
    covered = copy_of_series(view, series)
    if covered is None or covered.copy.node_id != series.spec.node_id:
        raise BackupError("The data were moved or removed before the backup began; run it again.")
    if why := next(obstacles(view, covered), None):
        raise BackupError(why)
    if series.run.policy.consistency == BackupPolicy.CONSISTENCY_STOP:
        if is_used_elsewhere(view, covered.volume, covered.copy.node_id):
            raise BackupError("Tasks on several nodes write this shared folder; run them on one, or use 'live'.")
        for task in tasks_with(view, name_of(series), series.spec.node_id):
            service = view.services.get(task.service_id)
            if task.spec.HasField("standalone") or (service and is_job(service.spec)):
                raise BackupError("A job or a standalone container has the data; wait for its end, or use 'pause'.")
    return covered


def store_request(view: View, series: BackupSeries, *, as_files: bool = False) -> StoreSnapshotRequest:
    """Return the request for the series' run, without the repository, or raise BackupError.

    With `as_files`, it asks for a database's files of one moment in place of its dump.
    """
    covered = ready_copy(view, series)
    run, copy = series.run, covered.copy
    request = StoreSnapshotRequest(id=run.id, volume=name_of(series), data_id=copy.id, live=not run.policy.consistency)
    request.cluster_id = view.cluster.id if view.cluster else ""
    tasks = tasks_with(view, name_of(series), copy.node_id)
    if run.policy.consistency == BackupPolicy.CONSISTENCY_PAUSE:
        request.pause_task_ids.extend(task.id for task in tasks if is_pausable(task))
    commands = {} if as_files else commands_of(run.policy)
    own = [task for task in tasks if task.service_annotations.name == run.service]
    if commands and not own and run.policy.database_is_guessed:
        raise BackupError(f"No task of service {run.service} runs.")
    if commands and not own:  # the files of a stopped service are at rest, and stand in for its dump
        request.live = False
    elif commands:
        # An unready member may lag behind, and its dump would pass for a recent one.
        task = next((task for task in own if takes_commands(view, task) and not task.status.unready), None)
        if task is None:
            raise BackupError(f"No task of service {run.service} is ready to run its commands; check the service.")
        for key in commands.keys() - {"load"}:
            command = TaskCommand(task_id=task.id, command=commands[key].command)
            if key == "dump":
                request.dump.CopyFrom(command)
                request.dump.env.extend(recipe_env(run.policy, task.spec.container))
            else:
                getattr(request, key).append(command)
    if request.live and (as_files or pauses_briefly(run.policy)):
        request.of_one_moment = True
        request.writer_task_ids.extend(task.id for task in writers_of(view, covered))
    return request


def takes_commands(view: View, task: Task) -> bool:
    """Say whether the task runs, and has no privilege that its service has dropped: commands come with the new spec."""
    service = view.services.get(task.service_id)
    if service is None or not task.status.state == task.desired_state == TASK_STATE_RUNNING:
        return False
    if task.status.container.run.phase == RunStatus.PHASE_EXITED:  # a stopped container keeps its task
        return False
    if task.spec == service.spec.task:
        return True
    policy, roots = strictest_policy(view, name_of(service))
    return set(privileges(task.spec, policy, roots)) <= set(privileges(service.spec.task, policy, roots))

"""Decides which release's files a written folder has, since all its tasks share one volume.

It has the files that were deployed last. If the update to them fails while tasks of an earlier release are left or
come back, it has theirs again. Tasks with any other files get the folder as `withheld`, and leave it as it is.

The task that is the first to bring a deploy's files fails if a conflict has arisen since the deploy was checked.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import cache, partial
from itertools import groupby

from swarm_api.kinds import SERVICE, STACK, TASK
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import FolderOrders, Service, Task, UpdateStatus
from swarm_api.spec.project_folders import files_digest, filled_mounts, folder_of_mount
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.states import is_failure, is_wanted
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_RUNNING

from swarm_manager.core.data.file_conflicts import refuses_conflicts
from swarm_manager.core.data.project_folders import has_volume
from swarm_manager.core.orchestrate.dependencies.update_blockers import blocking_service
from swarm_manager.core.orchestrate.slots.reconciler import created_ns
from swarm_manager.core.orchestrate.specs.roles import runs_once
from swarm_manager.core.releases import release_of, release_of_task, revisions_of, specs_in_use
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View

_ROLLBACK_STATES = (
    UpdateStatus.STATE_ROLLBACK_STARTED,
    UpdateStatus.STATE_ROLLBACK_PAUSED,
    UpdateStatus.STATE_ROLLBACK_COMPLETED,
)


def _digests(spec: TaskSpec) -> dict[str, str]:
    """Return the digest of the files that a task brings, by folder."""
    container = spec.container
    mounts = filter(folder_of_mount, filled_mounts(container)) if container.mounts else ()
    return {folder_of_mount(mount): files_digest(container, mount) for mount in mounts}


def _folders_of(service: Service) -> set[str]:
    return {folder for spec in specs_in_use(service) for folder in _digests(spec.task)}


_by_folder = Lookup(SERVICE, _folders_of)


def give_folder_orders(txn: PlanningTransaction, service_ids: Iterable[str], covers: Callable[[str], bool]) -> None:
    """Bring the orders up to date for these services, and for those that share a written folder with them."""
    if not txn.volumes:
        return
    services = filter(None, map(txn.services.get, service_ids))
    folders = {folder for service in services for folder in _folders_of(service) if has_volume(txn, folder)}
    due_files = cache(partial(_due_files, txn))
    for service_id in sorted(filter(covers, {service.id for service in _by_folder.find(txn, *folders)})):
        if _awaits_version(txn, txn.services[service_id]):
            continue
        service = _with_records(txn, txn.services[service_id])
        has_new_files = cache(partial(_has_new_files, txn, service))
        for task in _present_tasks(txn, service):
            written = {folder: digest for folder, digest in _digests(task.spec).items() if has_volume(txn, folder)}
            orders = FolderOrders(
                withheld=sorted(name for name in written if due_files(name) not in ("", written[name]))
            )
            if any(_is_taken_back(txn, service, task, folder) for folder in orders.withheld):
                orders.is_taken_back = True
            if _has_started(task):  # other orders would make its node merge the files again
                is_first = task.folders.fails_on_conflict
            else:
                is_first = _digests(task.spec) == _digests(service.spec.task) and has_new_files()
            if is_first:
                orders.fails_on_conflict = True
            if _is_to_overwrite(service, task):
                orders.overwrite.CopyFrom(service.file_overwrite)
            if written and not (task.HasField("folders") and task.folders == orders):
                ordered = copy_of(task)
                ordered.folders.CopyFrom(orders)
                txn.put(TASK.number, ordered)


def _has_started(task: Task) -> bool:
    return task.status.HasField("running_since") or task.status.state in (TASK_STATE_RUNNING, TASK_STATE_COMPLETE)


def _has_new_files(view: View, service: Service) -> bool:
    """Say whether a deploy, and no rollback, has given the service files with which none of its tasks has started."""
    if not refuses_conflicts(view) or service.update_status.state in _ROLLBACK_STATES:
        return False
    stack = view.named(STACK, service.spec.annotations.labels.get(STACK_LABEL, ""))
    if stack is not None and stack.history and stack.history[0].restores:
        return False
    files = _digests(service.spec.task)
    started = filter(_has_started, view.tasks_of_service(service.id).values())
    return all(_digests(task.spec) != files for task in started)


def _awaits_version(txn: PlanningTransaction, service: Service) -> bool:
    """Say whether this plan rolls back the service or a fellow. Only its commit makes those files the latest."""
    fellows = _by_folder.find(txn, *_folders_of(service))
    return any(fellow.spec != txn.base.services.get(fellow.id, fellow).spec for fellow in fellows)


def runs_without_its_files(view: View, service: Service) -> bool:
    """Say whether the service has its release, while a fellow has given their folder the files of another."""
    if service.update_status.failed:
        return False
    tasks = (task for task in _present_tasks(view, service) if task.folders.withheld)
    return any(_digests(task.spec) == _digests(service.spec.task) for task in tasks)


def _present_tasks(view: View, service: Service) -> list[Task]:
    return [task for task in view.tasks_of_service(service.id).values() if is_wanted(task) and is_live(task)]


def _sharing(view: View, folder: str) -> list[Service]:
    """Return the services that have files for the folder. A one-off counts until it has ended."""
    services = (
        one for one in _by_folder.find(view, folder) if folder in _digests(one.spec.task) and not one.pending_delete
    )
    return [service for service in services if not service.spec.task.one_off or _present_tasks(view, service)]


def _due_files(view: View, folder: str) -> str:
    """Return the digest of the files that the folder is to have; empty if no service has any."""
    services = _sharing(view, folder)
    return _digests(spec_with_due_files(view, folder, services))[folder] if services else ""


def spec_with_due_files(view: View, folder: str, services: Sequence[Service]) -> TaskSpec:
    """Return a spec with the latest files of these services, or the latest that still run if those have failed."""
    spec = _latest_spec(folder, services)
    latest = _digests(spec)[folder]
    updated = [service for service in services if _digests(service.spec.task)[folder] == latest]
    # With the earlier files, a migration would report a success that is not one.
    if any(_is_migrating(view, service) for service in updated) or not any(
        _has_failed_release(view, one) for one in updated
    ):
        return spec
    running: dict[int, TaskSpec] = {}  # by the version that brought their files
    for service in services:
        if service in updated and not _has_failed_release(view, service):  # its update goes on
            continue
        earlier = (task for task in _present_tasks(view, service) if _digests(task.spec).get(folder, latest) != latest)
        if oldest := min(earlier, key=lambda task: task.spec_version.index, default=None):
            running[_since(service, folder, oldest.spec)] = oldest.spec
    return running[max(running)] if running else spec


def _latest_spec(folder: str, services: Sequence[Service]) -> TaskSpec:
    return max(services, key=lambda service: (_since(service, folder, service.spec.task), service.id)).spec.task


def _is_migration(view: View, service: Service) -> bool:
    return runs_once(view, service) and not service.spec.HasField("schedule")


def _is_migrating(view: View, service: Service) -> bool:
    return _is_migration(view, service) and any(map(_may_run, _present_tasks(view, service)))


def _has_failed_release(view: View, service: Service) -> bool:
    if not _is_migration(view, service):
        return service.update_status.failed or blocking_service(view, service) is not None
    ended = (task for task in view.tasks_of_service(service.id).values() if not is_live(task))
    last = max(ended, key=created_ns, default=None)
    return last is not None and is_failure(last.status)


def _is_taken_back(view: View, service: Service, task: Task, folder: str) -> bool:
    """Say whether the task has yet to start, and the withheld folder would have its files if its update had worked."""
    if not service.update_status.failed or task.status.state >= TASK_STATE_RUNNING:
        return False
    return _digests(task.spec)[folder] == _digests(_latest_spec(folder, _sharing(view, folder)))[folder]


def _may_run(task: Task) -> bool:
    return is_assigned(task) and task.desired_state >= TASK_STATE_RUNNING


def _since(service: Service, folder: str, spec: TaskSpec) -> int:
    """Return the version of the state at which the service last got the files of this spec."""
    digest = _digests(spec)[folder]
    if recorded := service.folder_versions.since.get(f"{folder}.{digest}"):
        return recorded
    runs = groupby(reversed(revisions_of(service)), lambda revision: _digests(revision.spec.task).get(folder))
    return next((min(one.version.index for one in run) for files, run in runs if files == digest), 0)


def _is_to_overwrite(service: Service, task: Task) -> bool:
    """A task that ran before the consent may have the files open."""
    consent = service.file_overwrite
    return bool(consent.paths) and created_ns(task) >= consent.asked_ns and release_of_task(task) == consent.release


def _with_records(txn: PlanningTransaction, service: Service) -> Service:
    """Note since when the service has files that differ from a fellow's, and end a consent that was carried out."""
    changed = copy_of(service)
    changed.ClearField("folder_versions")
    for folder, digest in _digests(service.spec.task).items():
        if any(_digests(fellow.spec.task)[folder] != digest for fellow in _sharing(txn, folder)):
            changed.folder_versions.since[f"{folder}.{digest}"] = _since(service, folder, service.spec.task)
    if service.HasField("file_overwrite"):
        wanted = filter(is_wanted, txn.tasks_of_service(service.id).values())
        is_over = all(_is_to_overwrite(service, task) and task.status.state >= TASK_STATE_RUNNING for task in wanted)
        if is_over or release_of(service.spec) != service.file_overwrite.release:
            changed.ClearField("file_overwrite")
    if changed != service:
        txn.put(SERVICE.number, changed)
    return changed

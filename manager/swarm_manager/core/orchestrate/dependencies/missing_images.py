"""Holds back the updates of a deploy while the new image of one of its services is nowhere to be found.

Theory of operation
    The release that works would stay in that service's place.  But the others would change around it, such as a
    database with a new password.  So the deploy notes in their updates whose images they await.

    A service that lacks its image cannot try to get it before its dependencies are updated, so the deploy pauses its
    update.  The others go on when it is corrected or resumed.  A new service or a job has no update, and keeps
    trying, so the others go on once it has started or has another image.  If it needs a service that the deploy
    updates, it could never try: that update is paused instead.
"""

from collections.abc import Collection, Iterator

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, UpdateConfig

from swarm_manager.core.orchestrate.dependencies.blocker import Blocker, BlockerKind
from swarm_manager.core.orchestrate.dependencies.graph import all_dependencies
from swarm_manager.core.orchestrate.specs.spec_changes import is_replacing, is_switched_off
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import has_started
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.update_states import ROLLING_BACK

_ByName = dict[str, Service]

_by_awaited_service = Lookup(SERVICE, lambda service: service.update_status.awaits_images_of)


def hold_for_missing_images(view: View, written: Collection[Service], lacking: Collection[str], now: Timestamp) -> None:
    """Change the services that a deploy writes. `lacking` names those whose images no node or registry has."""
    if not lacking:
        return
    updated = {name_of(service): service for service in written if _is_updated(view, service)}
    pruned = [service for service in written if service.pending_delete]
    staying = {name_of(service): service for service in written if not service.pending_delete}
    without_image = filter(None, (staying.get(name) or view.named(SERVICE, name) for name in lacking))
    stuck = [service for service in without_image if _leaves_old_release(view, service, staying, updated, pruned)]
    stuck_names = set(map(name_of, stuck))
    is_awaited = any(services_awaiting_image(view, service.id) for service in stuck)
    lacks_several = len(set(map(_image, stuck))) > 1
    if not (is_awaited or lacks_several or pruned or updated.keys() - stuck_names):
        return
    paused = {name: service for service in stuck for name in _updates_to_pause(view, service, staying, updated)}
    for service in stuck:
        for name in updated.keys() - stuck_names - paused.keys():
            _hold(updated[name], service, now)
        if name_of(service) in staying:
            service.missing_image = service.spec.task.container.image
    for name, service in paused.items():
        _pause(updated[name], service, now)
    # Images may arrive one by one, and the first must not go live alone.
    resumable = [service for service in stuck if name_of(service) in paused and _working_tasks(view, service)]
    for name, service in paused.items():
        others = (other.id for other in resumable if _image(other) != _image(service))
        updated[name].update_status.awaits_images_of.extend(others)


def awaited_images(view: View, service: Service) -> Iterator[Blocker]:
    """Yield the services of the same deploy for whose images this one's update waits."""
    for other in _awaited_services(view, service):
        if _is_still_stuck(view, other):
            yield Blocker(BlockerKind.IMAGE_MISSING, name_of(other), other)


def rolled_back_without_image(view: View, service: Service) -> str:
    """Name a service that went back to an earlier version while this one's update awaited its image; empty if none."""
    undone = (other for other in _awaited_services(view, service) if other.update_status.state in ROLLING_BACK)
    return next(map(name_of, undone), "")


def services_awaiting_image(view: View, service_id: str) -> set[str]:
    """Return the services whose updates may wait for this one's image."""
    return {service.id for service in _by_awaited_service.find(view, service_id)}


def has_run_with(view: View, service: Service, image: str) -> bool:
    """Say whether one of the service's tasks runs or has run with an image of this name."""
    tasks = view.tasks_of_service(service.id).values()
    return any(task.spec.container.image == image and _has_run(task) for task in tasks)


def _image(service: Service) -> str:
    return service.spec.task.container.image


def _has_run(task: Task) -> bool:
    return has_started(task) or task.status.HasField("running_since") or task.status.state == TASK_STATE_COMPLETE


def _hold(service: Service, stuck: Service, now: Timestamp) -> None:
    status = service.update_status
    if status.state != UpdateStatus.STATE_UPDATING:
        status.CopyFrom(UpdateStatus(state=UpdateStatus.STATE_UPDATING, started_at=now, message="update in progress"))
    if stuck.id not in status.awaits_images_of:
        status.awaits_images_of.append(stuck.id)


def _updates_to_pause(view: View, stuck: Service, staying: _ByName, updated: _ByName) -> set[str]:
    """Name the service itself if it has an update, and else the updated services that it needs."""
    if name_of(stuck) in updated:
        return {name_of(stuck)}
    needed = all_dependencies(stuck, lambda name: staying.get(name) or view.named(SERVICE, name))
    return set(map(name_of, needed)) & updated.keys()


def _pause(service: Service, stuck: Service, now: Timestamp) -> None:
    image = stuck.spec.task.container.image
    message = f"update paused before it began: no node has or can pull the image {image}"
    paused = UpdateStatus(state=UpdateStatus.STATE_PAUSED, started_at=now, message=message, failed=True)
    paused.resumes_with_image_of = stuck.id
    service.update_status.CopyFrom(paused)


def _awaited_services(view: View, service: Service) -> Iterator[Service]:
    others = filter(None, map(view.services.get, service.update_status.awaits_images_of))
    return (other for other in others if not (other.pending_delete or other.retiring.pruned))


def _is_still_stuck(view: View, service: Service) -> bool:
    image = service.spec.task.container.image
    if image != service.missing_image or is_switched_off(service.spec) or has_run_with(view, service, image):
        return False
    return service.update_status.failed or is_job(service.spec) or not _working_tasks(view, service)


def _is_updated(view: View, service: Service) -> bool:
    """Say whether the write begins or resumes an update of the service."""
    old = view.services.get(service.id)
    if old is None or service.pending_delete or service.HasField("canary") or is_job(service.spec):
        return False
    is_resumed = old.update_status.failed and service.update_status.state == UpdateStatus.STATE_UPDATING
    return (is_resumed or is_replacing(old.spec, service.spec)) and not is_switched_off(service.spec)


def _leaves_old_release(
    view: View, service: Service, staying: _ByName, updated: _ByName, pruned: list[Service]
) -> bool:
    """Say whether a release that works would stay: the service's own, or that of a pruned service or a caller."""
    if service.spec.update.failure_action != UpdateConfig.FAILURE_ACTION_PAUSE:
        return False
    if services_awaiting_image(view, service.id):
        return True
    tasks = _working_tasks(view, service)
    if not tasks:
        # Any other may call a new service. A guess pauses no update, for the image may still arrive.
        is_free = service.id not in view.services and not _updates_to_pause(view, service, staying, updated)
        callers = (other for other in updated.values() if is_free or name_of(service) in _needs(other))
        tasks = [task for other in (*pruned, *callers) for task in _working_tasks(view, other)]
    elif name_of(service) not in updated and not is_job(service.spec):
        return False
    # The nodes of a task that was pulled without a pin may have a login or a route that the managers lack.
    containers = (task.spec.container for task in tasks)
    return any(old.image_pin or old.pull_policy == old.PULL_POLICY_NEVER for old in containers)


def _working_tasks(view: View, service: Service) -> list[Task]:
    """Return the tasks that serve, or that have done their work, as a migration has."""
    tasks = view.tasks_of_service(service.id).values()
    return [task for task in tasks if view.is_ready(task) or task.status.state == TASK_STATE_COMPLETE]


def _needs(service: Service) -> set[str]:
    return {need.service for need in service.spec.depends_on}

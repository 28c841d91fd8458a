"""Pauses all updates of a deploy if the new image of one service is nowhere to be found.

Its own old tasks would run on.  But the others would change around them, such as a database with a new password.
"""

from collections.abc import Collection, Iterable

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.modes import is_job
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, UpdateConfig

from swarm_manager.core.orchestrate.spec_changes import is_replacing, is_switched_off
from swarm_manager.core.state.snapshot import View


def pause_for_missing_images(
    view: View, written: Collection[Service], lacking: Collection[str], now: Timestamp
) -> None:
    """Change the services that a deploy writes. `lacking` names those whose images no node or registry has."""
    if not lacking or cluster_version(view.cluster) < Release(0, 5):
        return
    updated = [service for service in written if _is_updated(view, service)]
    pruned = [service for service in written if service.pending_delete]
    by_name = {name_of(service): service for service in written if not service.pending_delete}
    without_image = filter(None, (by_name.get(name) or view.named(SERVICE, name) for name in lacking))
    stuck = [service for service in without_image if _leaves_old_release(view, service, updated, pruned)]
    changes_others = bool(pruned) or any(service not in stuck for service in updated)
    if not (stuck and changes_others):
        return
    message = f"update paused before it began: no node has or can pull {_images_of(stuck)}"
    for service in updated:
        paused = UpdateStatus(state=UpdateStatus.STATE_PAUSED, started_at=now, message=message, failed=True)
        service.update_status.CopyFrom(paused)


def _is_updated(view: View, service: Service) -> bool:
    """Say whether the write begins or resumes an update of the service."""
    old = view.services.get(service.id)
    if old is None or service.pending_delete or service.HasField("canary") or is_job(service.spec):
        return False
    is_resumed = old.update_status.failed and service.update_status.state == UpdateStatus.STATE_UPDATING
    return (is_resumed or is_replacing(old.spec, service.spec)) and not is_switched_off(service.spec)


def _leaves_old_release(view: View, service: Service, updated: list[Service], pruned: list[Service]) -> bool:
    """Say whether a release that works would stay in the service's place: its own, or that under an earlier name."""
    is_awaited = not is_switched_off(service.spec) and not service.spec.HasField("schedule")
    if not is_awaited or service.spec.update.failure_action != UpdateConfig.FAILURE_ACTION_PAUSE:
        return False
    tasks = _working_tasks(view, service)
    if not tasks:
        tasks = [task for old in pruned for task in _working_tasks(view, old)]
    elif service not in updated and not is_job(service.spec):
        return False
    # The nodes of a task that was pulled without a pin may have a login or a route that the managers lack.
    containers = (task.spec.container for task in tasks)
    return any(old.image_pin or old.pull_policy == old.PULL_POLICY_NEVER for old in containers)


def _working_tasks(view: View, service: Service) -> list[Task]:
    """Return the tasks that serve, or that have done their work, as a migration has."""
    tasks = view.tasks_of_service(service.id).values()
    return [task for task in tasks if view.is_ready(task) or task.status.state == TASK_STATE_COMPLETE]


def _images_of(services: Iterable[Service]) -> str:
    return ", ".join(f"the image {service.spec.task.container.image} of {name_of(service)}" for service in services)

"""A failed update is tried again when something comes that it may only have lacked: its image, or its migration.

A user's pause stands, and so does the failure action `pause`.
"""

from collections.abc import Iterator
from hashlib import sha256
from itertools import filterfalse
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
)

from swarm_manager.core.orchestrate.readiness.proofs import is_overdue
from swarm_manager.core.orchestrate.slots.early_checks import monitored_since_ns
from swarm_manager.core.orchestrate.specs.spec_changes import monitor_ns
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of, is_live, stack_of, was_proven
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.core.state.update_states import PAUSED, ROLLING_BACK

_AWAITS_IMAGE, _MAY_AWAIT_MIGRATION = "awaits an image", "may await a migration"
_MAX_RETRIES_AFTER_COMMANDS = 3  # a command may have the time among its arguments
_MAX_FAILED_PULLS = 4  # of a migration, whose node may be unable to pull what a manager finds


def _traits(service: Service) -> Iterator[str]:
    if service.update_status.resumes_with_image_of:
        yield _AWAITS_IMAGE
    if service.update_status.state == UpdateStatus.STATE_UPDATING and service.spec.depends_on:
        yield _MAY_AWAIT_MIGRATION


_by_trait = Lookup(SERVICE, lambda service: list(_traits(service)))


def resume(status: UpdateStatus, message: str, at: Timestamp) -> None:
    """Let a paused update or rollback go on. Earlier failures do not pause it again."""
    status.state = status.STATE_ROLLBACK_STARTED if status.state in ROLLING_BACK else status.STATE_UPDATING
    status.resumed_at.CopyFrom(at)
    status.failed = False
    status.message = message
    status.ClearField("resumes_with_image_of")
    status.ClearField("stays_paused")
    status.ClearField("retry_earned_by")


def can_retry(view: View, service: Service) -> bool:
    """Say whether the update has failed, and left no slot dead: a resume would pass over that, and risk the next."""
    if not service.update_status.failed or service.update_status.state not in PAUSED:
        return False
    return all(is_live(task) for task in view.tasks_of_service(service.id).values() if is_wanted(task))


def _may_resume_by_itself(service: Service) -> bool:
    status = service.update_status
    is_to_stay = status.stays_paused or service.spec.update.only_pauses or service.pending_delete
    return status.failed and status.state == status.STATE_PAUSED and not is_to_stay


class AwaitedImage(NamedTuple):
    """An image with which an update would go on."""

    paused_id: str
    owner: str  #: the name of the service that has the image, whose login counts
    image: str
    may_pull: bool
    tried_for_s: int  #: from the update's start to its last resumption


def images_to_look_for(view: View) -> Iterator[AwaitedImage]:
    """Yield what `leader/late_images.py` keeps asking for."""
    for service in filter(_may_resume_by_itself, _by_trait.find(view, _AWAITS_IMAGE)):
        owner = view.services.get(service.update_status.resumes_with_image_of)
        if owner is not None and not owner.pending_delete and owner.update_status.state not in ROLLING_BACK:
            yield _image_of(owner, service)
    for dependent in _by_trait.find(view, _MAY_AWAIT_MIGRATION):
        needs = (need for need in dependent.spec.depends_on if need.condition == need.CONDITION_COMPLETED)
        for migration in filter(None, (view.referred_to(SERVICE, need.service) for need in needs)):
            if migration.update_status.state not in PAUSED and _left_without_image(view, migration):
                yield _image_of(migration, migration)


def awaits_image(view: View, service: Service) -> bool:
    """Say whether the service goes on by itself when an image arrives."""
    return any(awaited.paused_id == service.id for awaited in images_to_look_for(view))


def changed_by_image(view: View, arrived: AwaitedImage, at: Timestamp) -> Iterator[Service | Task]:
    """Yield the resumed service, and the tasks that lacked the image: they are replaced whatever their policy."""
    if arrived not in images_to_look_for(view):
        return
    service = copy_of(view.services[arrived.paused_id])
    for task in map(copy_of, _left_without_image(view, service)):
        task.desired_state = TASK_STATE_SHUTDOWN
        yield task
    if service.update_status.state in PAUSED:
        resume(service.update_status, f"update resumed, because the image {arrived.image} has arrived", at)
        yield service


def lacks_image(task: Task) -> bool:
    """Say whether the task was rejected because its node could not get the image."""
    return task.status.pull_failed or task.status.image_refused  # a status that 0.5 stored has only the latter


def _image_of(owner: Service, paused: Service) -> AwaitedImage:
    container = owner.spec.task.container
    may_pull = container.pull_policy != container.PULL_POLICY_NEVER
    tried_for_s = max(paused.update_status.resumed_at.seconds - paused.update_status.started_at.seconds, 0)
    return AwaitedImage(paused.id, name_of(owner), container.image, may_pull, tried_for_s)


def _left_without_image(view: View, service: Service) -> list[Task]:
    """Return the tasks that could not get the service's image, and still hold their slots."""
    image = service.spec.task.container.image
    rejected = filter(lacks_image, view.tasks_of_service(service.id).values())
    tries = [task for task in rejected if task.spec.container.image == image]
    return list(filter(is_wanted, tries)) if len(tries) < _MAX_FAILED_PULLS else []


def record_successful_command(txn: PlanningTransaction, one_off: Service) -> None:
    """Let an unfinished release have one more try, if a user's command has just succeeded with that release.

    Example: `up -d && run web migrate`, where the new `web` and its `worker` exit until their database is migrated.
    A slow `web` may exit after the command's service is gone, so each update keeps the fact.
    """
    if not any(task.status.state == TASK_STATE_COMPLETE for task in txn.tasks_of_service(one_off.id).values()):
        return
    release = _of_same_release(txn, one_off)
    if not any(map(_is_unfinished, release)):
        return
    for service in release:
        if _earns_retry(one_off, service.update_status):
            changed = copy_of(service)
            changed.update_status.retry_earned_by = _command_digest(one_off)
            txn.put(SERVICE.number, changed)


def retry_after_command(txn: PlanningTransaction, service_id: str) -> None:
    """Resume the crashed updates for which a command has earned another try.

    Those of a stack go on together: alone, a service would fall back again with a dependency that is still paused.
    """
    service = txn.services.get(service_id)
    if service is None or not _is_owed_retry(txn, service):
        return
    members = members_of(txn, SERVICE, stack_of(service)) if stack_of(service) else [service]
    owed = [member for member in members if _is_owed_retry(txn, member)]
    if any(_may_still_fail(txn, member) for member in owed):
        return
    for resumed in map(copy_of, owed):
        status = resumed.update_status
        status.retried_after.append(status.retry_earned_by)
        resume(status, "update resumed, because a command has succeeded with its release", txn.now)
        txn.put(SERVICE.number, resumed)


def _is_owed_retry(view: View, service: Service) -> bool:
    if not service.update_status.retry_earned_by or not _may_resume_by_itself(service):
        return False
    return can_retry(view, service) and _has_run_and_ended(view, service)


def _may_still_fail(txn: PlanningTransaction, service: Service) -> bool:
    """Say whether a resume would come too early. It excuses only the failures before it.

    A task that began before the migration can crash until it has shown that it works, and is past its monitoring.
    """
    tried = list(_tasks_of_release(txn, service))
    if any(map(_is_starting, tried)):
        return True
    ended_ns = [ns(task.status.timestamp) for task in tried if not is_wanted(task)]
    monitored_ns = [monitored_since_ns(task) + monitor_ns(service) for task in tried if is_wanted(task)]
    last_ns = max(ended_ns + monitored_ns)
    if last_ns < txn.now_ns:
        return False
    txn.wake(service.id, last_ns + 1)
    return True


def _is_starting(task: Task) -> bool:
    has_begun = task.status.state in (TASK_STATE_STARTING, TASK_STATE_RUNNING)
    return has_begun and is_wanted(task) and not was_proven(task) and not is_overdue(task)


def _is_unfinished(service: Service) -> bool:
    return service.update_status.state == UpdateStatus.STATE_UPDATING or _may_resume_by_itself(service)


def _earns_retry(one_off: Service, status: UpdateStatus) -> bool:
    """Say whether the command is news to the update. A try can cost uptime, so a repeat, as from cron, earns none."""
    if status.state == status.STATE_NONE or status.retry_earned_by:
        return False
    if _command_digest(one_off) in status.retried_after or len(status.retried_after) >= _MAX_RETRIES_AFTER_COMMANDS:
        return False
    return ns(one_off.meta.created_at) > max(ns(status.started_at), ns(status.resumed_at))


def _command_digest(one_off: Service) -> str:
    container = one_off.spec.task.container
    return sha256("\0".join([*container.command, *container.args]).encode()).hexdigest()[:16]


def _of_same_release(view: View, one_off: Service) -> list[Service]:
    """Return the services of the command's stack that have its image, or were changed together with its service."""
    origin = view.named(SERVICE, name_of(one_off).rpartition("_run_")[0])
    if not stack_of(one_off):
        return [origin] if origin else []
    return [
        member
        for member in members_of(view, SERVICE, stack_of(one_off))
        if member.spec.task.container.image == one_off.spec.task.container.image
        or (origin is not None and member.spec_version == origin.spec_version)
    ]


def _has_run_and_ended(view: View, service: Service) -> bool:
    """Say whether the new release has crashed, or has worked until it fell back with a dependency."""
    tried = _tasks_of_release(view, service)
    return any(task.status.state == TASK_STATE_FAILED or (was_proven(task) and not is_wanted(task)) for task in tried)


def _tasks_of_release(view: View, service: Service) -> Iterator[Task]:
    return filterfalse(outdated_test(view, service), view.tasks_of_service(service.id).values())

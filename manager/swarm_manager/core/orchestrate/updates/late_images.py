"""An update that could not begin for lack of an image goes on when that image arrives.

A user's pause stands, and so does the failure action `pause`.
"""

from collections.abc import Iterator
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_SHUTDOWN,
)

from swarm_manager.core.orchestrate.updates.resuming import resume
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.update_states import PAUSED, ROLLING_BACK

_AWAITS_IMAGE, _MAY_AWAIT_MIGRATION = "awaits an image", "may await a migration"
_MAX_FAILED_PULLS = 4  # of a migration, whose node may be unable to pull what a manager finds


def _traits(service: Service) -> Iterator[str]:
    if service.update_status.resumes_with_image_of:
        yield _AWAITS_IMAGE
    if service.update_status.state == UpdateStatus.STATE_UPDATING and service.spec.depends_on:
        yield _MAY_AWAIT_MIGRATION


_by_trait = Lookup(SERVICE, lambda service: list(_traits(service)))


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

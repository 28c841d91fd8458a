"""Which release a task gets that no update asks for: a slot keeps its release until the update reaches it.

A replacement gets the release of the task that it replaces.  A new slot gets the service's spec, or, while the update
is paused or waits for a dependency, the release from before it.

A task of an update names the release that its slot had as its *fallback*, which stays held until the update is over.
The slot loses its fallback once the new release has run on their common data, because old code could damage those.
That does not hold for a written folder of the project which the release has changed: it takes its files with it.
"""

from swarm_api.objects_pb2 import Fallback, Service, SpecRevision, Task
from swarm_api.spec.project_folders import files_digest, filled_mounts, folder_of_mount, folder_of_volume
from swarm_api.specs_pb2 import ContainerSpec, TaskSpec
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_REJECTED, TASK_STATE_RUNNING, Mount

from swarm_manager.core.data.damage import convertible_data, data_at_risk
from swarm_manager.core.orchestrate.specs.task_template import cluster_attachments
from swarm_manager.core.orchestrate.volumes.handover import has_heir
from swarm_manager.core.releases import (
    held_revisions,
    is_admitted,
    oldest_held,
    release_of,
    release_of_task,
)
from swarm_manager.core.state.objects import data_references, is_assigned, is_live
from swarm_manager.core.state.snapshot import View


def kept_revision(view: View, service: Service, slot_number: int, replaces: Task | None) -> SpecRevision | None:
    """Return the earlier spec that the slot's next task gets; None if it gets the service's present one."""
    held = held_revisions(service)
    if not held:
        return None
    revision = None
    if replaces is not None:
        release = release_of_task(replaces)
        if release == release_of(service.spec) or (is_assigned(replaces) and has_heir(view, replaces)):
            return None
        revision = held.get(release)
    if revision is None and service.rollout.stalled:
        revision = _for_new_slot(service, slot_number)
    return revision if revision is not None and _can_start(view, revision) else None


def new_fallback(service: Service, release: bytes, data: str, new: TaskSpec, old: TaskSpec) -> Fallback:
    """Return the fallback from `new` to the release of `old`, both of which write `data`."""
    changed = _changed_folders(new.container, old.container)
    if not (data and changed) or new.container.image != old.container.image:
        return Fallback(release=release, data=data)
    # A folder of code often goes into a built image too. With any other folder, another image may be an upgrade.
    is_same_program = new.container.image_pin == old.container.image_pin or any(
        one.has_tracked_files for one in changed
    )
    folders = set(map(folder_of_mount, changed))
    written = {data, *convertible_data(new)}
    other_data = {name for name in written if (folder_of_volume(name) or name) not in folders}
    runs_on_in_other_slots = service.spec.replicated.replicas > 1
    has_other_data = data in other_data or data_at_risk(other_data, old)
    if is_same_program and written != other_data and (runs_on_in_other_slots or not has_other_data):
        return Fallback(release=release, returns_files=True)
    return Fallback(release=release, data=data)


def _changed_folders(new: ContainerSpec, old: ContainerSpec) -> list[Mount]:
    had = {folder_of_mount(mount): files_digest(old, mount) for mount in filled_mounts(old)}
    common = (mount for mount in filled_mounts(new) if folder_of_mount(mount) in had)
    return [mount for mount in common if had[folder_of_mount(mount)] != files_digest(new, mount)]


def has_fallback(service: Service, task: Task) -> bool:
    """Say whether the task's slot could still take its earlier release again."""
    if not task.HasField("fallback") or has_run_on_data(task):
        return False
    return any(held.id == task.fallback.release for held in service.rollout.held)


def has_run_on_data(task: Task) -> bool:
    """Say whether the task has run on the data of its fallback, or has ended in a way that leaves it open."""
    status, container = task.status, task.status.container
    if not task.fallback.data or status.state == TASK_STATE_REJECTED or task.turn == Task.TURN_MISSED:
        return False
    if status.HasField("running_since") or container.pid or container.exit_code or status.interrupted:
        return True
    # The engine refuses to start a mistyped command, for one.
    was_refused = status.state == TASK_STATE_FAILED and bool(container.container_id) and not status.unhealthy
    return not (is_live(task) or was_refused)


def fallback_revision(view: View, service: Service, task: Task) -> SpecRevision | None:
    """Return the earlier spec that can take the task's place now."""
    may_be_starting = is_live(task) and is_assigned(task) and task.desired_state >= TASK_STATE_RUNNING
    if not has_fallback(service, task) or (task.fallback.data and may_be_starting):
        return None
    revision = held_revisions(service).get(task.fallback.release)
    return revision if revision is not None and _can_start(view, revision) else None


def _for_new_slot(service: Service, number: int) -> SpecRevision | None:
    with_data = [held for held in service.rollout.held if held.slots]
    for held in with_data:
        if number in held.slots:
            return held_revisions(service).get(held.id)
    if with_data and is_admitted(service, service.spec):
        return None  # the update may have reached this slot before a stop, and old code must not get newer data
    return oldest_held(service)


def _can_start(view: View, revision: SpecRevision) -> bool:
    """Say whether the networks, secrets and configs of an earlier spec still exist."""
    task = revision.spec.task
    networks = (view.networks.get(attachment.target) for attachment in cluster_attachments(task))
    if any(network is None or network.pending_delete for network in networks):
        return False
    return all(data_id in view.secrets or data_id in view.configs for data_id in data_references(task.container))

"""Which release a task gets that no update asks for: a slot keeps its release until the update reaches it.

A replacement gets the release of the task that it replaces.  A new slot gets the service's spec, or, while the update
is paused or waits for a dependency, the release from before it. A one-shot always gets the service's spec.

A task of an update names the release that its slot had as its *fallback*, which stays held until the update is over.

Old code could damage data that the new release has converted. So once that has run on their common data, the slot falls
back only if, for each volume or folder, one of these holds:

* The old release still works on that same copy.
* Every task of the new release there has stopped, and its node has found the data unchanged. That includes those of
  other slots and services, such as a migration (`slot_data/newer_writers.py`).

A written folder of the project which the release has changed is no obstacle: the release takes its files with it.
"""

from enum import IntEnum

from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Fallback, Service, SpecRevision, Task
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.modes import is_job
from swarm_api.spec.project_folders import files_digest, filled_mounts, folder_of_mount, folder_of_volume
from swarm_api.spec.written_data import common_data
from swarm_api.specs_pb2 import ContainerSpec, TaskSpec
from swarm_api.types_pb2 import TASK_STATE_RUNNING, Mount

from swarm_manager.core.data.damage import (
    DataMount,
    changed_mounts,
    convertible_data,
    data_at_risk,
    data_mounts,
    may_have_run,
    mounts_at_risk,
    runs_code_of,
)
from swarm_manager.core.orchestrate.slots.single_runs import is_only_run
from swarm_manager.core.orchestrate.specs.roles import acts_as_one_shot
from swarm_manager.core.orchestrate.specs.task_template import cluster_attachments
from swarm_manager.core.orchestrate.volumes.handover import has_heir
from swarm_manager.core.releases import (
    held_revisions,
    is_admitted,
    oldest_held,
    release_of,
    release_of_task,
)
from swarm_manager.core.state.objects import copy_of, data_references, is_assigned, is_live, is_proven
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.update_states import COMPLETED


class Risk(IntEnum):
    """What a new release may have done to the data of a fallback."""

    NONE = 0
    OPEN = 1  #: one of its tasks may run on them, so there is no answer yet
    CHANGED = 2  #: or the node could not tell


def kept_revision(view: View, service: Service, slot_number: int, replaces: Task | None) -> SpecRevision | None:
    """Return the earlier spec that the slot's next task gets; None if it gets the service's present one."""
    held = held_revisions(service)
    if not held or _must_not_repeat(view, service, replaces):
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


def _must_not_repeat(view: View, service: Service, replaces: Task | None) -> bool:
    """Say whether an earlier release would be an old migration. A job's runs are each asked for."""
    if is_job(service.spec):
        return False
    return acts_as_one_shot(view, service) or (replaces is not None and is_only_run(view, service, replaces))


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


def has_fallback(view: View, service: Service, task: Task) -> bool:
    """Say whether the task's slot could still take its earlier release again."""
    is_held = any(held.id == task.fallback.release for held in service.rollout.held)
    return is_held and data_risk(view, service, task) is not Risk.CHANGED


def has_run_on_data(task: Task) -> bool:
    """Say whether the new release has run on the data of the task's fallback, or whether that is open."""
    return bool(task.fallback.data) and (may_have_run(task) or bool(task.fallback.tried_on_node_id))


def fallback_revision(view: View, service: Service, task: Task) -> SpecRevision | None:
    """Return the earlier spec that can take the task's place now."""
    revision = held_revisions(service).get(task.fallback.release)
    if revision is None or data_risk(view, service, task) is not Risk.NONE:
        return None
    return revision if _can_start(view, revision) else None


def next_fallback(view: View, service: Service, task: Task) -> Fallback | None:
    """Return the fallback of the slot's next attempt with the same release, which knows what this one has changed.

    One that is lost names no release. It stays until the update is over, to say why the slot does not go back.
    """
    if not task.HasField("fallback"):
        return None
    fallback = copy_of(task.fallback)
    if fallback.data and may_have_run(task):
        fallback.tried_on_node_id = task.node_id
        fallback.changed_mounts[:] = sorted(_changed_in_slot(view, task))
    revision = held_revisions(service).get(fallback.release)
    is_unanswered = bool(fallback.data) and _may_run_now(task)  # as on a node that is lost
    if revision is not None and has_fallback(view, service, task) and _can_start(view, revision) and not is_unanswered:
        return fallback
    fallback.ClearField("release")
    return fallback if fallback.tried_on_node_id and service.update_status.state not in COMPLETED else None


def data_risk(view: View, service: Service, task: Task) -> Risk:
    """Say what the new release may have done to the data of the task's fallback."""
    if not has_run_on_data(task):
        return Risk.OPEN if task.fallback.data and _may_run_now(task) else Risk.NONE
    revision = held_revisions(service).get(task.fallback.release)
    if revision is None or cluster_version(view.cluster) < Release(0, 8):  # a leader of 0.7 notes no newer writers
        return Risk.CHANGED
    old = revision.spec.task
    node_id = task.fallback.tried_on_node_id or task.node_id
    mounts = data_mounts(view, task, node_id, mounts_at_risk(task, old))
    if not mounts or task.node_id not in ("", node_id):
        return Risk.CHANGED
    unattended = (mount for mount in mounts if not _has_old_writer(view, task, old, node_id, mount))
    return max((_risk_of(view, service, task, node_id, mount) for mount in unattended), default=Risk.NONE)


def _risk_of(view: View, service: Service, task: Task, node_id: str, mount: DataMount) -> Risk:
    of_release = (note for note in service.newer_writers if note.release == task.fallback.release)
    on_node = (note for note in of_release if note.node_id in ("", node_id))
    writers = [note for note in on_node if not note.data or common_data([note.data], mount.names)]
    if mount.target in _changed_in_slot(view, task) or not all(note.task_id for note in writers):
        return Risk.CHANGED
    if _may_run_now(task) or (is_live(task) and may_have_run(task)):
        return Risk.OPEN if service.id in task.compared_for or not may_have_run(task) else Risk.CHANGED
    return Risk.OPEN if writers else Risk.NONE


def _changed_in_slot(view: View, task: Task) -> set[str]:
    return {*task.fallback.changed_mounts, *(mount.target for mount in changed_mounts(view, task))}


def _has_old_writer(view: View, task: Task, old: TaskSpec, node_id: str, mount: DataMount) -> bool:
    """Say whether the task's earlier release works on this copy now, in any slot or service of its stack."""
    stack = task.service_annotations.labels.get(STACK_LABEL)
    for other in view.tasks_on_node(node_id).values() if not view.node_is_gone(node_id) else ():
        if not is_proven(other) or other.of_job or not other.spec.container.mounts:
            continue
        if other.service_id == task.service_id:
            is_old = release_of_task(other) == task.fallback.release
        else:
            is_fellow = bool(stack) and other.service_annotations.labels.get(STACK_LABEL) == stack
            is_old = is_fellow and runs_code_of(other.spec.container, old.container, task.spec.container)
        if is_old and any((its.names, its.subpath) == (mount.names, mount.subpath) for its in data_mounts(view, other)):
            return True
    return False


def _may_run_now(task: Task) -> bool:
    return is_live(task) and is_assigned(task) and task.desired_state >= TASK_STATE_RUNNING


def _for_new_slot(service: Service, number: int) -> SpecRevision | None:
    with_data = [held for held in service.rollout.held if held.slots and not held.may_damage_data]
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

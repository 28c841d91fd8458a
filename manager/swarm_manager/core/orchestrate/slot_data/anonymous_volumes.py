"""Keeps an anonymous volume for its slot once it has data.

Theory of operation
    The engine makes a volume for each `VOLUME` of an image and each mount without a source.  Its node reports when a
    file is written there.  Until then nothing is at stake, and the task moves and is updated as any stateless one.

    Then the volume is recorded under the engine's name, and becomes a mount of that task and of all later ones in its
    slot (`data/inherited_mounts.py`).  From here on it is a local volume like any other, under the same rules.

    The report may come when the task's successor exists already: the program saved as it stopped, or its node was
    away.  That successor is replaced, unless it has data too.  Then its own count, and the others are only recorded.
"""

from collections.abc import Iterable

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import TASK, VOLUME, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import AnonymousVolume, Task, Volume
from swarm_api.spec.anonymous_volumes import ENGINE_GIVEN_NAME
from swarm_api.spec.host_paths import canonical
from swarm_api.spec.modes import is_job
from swarm_api.states import is_standalone, is_wanted

from swarm_manager.core.data.claims import (
    add_claim,
    claim_of,
)
from swarm_manager.core.data.copies import Copy
from swarm_manager.core.data.inherited_mounts import heir_key, inherit, mount_over
from swarm_manager.core.orchestrate.slot_data.late_writes import precedence, replace_successors, was_succeeded
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, slot_key
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View

MAX_VOLUMES = 32  # of one task: a node must not be able to fill the state
_MAX_TARGET_LENGTH = 4096


def keep_anonymous_volumes(txn: PlanningTransaction, service_id: str) -> None:
    """Record the volumes in which the service's tasks were reported to have data, and hand them on."""
    service = txn.services.get(service_id)
    tasks = [task for task in txn.tasks_of_service(service_id).values() if newly_written(task)]
    if not tasks or (service is not None and is_job(service.spec)):
        return
    reconciler = None if service is None else ServiceReconciler(txn, service)
    for task in sorted(tasks, key=precedence):
        for found in newly_written(task):
            _keep(txn, reconciler, txn.tasks[task.id], found)


def newly_written(task: Task) -> list[AnonymousVolume]:
    """Return the task's anonymous volumes that have data, and are not among its mounts yet."""
    if not (reported := task.status.container.anonymous_volumes):
        return []
    container = task.spec.container
    room = MAX_VOLUMES - sum(mount.inherited for mount in container.mounts)
    written = (found for found in reported if found.has_data and is_well_formed(found))
    return [found for found in written if mount_over(container, found.target) is None][: max(room, 0)]


def with_restored_volumes(txn: PlanningTransaction, waiting: Iterable[Task]) -> list[Task]:
    """Return the tasks that wait for a node, each with the volumes that a restore has given its slot meanwhile."""
    reconcilers: dict[str, ServiceReconciler] = {}
    current = []
    for task in waiting:
        service = txn.services.get(task.service_id)
        if service is not None and heir_key(service) in txn.volumes_by_heir and not is_standalone(service):
            if service.id not in reconcilers:
                reconcilers[service.id] = ServiceReconciler(txn, service)
            for volume in reconcilers[service.id].anonymous_volumes.get(slot_key(task), {}).values():
                _hand_on(txn, txn.tasks[task.id], volume)
        current.append(txn.tasks[task.id])
    return current


def _hand_on(txn: PlanningTransaction, task: Task, volume: Volume) -> None:
    former = mount_over(task.spec.container, volume.anonymous.target)
    if former is not None and (not former.inherited or former.source == name_of(volume)):
        return
    changed = copy_of(task)
    if former is not None:
        changed.spec.container.mounts.remove(former)
    inherit(changed, [volume])
    txn.put(TASK.number, changed)


def is_well_formed(found: AnonymousVolume) -> bool:
    """Say whether a node's report may be recorded."""
    is_path = len(found.target) <= _MAX_TARGET_LENGTH and found.target == canonical(found.target)
    return is_path and bool(ENGINE_GIVEN_NAME.fullmatch(found.name))


def _keep(txn: PlanningTransaction, reconciler: ServiceReconciler | None, task: Task, found: AnonymousVolume) -> None:
    """The task gets its mount last, so a new leader finishes what the old one committed only in part."""
    known = txn.named(VOLUME, found.name)
    if known is not None and (known.anonymous.task_id, known.anonymous.target) != (task.id, found.target):
        return  # a node cannot claim the volume of another task
    volume = new_record(txn, task, found, next(txn.fresh_ids), txn.now) if known is None else copy_of(known)
    if reconciler is not None:
        _choose_heir(reconciler, task, volume)
    txn.put(VOLUME.number, volume)
    if reconciler is not None and volume.anonymous.heir:
        replace_successors(
            reconciler, task, found.name, lambda other: not mount_over(other.spec.container, found.target)
        )
    with_mount = copy_of(task)
    inherit(with_mount, [volume])
    txn.put(TASK.number, with_mount)
    if reconciler is not None:
        reconciler.slot(slot_key(task)).tasks[task.id] = with_mount


def new_record(view: View, task: Task, found: AnonymousVolume, fresh_id: str, now: Timestamp) -> Volume:
    """Return the record of a volume that the task has written, which no slot inherits yet."""
    service = task.service_annotations
    origin = Volume.Anonymous(service=service.name, slot=task.slot, target=found.target, task_id=task.id)
    volume = Volume(id=fresh_id, anonymous=origin)
    volume.meta.created_at.CopyFrom(now)
    volume.spec.annotations.name = found.name
    for mount in task.spec.container.mounts:
        if canonical(mount.target) == found.target:
            volume.spec.annotations.labels.update(mount.volume_labels)
    if STACK_LABEL in service.labels:
        volume.spec.annotations.labels[STACK_LABEL] = service.labels[STACK_LABEL]
    copy = volume.data.add(node_id=task.node_id, state=Copy.STATE_PRESENT, created_at=now)
    add_claim(copy, claim_of(task))
    if task.node_id in view.nodes:
        copy.node_name = view.nodes[task.node_id].description.hostname
    return volume


def _choose_heir(reconciler: ServiceReconciler, task: Task, volume: Volume) -> None:
    """Give the volume to the task's slot, unless that has gone on with other data or is deleted with its volumes."""
    service = reconciler.service
    if service.deletes_volumes:
        volume.removal.CopyFrom(Volume.Removal(id=volume.id, node_ids=[task.node_id]))
        return
    slot, target = reconciler.slot(slot_key(task)), volume.anonymous.target
    of_slot = reconciler.anonymous_volumes.setdefault(slot.key, {})
    rival = of_slot.get(target)
    if not is_wanted(task) and (rival is not None or was_succeeded(task, slot.tasks.values())):
        return
    if rival is not None:
        displaced = copy_of(rival)
        displaced.anonymous.heir = ""
        reconciler.txn.put(VOLUME.number, displaced)
    volume.anonymous.heir = heir_key(service)
    of_slot[target] = volume

"""Records the volume of a project's folder once a file is written there (`core/data/project_folders.py`)."""

from swarm_api.kinds import TASK, VOLUME, name_of
from swarm_api.objects_pb2 import Task, Volume
from swarm_api.spec.host_paths import canonical
from swarm_api.spec.modes import is_job
from swarm_api.spec.project_folders import first_volume, inherit_folder, open_folders
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import Mount

from swarm_manager.core.data.claims import add_claim, claim_of, claims_on, has_claim, set_claims
from swarm_manager.core.data.copies import Copy, copy_on, folder_copies_by_age
from swarm_manager.core.data.project_folders import inherit_folders, shared_volume
from swarm_manager.core.orchestrate.slot_data.late_writes import precedence, replace_successors
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction


def keep_project_folders(txn: PlanningTransaction, service_id: str) -> None:
    """Record what the service's tasks have written, and give them the volumes that others have written."""
    tasks = [task for task in txn.tasks_of_service(service_id).values() if open_folders(task.spec.container)]
    for task in sorted(tasks, key=precedence):
        for mount in open_folders(task.spec.container):
            if canonical(mount.target) in task.status.container.written_binds and not mount.read_only:
                _keep(txn, txn.tasks[task.id], mount)
    for task in (txn.tasks[task.id] for task in tasks):
        if is_live(task) and is_wanted(task):
            _share(txn, task)


def _keep(txn: PlanningTransaction, task: Task, mount: Mount) -> None:
    """The task gets its mount last, so a new leader finishes what the old one committed only in part."""
    name, claim = first_volume(task.spec.container, mount), claim_of(task)
    former = [
        (name_of(volume), copy.node_id)
        for volume, copy in folder_copies_by_age(txn, mount.project_folder)
        if task.slot and has_claim(copy, claim) and (name_of(volume), copy.node_id) != (name, task.node_id)
    ]
    is_outdated = bool(former) and not is_wanted(task)  # its slot has gone on with other data
    for other, node_id in () if is_outdated else former:
        _release(txn, other, node_id, task)
    volume = _with_copy(txn, name, task, mount)
    if not is_outdated:
        add_claim(copy_on(volume, task.node_id) or Copy(), claim)
    txn.put(VOLUME.number, volume)
    service = txn.services.get(task.service_id)
    if service is not None and not is_outdated and not is_job(service.spec):
        replace_successors(ServiceReconciler(txn, service), task, name, lambda other: _lacks(other, task, mount))
    _give(txn, txn.tasks[task.id], mount, name)


def _lacks(successor: Task, writer: Task, mount: Mount) -> bool:
    container, name = successor.spec.container, first_volume(writer.spec.container, mount)
    mounts = [other for other in container.mounts if other.project_folder == mount.project_folder]
    names = {other.source for other in mounts if other.inherited} or {first_volume(container, one) for one in mounts}
    is_waiting = not is_assigned(successor) and not any(other.inherited for other in mounts)
    return bool(mounts) and not is_waiting and (names != {name} or successor.node_id != writer.node_id)


def _with_copy(txn: PlanningTransaction, name: str, task: Task, mount: Mount) -> Volume:
    volume = copy_of(txn.named(VOLUME, name) or Volume())
    if not volume.id:
        volume.id = next(txn.fresh_ids)
        volume.meta.created_at.CopyFrom(txn.now)
        volume.spec.annotations.name = name
        volume.spec.annotations.labels.update(mount.volume_labels)
    if copy_on(volume, task.node_id) is None:
        copy = volume.data.add(node_id=task.node_id, state=Copy.STATE_PRESENT, created_at=txn.now)
        copy.node_name = txn.name_of_node(task.node_id)
    return volume


def _release(txn: PlanningTransaction, name: str, node_id: str, task: Task) -> None:
    """Take back the claim of a successor that was to join this copy. The task in service has written its own."""
    volume = copy_of(txn.named(VOLUME, name) or Volume())
    if (copy := copy_on(volume, node_id)) is not None:
        set_claims(copy, [claim for claim in claims_on(copy) if claim != claim_of(task)])
        txn.put(VOLUME.number, volume)


def _share(txn: PlanningTransaction, task: Task) -> None:
    """Give a task the volumes that it can have without another container."""
    if not is_assigned(task):
        waiting = copy_of(task)
        inherit_folders(txn, waiting)
        if waiting != task:
            txn.put(TASK.number, waiting)
        return
    for mount in open_folders(task.spec.container):
        if (known := shared_volume(txn, task, mount)) is not None:
            volume = copy_of(known)
            add_claim(copy_on(volume, task.node_id) or Copy(), claim_of(task))
            txn.put(VOLUME.number, volume)
            _give(txn, txn.tasks[task.id], mount, name_of(volume))


def _give(txn: PlanningTransaction, task: Task, mount: Mount, volume: str) -> None:
    with_mount = copy_of(task)
    inherit_folder(with_mount.spec.container, mount, volume)
    txn.put(TASK.number, with_mount)

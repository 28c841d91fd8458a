"""Records where a service has the folders that are backed up (`schedule/folder_ties.py`).

Theory of operation
    A slot is tied to the node on which its task has started: only then is it certain that the node has the path.  So a
    service that runs already gets its record as soon as it gets a policy, its own or the cluster's.

    A tie outlives the service and the node.  It ends with the policy, with `volume rm`, and when a user agrees to
    constraints that exclude its node.  A folder that all nodes reach holds no slot, so its copy follows the task.
"""

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.namespaces import is_in
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Task, Volume
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.modes import is_on_every_node
from swarm_api.states import is_standalone, is_wanted
from swarm_api.types_pb2 import PATH_KIND_SHARED

from swarm_manager.core.data.claims import (
    MAX_USERS,
    Claim,
    add_claim,
    count_claims,
    has_claim,
    services_of,
    slots_of,
)
from swarm_manager.core.data.copies import Copy, checks_data, copy_on
from swarm_manager.core.data.folders import held_folders, holds_slots, recorded_nodes, untie
from swarm_manager.core.orchestrate.enforce import NodeRules
from swarm_manager.core.orchestrate.found_data import has_started
from swarm_manager.core.orchestrate.reconciler import created_ns
from swarm_manager.core.releases import admitted_spec
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def bound_folders(view: View, service: Service) -> dict[str, bool]:
    """Return the paths of the service's data folders, each with whether it has a backup policy."""
    spec = admitted_spec(service)
    if not spec.task.container.mounts or spec.task.one_off or spec.task.standalone.auto_remove:
        return {}
    stated = {backup.path: not backup.policy.disabled for backup in spec.backups}
    has_default = view.cluster is not None and view.cluster.spec.HasField("backup")
    folders: dict[str, bool] = {}
    for mount in spec.task.container.mounts:
        path = data_folder(mount)
        if path and "{{" not in path:
            has_policy = stated.get(mount.target, has_default and not mount.read_only)
            folders[path] = folders.get(path, False) or has_policy
    return folders


def record_folders(txn: PlanningTransaction, service_id: str) -> None:
    """Tie the service's slots to its folders that have a policy, and free them from the others."""
    service = txn.services.get(service_id)
    if service is None or service.pending_delete:
        return
    for path, has_policy in bound_folders(txn, service).items():
        known = txn.named(VOLUME, path) or Volume()
        folder = copy_of(known)
        folder.spec.annotations.name = path
        if has_policy and checks_data(txn):
            _tie_slots(txn, service, folder)
        else:
            for copy in list(folder.data):
                untie(folder, copy, name_of(service))
        if folder.data != known.data:
            store_folder(txn, folder)


def store_folder(txn: PlanningTransaction, folder: Volume) -> None:
    """Store a new or changed record, or delete one without copies."""
    if not folder.data:
        txn.delete(VOLUME.number, folder.id)
        return
    if not folder.id:
        folder.id = next(txn.fresh_ids)
        folder.meta.created_at.CopyFrom(txn.now)
    txn.put(VOLUME.number, folder)


def _tie_slots(txn: PlanningTransaction, service: Service, folder: Volume) -> None:
    name = name_of(service)
    tasks = _started_tasks(txn, service, name_of(folder))
    for task in tasks:
        _follow_task(txn, folder, name, task)
    wanted = {task.slot for task in txn.tasks_of_service(service.id).values() if is_wanted(task)}
    for copy in list(folder.data):
        if tasks and not holds_slots(copy):
            untie(folder, copy, name, slots_of(copy, name) - wanted)
    if not txn.tasks_of_service(service.id):
        _inherit_ties(txn, service, folder)
    if not any(name in services_of(copy) for copy in folder.data):
        _follow_old_series(txn, service, folder)
    slots = {slot for copy in folder.data for slot in slots_of(copy, name)}
    folder.has_slot_gaps |= max(slots, default=0) > len(slots)


def _started_tasks(view: View, service: Service, path: str) -> list[Task]:
    """Return the latest task of each slot that has the folder on a node where the service may stay."""
    rules = NodeRules(service)
    places = dict(held_folders(view, name_of(service), service.spec.task)).get(path, view.nodes)
    latest: dict[int | str, Task] = {}
    for task in sorted(view.tasks_of_service(service.id).values(), key=lambda task: (created_ns(task), task.id)):
        if not (is_wanted(task) and has_started(task)) or view.node_is_gone(task.node_id):
            continue
        may_stay = task.node_id in places and rules.allow(view.nodes[task.node_id])
        if may_stay and path in map(data_folder, task.spec.container.mounts):
            latest[task.slot or task.node_id] = task
    return list(latest.values())


def _follow_task(txn: PlanningTransaction, folder: Volume, name: str, task: Task) -> None:
    """Tie the task's slot to its node: a backup must have the data that the service really uses."""
    former = next((copy for copy in folder.data if task.slot and has_claim(copy, Claim(name, task.slot))), None)
    if former is None and count_claims(folder) >= MAX_USERS:
        return
    is_checked = any(data.name == name_of(folder) for data in task.data)
    if former is not None and (former.node_id == task.node_id or not is_live(task)):
        return
    if former is not None and holds_slots(former) and is_checked:  # its copy was restored or found elsewhere
        return
    copy = copy_on(folder, task.node_id)
    if copy is None:
        copy = folder.data.add(node_id=task.node_id, created_at=txn.now, state=Copy.STATE_PRESENT)
        copy.node_name = txn.name_of_node(task.node_id)
        if former is not None and former.path_kind == PATH_KIND_SHARED:  # the same data, seen from another node
            copy.created_at.CopyFrom(former.created_at)
    elif copy.state == Copy.STATE_PLANNED and not is_checked:
        copy.state = Copy.STATE_PRESENT
    add_claim(copy, Claim(name, task.slot))
    if former is not None:
        untie(folder, former, name, [task.slot])


def _inherit_ties(view: View, service: Service, folder: Volume) -> None:
    """Give a new service the copies of those whose place it takes."""
    name = name_of(service)
    rules = NodeRules(service)
    placed = recorded_nodes(view, name_of(folder), name) if is_standalone(service) else frozenset()
    taken = {0}.union(*(slots_of(copy, name) for copy in folder.data))
    for copy in sorted(folder.data, key=lambda copy: -ns(copy.created_at)):
        if copy.node_id in view.nodes and not rules.allow(view.nodes[copy.node_id]):
            continue
        if placed and copy.node_id not in placed:
            continue
        formers = (other for other in services_of(copy) if _may_replace(view, service, other))
        for slot in sorted({slot for former in formers for slot in slots_of(copy, former)} - taken):
            add_claim(copy, Claim(name, slot))
            taken.add(slot)


def _may_replace(view: View, service: Service, name: str) -> bool:
    """Say whether the named one is a removed service of the same stack, or both are containers."""
    other = view.named(SERVICE, name)
    if is_standalone(service):  # docker compose makes the next container under another name, while the old one exists
        return other is not None and is_standalone(other)
    stack = service.spec.annotations.labels.get(STACK_LABEL, "")
    return bool(stack) and is_in(stack, name) and (other is None or other.pending_delete or other.retiring.pruned)


def _follow_old_series(txn: PlanningTransaction, service: Service, folder: Volume) -> None:
    """Record the copies that 0.3 backed up without a record, for a service that runs nowhere now."""
    name = name_of(service)
    named = (series for series in txn.backup_series.values() if name_of(series) == name_of(folder) and series.records)
    own = [series for series in named if name in services_of(series.spec)]
    if any(slots_of(series.spec, name) for series in own):  # it had a record, which a user removed
        return
    own.sort(key=lambda series: (-series.records[-1].taken_s, series.id))
    for slot, series in enumerate(own, start=1):
        copy = copy_on(folder, series.spec.node_id)
        if copy is None:
            copy = folder.data.add(node_id=series.spec.node_id, created_at=txn.now, state=Copy.STATE_PRESENT)
            copy.node_name = series.spec.node_name
        add_claim(copy, Claim(name, 0 if is_on_every_node(service.spec) else slot))

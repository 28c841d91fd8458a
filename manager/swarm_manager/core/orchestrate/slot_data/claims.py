"""Records, inherits and releases the claims on folders (`core/data/folders.py`).

Theory of operation
    A slot is tied to its node's copy once the node reports a write there. Until then nothing is at stake, and the task
    moves as any stateless one. With a backup policy it is tied when it has started, since only then is it certain that
    the node has the path. A container that writes claims the copy as a whole.

    A claim outlives the service and the node. It ends with `volume rm`, when a user agrees to constraints that exclude
    its node, and with `x-any-node`. One that only backups needed ends with them. A folder that all nodes reach holds
    no slot, so its copy follows the task.
"""

from collections.abc import Collection, Mapping

from swarm_api.kinds import SERVICE, TASK, VOLUME, name_of
from swarm_api.namespaces import is_in
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Task, Volume
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.modes import is_job, is_on_every_node
from swarm_api.states import is_standalone, is_wanted
from swarm_api.types_pb2 import PATH_KIND_SHARED

from swarm_manager.core.data.claims import (
    MAX_USERS,
    Claim,
    add_claim,
    count_claims,
    drop_claims,
    has_claim,
    services_of,
    slots_of,
)
from swarm_manager.core.data.copies import Copy, copy_on, holds_data, records_named
from swarm_manager.core.data.folders import held_folders, holds_slots, is_tied, recorded_nodes, untie
from swarm_manager.core.data.keeping import Keeping, has_unjudged_writes, pin_policies, writes_of
from swarm_manager.core.data.mounts import bound_paths, machine_paths
from swarm_manager.core.data.pinning import may_pin
from swarm_manager.core.data.replaced_folders import is_scratch
from swarm_manager.core.orchestrate.slot_data.late_writes import precedence, replace_successors, was_succeeded
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, created_ns, slot_key
from swarm_manager.core.orchestrate.slots.restart import ask_for_restart
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.orchestrate.volumes.found_data import has_started
from swarm_manager.core.state.earlier_services import is_of_0_4
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

MAX_FORMER_USERS = 8  # of one copy. Names only matter for the choice among several copies
MAX_UNUSED_FOLDERS = 256  # a forgotten one is still found by its files, while its node is up


def record_claims(txn: PlanningTransaction, service_id: str) -> None:
    """Bring the claims of a service or container up to date."""
    service = txn.services.get(service_id)
    if service is None or not (terms := pin_policies(txn, service)):
        return
    for source, keeping in () if service.pending_delete else terms.items():
        for known in records_named(txn, source) or [_new_folder(source)]:
            folder = copy_of(known)
            _tend(txn, service, folder, source, keeping)
            if folder != known:
                store_folder(txn, folder)
    _bring_reader_home(txn, service)
    writers = (task for task in txn.tasks_of_service(service_id).values() if task.status.container.written_binds)
    for task in sorted(writers, key=precedence):
        _judge_writes(txn, service, txn.tasks[task.id], terms)


def release_folders(txn: PlanningTransaction, container: Service) -> None:
    """Forget what no one needs of a container that was deleted. The places of its folders outlive it."""
    paths = bound_paths(container.spec.task)
    if not paths or txn.named(SERVICE, name_of(container)) is not None:
        return
    claim = Claim(name_of(container))
    for known in filter(None, (txn.named(VOLUME, path) for path in paths)):
        folder = copy_of(known)
        for copy in [copy for copy in folder.data if has_claim(copy, claim)]:
            formers = sum(txn.named(SERVICE, name) is None for name in services_of(copy))
            is_unused = not container.run.number and not holds_data(copy)
            if is_unused or formers > MAX_FORMER_USERS or name_of(folder) in machine_paths(container.spec.task):
                drop_claims(folder, copy, lambda other: other == claim)
        if folder != known:
            store_folder(txn, folder)
    unused = [folder for folder in txn.volumes.values() if folder.of_containers and _may_be_forgotten(txn, folder)]
    unused.sort(key=lambda folder: (name_of(folder) in paths, folder.meta.version.index, folder.id))
    for folder in unused[:-MAX_UNUSED_FOLDERS]:
        txn.delete(VOLUME.number, folder.id)


def _may_be_forgotten(view: View, folder: Volume) -> bool:
    if folder.left_by or folder.stopped_for:
        return False
    if any(is_tied(copy) or view.node_is_gone(copy.node_id) for copy in folder.data):
        return False
    return not any(view.named(SERVICE, name) for copy in folder.data for name in services_of(copy))


def store_folder(txn: PlanningTransaction, folder: Volume) -> None:
    """Store a new or changed record, or delete one without copies."""
    if not folder.data:
        txn.delete(VOLUME.number, folder.id)
        return
    if not folder.id:
        folder.id = next(txn.fresh_ids)
        folder.meta.created_at.CopyFrom(txn.now)
    txn.put(VOLUME.number, folder)


def _new_folder(path: str) -> Volume:
    folder = Volume()
    folder.spec.annotations.name = path
    return folder


def _claim(txn: PlanningTransaction, folder: Volume, node_id: str, claim: Claim) -> Copy:
    """Add the claim of a task that has started on this node."""
    copy = copy_on(folder, node_id)
    if copy is None:
        copy = folder.data.add(node_id=node_id, created_at=txn.now, state=Copy.STATE_PRESENT)
        copy.node_name = txn.name_of_node(node_id)
    add_claim(copy, claim)
    return copy


def _note_gaps(folder: Volume, service: str) -> None:
    slots = {slot for copy in folder.data for slot in slots_of(copy, service)}
    folder.has_slot_gaps |= max(slots, default=0) > len(slots)


def _tend(txn: PlanningTransaction, service: Service, folder: Volume, source: str, keeping: Keeping) -> None:
    """Change the service's claims on a folder as far as that needs no report of a write."""
    name = name_of(service)
    _follow_scratch(txn, service, folder)
    has_backups = keeping.has_backups
    lasting = {copy.node_id for copy in folder.data if has_backups or (copy.is_written and not keeping.any_node)}
    for copy in [copy for copy in folder.data if copy.node_id not in lasting]:
        untie(folder, copy, name)
    for copy in list(folder.data) if keeping.any_node else ():
        drop_claims(folder, copy, lambda claim: claim == Claim(name))
    if not txn.tasks_of_service(service.id) and ".Service." not in source:
        _inherit_ties(txn, service, folder, lasting)
    if has_backups:
        _tie_started_slots(txn, service, folder)


def _follow_scratch(txn: PlanningTransaction, service: Service, folder: Volume) -> None:
    """Record a scratch folder where the service's tasks have made it again, once none is left with the old one."""
    name = name_of(service)
    for copy in [copy for copy in folder.data if name in services_of(copy) and is_scratch(txn, folder, copy)]:
        wanted = [task for task in txn.tasks_of_service(service.id).values() if is_wanted(task) and is_live(task)]
        have_left = all(task.node_id != copy.node_id and has_started(task) for task in wanted)
        if not (have_left and any(name_of(folder) in task.folders_to_make for task in wanted)):
            continue
        was_placed = has_claim(copy, Claim(name))
        for task in wanted:
            claim = Claim(name) if was_placed else Claim(name, task.slot)
            _claim(txn, folder, task.node_id, claim)
        folder.data.remove(copy)


def _bring_reader_home(txn: PlanningTransaction, service: Service) -> None:
    """Restart a service that only reads folders, and was placed at their writer after its task had another node."""
    spec = service.spec
    if spec.replicated.replicas != 1 or is_standalone(service) or service.pending_delete or may_pin(spec.task):
        return
    places = [nodes for _, nodes in held_folders(txn, name_of(service), spec.task)]
    tasks = txn.tasks_of_service(service.id).values() if places and not is_of_0_4(txn, service) else ()
    for task in (task for task in tasks if is_wanted(task) and is_live(task) and task.node_id):
        is_away = any(task.node_id not in nodes for nodes in places)
        if is_away and not outdated_test(txn, service)(task):
            ask_for_restart(txn, service, txn.now)


def _judge_writes(txn: PlanningTransaction, service: Service, task: Task, terms: Mapping[str, Keeping]) -> None:
    """Tie the task's slot to what it has written.

    The report of a task that is out of service counts only once, so that a user can give its files up.
    """
    is_in_service = is_wanted(task) and is_live(task) and not txn.node_is_gone(task.node_id)
    for write in writes_of(txn, task):
        is_news = write.target not in task.judged_binds
        if terms.get(write.source, Keeping()).once_written and (is_in_service or is_news):
            _tie_writer(txn, service, task, write.path)
    if has_unjudged_writes(task):  # last, so that a new leader finishes what the old one committed only in part
        judged = txn.copy_task(txn.tasks[task.id])
        judged.judged_binds[:] = task.status.container.written_binds
        txn.put(TASK.number, judged)


def _tie_writer(txn: PlanningTransaction, service: Service, task: Task, path: str) -> None:
    known = txn.named(VOLUME, path) or _new_folder(path)
    claim, here = Claim(name_of(service), task.slot), copy_on(known, task.node_id)
    is_settled = here is not None and here.is_written and has_claim(here, claim)
    if is_settled and not has_unjudged_writes(task):
        return
    others = txn.tasks_of_service(service.id).values()
    of_slot = [other for other in others if slot_key(other) == slot_key(task)]
    has_other_data = task.slot and any(has_claim(copy, claim) for copy in known.data if copy.node_id != task.node_id)
    is_excluded = task.node_id in txn.nodes and not _may_run(txn, service, task.node_id)
    if has_other_data or is_excluded or was_succeeded(task, of_slot) or count_claims(known) >= MAX_USERS:
        return
    folder = copy_of(known)
    copy = _claim(txn, folder, task.node_id, claim)
    copy.is_written, copy.only_found = True, False
    _note_gaps(folder, claim.service)
    store_folder(txn, folder)

    def is_elsewhere(other: Task) -> bool:
        return other.node_id not in ("", task.node_id)

    if not is_job(service.spec) and any(map(is_elsewhere, filter(is_wanted, of_slot))):
        replace_successors(ServiceReconciler(txn, service), task, path, is_elsewhere)


def _may_run(view: View, service: Service, node_id: str) -> bool:
    """Say whether the service's constraints allow the node, and it was not placed on others."""
    places = (nodes for _, nodes in held_folders(view, name_of(service), service.spec.task))
    return NodeRules(service).allow(view.nodes[node_id]) and all(node_id in nodes for nodes in places)


def adopt_folders(txn: PlanningTransaction, container: Service) -> None:
    """Record what a container writes without a record: it is older than 0.4, or its folder was given up."""
    paths = [path for path, writes in bound_paths(container.spec.task).items() if writes]
    if not paths or container.pending_delete:
        return
    tasks = txn.tasks_of_service(container.id).values()
    started = (task.node_id for task in tasks if is_wanted(task) and is_live(task) and has_started(task))
    node_id = next((node_id for node_id in started if not txn.node_is_gone(node_id)), None)
    claim = Claim(name_of(container))
    for path in paths:
        known = txn.named(VOLUME, path) or _new_folder(path)
        if node_id is not None and not any(has_claim(copy, claim) for copy in known.data):
            folder = copy_of(known)
            folder.of_containers = True
            _claim(txn, folder, node_id, claim).only_found = False
            store_folder(txn, folder)


def _tie_started_slots(txn: PlanningTransaction, service: Service, folder: Volume) -> None:
    name = name_of(service)
    tasks = _started_tasks(txn, service, name_of(folder))
    for task in tasks:
        _follow_task(txn, folder, name, task)
    wanted = {task.slot for task in txn.tasks_of_service(service.id).values() if is_wanted(task)}
    for copy in list(folder.data):
        if tasks and not holds_slots(copy):
            untie(folder, copy, name, slots_of(copy, name) - wanted)
    if not any(name in services_of(copy) for copy in folder.data):
        _follow_old_series(txn, service, folder)
    _note_gaps(folder, name)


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
    is_new = copy_on(folder, task.node_id) is None
    copy = _claim(txn, folder, task.node_id, Claim(name, task.slot))
    if is_new and former is not None and former.path_kind == PATH_KIND_SHARED:  # the same data, from another node
        copy.created_at.CopyFrom(former.created_at)
    if copy.state == Copy.STATE_PLANNED and not is_checked:
        copy.state = Copy.STATE_PRESENT
    if former is not None:
        untie(folder, former, name, [task.slot])


def _inherit_ties(view: View, service: Service, folder: Volume, node_ids: Collection[str]) -> None:
    """Give a new service what those whose place it takes have on these nodes."""
    name = name_of(service)
    rules = NodeRules(service)
    placed = recorded_nodes(view, name_of(folder), name) if is_standalone(service) else frozenset()
    taken = {0}.union(*(slots_of(copy, name) for copy in folder.data))
    for copy in sorted(folder.data, key=lambda copy: -ns(copy.created_at)):
        if copy.node_id in view.nodes and not rules.allow(view.nodes[copy.node_id]):
            continue
        if copy.node_id not in node_ids or (placed and copy.node_id not in placed):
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

"""Keeps the one task of a standalone container in step with its service.

Theory of operation
    The container's files live as long as its task.  So the task is changed in place: it gets the service's wanted run,
    name, networks and limits, and its node does the rest, restarts included.  When the node reports that a run is
    over, the service is marked as stopped, which frees its ports.

    The task is replaced only if its restart policy wants it to run and its node cannot have it, if its volumes move,
    or if a user starts a container that its node has lost.  Without a restart policy, a drain stops it.

    A container that was given files is never replaced (`given_files`).  It is *suspended* instead: its task's run is
    stopped while its service's is not.  When the cause is over, the service gets the next run.

    A node that is down holds up no request.  It carries out a stop or a removal when it returns.  A start gets a
    stand-in (`outages`), so it happens on another node, or on this one if that returns before another one fits.
"""

from swarm_api.kinds import SERVICE, TASK, VOLUME, name_of
from swarm_api.objects_pb2 import ContainerStatus, RunStatus, Service, Task, Volume, WantedRun
from swarm_api.states import UNKNOWN_EXIT_CODE, has_ended, has_left, is_at_rest, is_wanted
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_DRAIN,
    TASK_STATE_ORPHANED,
    TASK_STATE_READY,
    TASK_STATE_REMOVE,
    TASK_STATE_SHUTDOWN,
    RestartPolicy,
)

from swarm_manager.core.allocate.allocator import allocate_attachment, allocate_service
from swarm_manager.core.allocate.fixed_addresses import claim_addresses
from swarm_manager.core.allocate.gateways import allocate_gateways
from swarm_manager.core.allocate.shared_ports import sharers
from swarm_manager.core.data.folders import recorded_nodes
from swarm_manager.core.data.inherited_mounts import kept_for
from swarm_manager.core.data.mounts import bound_paths
from swarm_manager.core.data.volumes import expected_data, has_lost_volume, must_release_volume, nodes_blocked_for
from swarm_manager.core.orchestrate.slots.enforce import NodeRules, Stay
from swarm_manager.core.orchestrate.slots.healing import finish_replacement, heal
from swarm_manager.core.orchestrate.slots.reap import reap_service, reap_slot
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot
from swarm_manager.core.orchestrate.specs.given_files import is_irreplaceable, is_lost_for_good
from swarm_manager.core.orchestrate.specs.sidecars import has_lost_partner
from swarm_manager.core.orchestrate.specs.task_template import task_template
from swarm_manager.core.orchestrate.volumes.found_data import lacks_data
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS

_SLOT = (1, "")


def task_of(view: View, service: Service) -> Task | None:
    """Return the task that stands for the container now."""
    slot = Slot(_SLOT, dict(view.tasks_of_service(service.id)))
    return slot.newest() or next(reversed(slot.history()), None)


def is_over(service: Service, task: Task) -> bool:
    """Say whether the run that the service asks for has ended for good, or could not begin."""
    if not service.run.number or task.run.number != service.run.number:
        return False
    if not is_live(task):
        return is_lost_for_good(task) or not _is_kept_running(service)
    return has_ended(task.status.container.run, service.run.number) and not is_suspended(service, task)


def why_suspended(view: View, service: Service, task: Task) -> str:
    """Return why a container that cannot be replaced must not run now; empty if it may, or can be replaced."""
    node = view.nodes.get(task.node_id)
    if node is None or not (is_live(task) and is_wanted(task)):
        return ""
    partner = view.tasks.get(task.shares_network_of)
    partner_service = partner and view.services.get(partner.service_id)
    if partner and partner_service and why_suspended(view, partner_service, partner):
        return "the container whose network it shares has to wait"
    if not is_irreplaceable(view, task):
        return ""
    if must_release_volume(view, task, node):
        return "work on its data is under way"
    if lacks_data(task) or any(node.id in node_ids for _, node_ids in nodes_blocked_for(view, task)):
        return f"its node {view.name_of_node(node.id)} does not find its data"
    if not _is_kept_running(service):
        return ""
    if has_lost_partner(view, task):
        return "the container whose network it shared is gone"
    if is_drained(view, task):
        return f"its node {view.name_of_node(node.id)} is drained"
    if not NodeRules(service).keep_task(node, task):
        return f"its node {view.name_of_node(node.id)} no longer meets its constraints"
    return ""


def is_suspended(service: Service, task: Task) -> bool:
    """Say whether the leader has stopped a container that its user wants to run."""
    return task.run.stopped and task.run.number == service.run.number and not is_at_rest(service)


def is_drained(view: View, task: Task) -> bool:
    """Say whether the task is on a node where nothing may run."""
    node = view.nodes.get(task.node_id)
    return is_live(task) and node is not None and node.spec.availability == NODE_AVAILABILITY_DRAIN


def is_away(view: View, task: Task) -> bool:
    """Say whether the task is on a node that is down."""
    return is_live(task) and is_assigned(task) and view.node_is_gone(task.node_id)


def needs_another_node(view: View, service: Service, task: Task) -> bool:
    """Say whether a node that is down, and not expected back, has yet to create or start the container."""
    if service.run.stopped or not is_away(view, task) or is_irreplaceable(view, task):
        return False
    if task.status.container.run.number and task.node_id in view.nodes and _writes_unrecorded_folder(view, service):
        return False
    is_due = task.status.state < TASK_STATE_READY or task.status.container.run.number < service.run.number
    return is_due and NodeRules(service).verdict(view, task) is Stay.LOST


def _writes_unrecorded_folder(view: View, service: Service) -> bool:
    """Say whether nothing would keep a new task with the container's data, as for one that release 0.3 has placed."""
    written = (path for path, writes in bound_paths(service.spec.task).items() if writes)
    return any(not recorded_nodes(view, path, name_of(service)) for path in written)


def _is_kept_running(service: Service) -> bool:
    return not is_at_rest(service) and service.spec.task.restart.condition != RestartPolicy.CONDITION_NONE


def keep_container(txn: PlanningTransaction, service: Service) -> None:
    """Take the next step for the service of a standalone container."""
    service = _resume(txn, _note_end(txn, service))
    if not service.pending_delete:
        service = allocate_service(txn, service)
    if service.pending_delete or is_at_rest(service):
        for port in service.spec.endpoint.ports:
            for heir in sharers(txn, service, port)[:1]:
                allocate_service(txn, heir)
    for task in list(txn.tasks_of_service(service.id).values()):
        if is_live(task) and task.desired_state < TASK_STATE_SHUTDOWN:
            _pass_on(txn, service, task)
        elif task.desired_state == TASK_STATE_REMOVE and is_away(txn, task):
            _give_up_on_exit(txn, task)
    if service.pending_delete:
        reap_service(txn, service.id, service)
        if service.deletes_volumes and service.id not in txn.services:
            _delete_anonymous_volumes(txn, service)
    else:
        _keep_task(ServiceReconciler(txn, service))


def _note_end(txn: PlanningTransaction, service: Service) -> Service:
    task = task_of(txn, service)
    if service.pending_delete or task is None:
        return service
    has_exited = is_over(service, task)
    if not has_exited and (is_at_rest(service) or _is_kept_running(service) or not is_drained(txn, task)):
        return service
    ended = copy_of(service)
    ended.run.stopped = True
    ended.pending_delete = ended.deletes_volumes = has_exited and service.spec.task.standalone.auto_remove
    txn.put(SERVICE.number, ended)
    return ended


def _resume(txn: PlanningTransaction, service: Service) -> Service:
    task = task_of(txn, service)
    if task is None or not (is_live(task) and is_wanted(task) and is_suspended(service, task)):
        return service
    if why_suspended(txn, service, task):
        return service
    resumed = copy_of(service)
    resumed.run.CopyFrom(WantedRun(number=service.run.number + 1))
    txn.put(SERVICE.number, resumed)
    return resumed


def _pass_on(txn: PlanningTransaction, service: Service, task: Task) -> None:
    changed = copy_of(task)
    changed.run.CopyFrom(service.run)
    if why_suspended(txn, service, task):
        changed.run.stopped |= bool(service.run.number)
        del changed.data[:]  # a restore gives them another identity, and the node forgets what it has found
    elif is_at_rest(task) and not task.data and _stays_with_files(txn, task):
        changed.data.extend(expected_data(txn, task))
    if service.run.stopped and is_away(txn, task):
        _defer_stop(txn, changed.status.container)
    if task.spec_version != service.spec_version and not service.pending_delete:
        _take_spec(txn, service, changed)
    if not claim_addresses(txn, changed) and not is_at_rest(changed):  # another container is still stopping
        changed.run.CopyFrom(task.run)
        txn.wake(service.id, txn.now_ns + SECOND_NS)
    if changed != task:
        txn.put(TASK.number, changed)
        for attachment in changed.networks:
            if is_assigned(task) and attachment not in task.networks:
                allocate_gateways(txn, attachment.network_id, {task.node_id})


def _stays_with_files(view: View, task: Task) -> bool:
    """Say whether the task can be suspended, for files of its own or of the container whose network it shares."""
    partner = view.tasks.get(task.shares_network_of, task)
    return task.node_id in view.nodes and (is_irreplaceable(view, task) or is_irreplaceable(view, partner))


def _give_up_on_exit(txn: PlanningTransaction, task: Task) -> None:
    """End the run of a container whose node went down during its removal."""
    changed = copy_of(task)
    _defer_stop(txn, changed.status.container)
    if changed != task:
        txn.put(TASK.number, changed)


def _defer_stop(txn: PlanningTransaction, status: ContainerStatus) -> None:
    """End the run for clients that wait for that. The node's next report replaces this."""
    if status.run.phase in (RunStatus.PHASE_RUNNING, RunStatus.PHASE_RESTARTING) and not status.run.stop_deferred:
        status.run.stop_deferred = True
        status.run.finished_at = txn.now.ToJsonString()
        status.exit_code = UNKNOWN_EXIT_CODE


def _take_spec(txn: PlanningTransaction, service: Service, task: Task) -> None:
    """Give the task its service's spec, or else the reason why it has no address in a new network."""
    wanted = task_template(txn, service)
    known = {attachment.network_id: attachment for attachment in task.networks}
    for attachment in wanted.networks:
        if (old := known.get(attachment.network_id)) is not None:
            attachment.address, attachment.ipv6_address = old.address, old.ipv6_address
            attachment.unclaimed = old.unclaimed
        elif is_assigned(task) and (reason := allocate_attachment(txn, wanted, attachment, set())):
            task.status.err = reason
            return
    wanted.spec.container.mounts.extend(mount for mount in task.spec.container.mounts if mount.inherited)
    task.spec.CopyFrom(wanted.spec)
    task.spec_version.CopyFrom(wanted.spec_version)
    task.service_annotations.CopyFrom(wanted.service_annotations)
    task.status.err = ""
    del task.networks[:]
    task.networks.extend(wanted.networks)


def _keep_task(reconciler: ServiceReconciler) -> None:
    txn, service = reconciler.txn, reconciler.service
    slot, rules = reconciler.slot(_SLOT), NodeRules(service)
    if service.run.stopped:
        _withdraw_stand_in(reconciler, slot)
    task, last = slot.newest(), task_of(txn, service)
    if kept := next((other for other in (*slot.wanted(), last) if other and is_irreplaceable(txn, other)), None):
        _keep_for_life(reconciler, slot, kept)
    elif task is None:
        reconciler.create(slot)
    elif not is_live(task) and task.run.number < service.run.number:
        reconciler.create(slot, replaces=reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN))
    elif _is_kept_running(service) or len(slot.wanted()) > 1 or rules.verdict(txn, task) is Stay.MUST_STOP:
        heal(reconciler, slot, rules, lambda _: False)
    elif needs_another_node(txn, service, task):
        _leave_lost_node(reconciler, slot, task)
    elif is_live(task) and is_assigned(task) and task.node_id not in txn.nodes:
        reconciler.set_observed(slot, task, TASK_STATE_ORPHANED, "its node was removed")
    finish_replacement(reconciler, slot)
    reap_slot(reconciler, slot)


def _keep_for_life(reconciler: ServiceReconciler, slot: Slot, task: Task) -> None:
    """Give the task no successor, and end it if it can never run again."""
    txn = reconciler.txn
    for other in slot.wanted():
        if other.id != task.id:  # it was made before the node reported the files
            reconciler.set_desired(slot, other, TASK_STATE_SHUTDOWN)
    if not is_live(task):
        return
    node = txn.nodes.get(task.node_id)
    if node is None or has_left(node):
        reconciler.set_observed(slot, task, TASK_STATE_ORPHANED, "its node was removed")
    elif has_lost_volume(txn, task, node) or not is_wanted(task):
        given_up = reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN)
        if is_away(txn, task):  # else a request to stop it would wait for the node
            reconciler.set_observed(slot, given_up, TASK_STATE_ORPHANED, "it was given up while its node was down")


def _leave_lost_node(reconciler: ServiceReconciler, slot: Slot, task: Task) -> None:
    if task.status.state < TASK_STATE_READY:  # it has no files that would be worth going back to
        reconciler.create(slot, replaces=reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN))
    else:
        reconciler.create(slot, replaces=task).stands_in = True


def _withdraw_stand_in(reconciler: ServiceReconciler, slot: Slot) -> None:
    """Leave a stopped container where its files are."""
    for task in slot.wanted()[1:]:
        if task.stands_in and not is_assigned(task):
            reconciler.delete(slot, task)


def _delete_anonymous_volumes(txn: PlanningTransaction, service: Service) -> None:
    """Delete those that no other service mounts by name, as the replacement that Compose makes does."""
    for volume in kept_for(txn, service):
        mounts = (mount for other in txn.services.values() for mount in other.spec.task.container.mounts)
        if all(mount.source != name_of(volume) for mount in mounts):
            marked = copy_of(volume)
            marked.removal.CopyFrom(Volume.Removal(id=volume.id, node_ids=[copy.node_id for copy in volume.data]))
            txn.put(VOLUME.number, marked)

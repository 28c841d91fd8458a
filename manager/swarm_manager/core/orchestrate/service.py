"""The passes that orchestrate one service.

Theory of operation
    A service has *slots*: numbered ones (replicated) or one per node (global).  A slot holds the tasks made for it:
    one that should run, or two while a replacement starts before the old task stops, and the history.  A task is
    never restarted; it is *replaced* by a new task in the same slot that names the old one.

    There are two orders of replacement.  Stop first: the new task's desired state is READY (it is assigned and
    prepared) until the old one has ended, and the old one's becomes SHUTDOWN when the new one can start (`turns`).
    Start first: the new one's is RUNNING at once; when it is proven (`proofs`), the old one's becomes SHUTDOWN.  In
    both cases the next step follows from the tasks alone, so a new leader continues where the old one stopped.

    Every pass is level-triggered: it compares what is wanted with what exists, and does nothing if they match.
"""

from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service
from swarm_api.spec.modes import is_job
from swarm_api.states import is_standalone

from swarm_manager.core.allocate.allocator import allocate_service
from swarm_manager.core.orchestrate.readiness.proofs import judge_proofs, withhold_traffic
from swarm_manager.core.orchestrate.slot_data.anonymous_volumes import keep_anonymous_volumes
from swarm_manager.core.orchestrate.slot_data.claims import adopt_folders, record_claims, release_folders
from swarm_manager.core.orchestrate.slot_data.hostnames import record_hostnames
from swarm_manager.core.orchestrate.slot_data.newer_writers import forget_newer_writers, settle_newer_writers
from swarm_manager.core.orchestrate.slot_data.project_folders import keep_project_folders
from swarm_manager.core.orchestrate.slot_data.proven_copies import record_proven_copies
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.slots.failing_checks import judge_failing_checks
from swarm_manager.core.orchestrate.slots.healing import heal, heal_in_place
from swarm_manager.core.orchestrate.slots.reap import pass_on_grace, reap_service, reap_slot, vacate_subnets
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler
from swarm_manager.core.orchestrate.slots.scale import cover_nodes, remove_tasks_of_removed_nodes, replicas_of, scale
from swarm_manager.core.orchestrate.slots.single_runs import wake_at_end_of_guess
from swarm_manager.core.orchestrate.specs.roles import record_lasting
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped
from swarm_manager.core.orchestrate.specs.spec_changes import is_switched_off
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.orchestrate.updates.rollout import keep_rollout
from swarm_manager.core.orchestrate.updates.skipped_one_shots import keep_skipped
from swarm_manager.core.orchestrate.updates.update import Update
from swarm_manager.core.orchestrate.workloads.cron import kept_iterations, update_schedule
from swarm_manager.core.orchestrate.workloads.jobs import is_abandoned_or_over, run_job
from swarm_manager.core.orchestrate.workloads.standalone import keep_container
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.update_states import IN_PROGRESS


def orchestrate(txn: PlanningTransaction, service_id: str) -> None:
    """Take the next step from the tasks that a service has towards those it wants; do nothing if they match."""
    settle_newer_writers(txn, service_id)
    keep_anonymous_volumes(txn, service_id)
    keep_project_folders(txn, service_id)
    record_claims(txn, service_id)
    record_hostnames(txn, service_id)
    record_proven_copies(txn, service_id)
    record_lasting(txn, service_id)
    service = txn.services.get(service_id)
    if service is not None and is_standalone(service):
        adopt_folders(txn, service)
        keep_container(txn, service)
        if service_id not in txn.services:
            release_folders(txn, service)
        return
    if service is None or service.pending_delete:
        reap_service(txn, service_id, service)
        return
    service = allocate_service(txn, pass_on_grace(txn, service))
    judge_proofs(txn, service)
    service = keep_rollout(txn, service)
    service = forget_newer_writers(txn, service)
    vacate_subnets(txn, service)
    if is_skipped(service) and not is_switched_off(service.spec):
        _run_nothing(txn, service)
    elif is_job(service.spec):
        _run_to_completion(txn, service)
    elif service.spec.HasField("global"):
        _keep_running_on_every_node(txn, service)
    elif not _is_settled(txn, service):
        _keep_running(txn, service)
    withhold_traffic(txn, service)
    judge_failing_checks(txn, service)
    wake_at_end_of_guess(txn, service)


def _is_settled(txn: PlanningTransaction, service: Service) -> bool:
    """Whether a replicated service has exactly the tasks it wants: every pass would find nothing to do.

    This is the usual case. It takes one look at each task, and no `ServiceReconciler`.
    """
    tasks = txn.tasks_of_service(service.id).values()
    if len(tasks) != replicas_of(service) or service.update_status.state in IN_PROGRESS:
        return False
    rules, is_outdated = NodeRules(service), outdated_test(txn, service)
    slots = {task.slot for task in tasks if rules.is_settled(txn, task) and not is_outdated(task)}
    return len(slots) == len(tasks)


def _keep_running(txn: PlanningTransaction, service: Service) -> None:
    reconciler, rules = ServiceReconciler(txn, service), NodeRules(service)
    for slot in reconciler.in_order():
        heal(reconciler, slot, rules, reconciler.differs_from_newest(slot))
    scale(reconciler)
    Update(reconciler).advance()
    for slot in list(reconciler.slots.values()):
        reap_slot(reconciler, slot)


def _keep_running_on_every_node(txn: PlanningTransaction, service: Service) -> None:
    reconciler, rules = ServiceReconciler(txn, service), NodeRules(service)
    for slot in reconciler.in_order():
        heal_in_place(reconciler, slot, rules, reconciler.differs_from_newest(slot))
    remove_tasks_of_removed_nodes(reconciler)
    cover_nodes(reconciler, rules)
    Update(reconciler).advance()
    for slot in list(reconciler.slots.values()):
        reap_slot(reconciler, slot)


def _run_nothing(txn: PlanningTransaction, service: Service) -> None:
    reconciler = ServiceReconciler(txn, service)
    keep_skipped(reconciler)
    for slot in list(reconciler.slots.values()):
        reap_slot(reconciler, slot)
    update_schedule(txn, reconciler.service)  # a job may have got a schedule since


def _run_to_completion(txn: PlanningTransaction, service: Service) -> None:
    service = update_schedule(txn, service)
    reconciler = ServiceReconciler(txn, service)
    run_job(reconciler)
    if is_abandoned_or_over(txn, service):
        removed = copy_of(txn.services[service.id])
        removed.pending_delete = True
        txn.put(SERVICE.number, removed)
        return
    kept = kept_iterations(service) if service.spec.HasField("schedule") else None
    for slot in list(reconciler.slots.values()):
        reap_slot(reconciler, slot, kept)

"""Keeps `Service.rollout`: admits the service's release, and records the earlier ones that its slots still have.

This pass comes before all that create tasks, and a plan commits a service before its tasks. It derives the record from
the history and the tasks, so it also takes over an update that began without one.
"""

from functools import partial

from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Rollout, Service, Task, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_REMOVE, TASK_STATE_SHUTDOWN

from swarm_manager.core.data.pinning import may_pin_slots
from swarm_manager.core.orchestrate.dependencies.graph import all_dependencies
from swarm_manager.core.orchestrate.dependencies.own_dependencies import with_new_releases
from swarm_manager.core.orchestrate.dependencies.update_blockers import update_blocker
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot, created_ns, slot_key
from swarm_manager.core.orchestrate.slots.slot_release import has_fallback, has_run_on_data
from swarm_manager.core.orchestrate.specs.spec_changes import is_switched_off
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.releases import (
    is_admitted,
    release_of,
    releases_of_tasks,
    revisions_of,
    waiting_entry,
)
from swarm_manager.core.schedule.pipeline import waits_for_node
from swarm_manager.core.state.objects import copy_of, is_assigned, was_proven
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.core.state.update_states import COMPLETED, ROLLING_BACK

_HUNG_AFTER_NS = 30 * SECOND_NS


def keep_rollout(txn: PlanningTransaction, service: Service) -> Service:
    """Return the service with its rollout up to date, and store it if that has changed it."""
    noted = with_new_releases(txn, service)
    is_new = noted is not service
    if not (is_new or service.rollout.held or service.rollout.waiting):
        return service
    changed = copy_of(noted)
    _admit(txn, changed)
    _pause_if_hung_and_shrinking(txn, changed)
    changed.rollout.stalled = _is_stalled(txn, changed)
    held = _held(ServiceReconciler(txn, changed), is_new=is_new)
    del changed.rollout.held[:]
    changed.rollout.held.extend(held)
    changed.rollout.stalled &= bool(held)
    made_room = changed.rollout.makes_room and not is_new
    changed.rollout.makes_room = bool(held) and (made_room or _blocks_dependency(txn, changed))
    if changed != service:
        txn.put(SERVICE.number, changed)
    _replace_never_admitted(ServiceReconciler(txn, changed))
    return changed


def _admit(txn: PlanningTransaction, service: Service) -> None:
    entry = waiting_entry(service, release_of(service.spec))
    if entry is None:
        return
    wanted = filter(is_wanted, txn.tasks_of_service(service.id).values())
    if (
        entry.has_worked
        or entry.id in releases_of_tasks(filter(is_assigned, wanted))
        or not update_blocker(txn, service)
    ):
        service.rollout.waiting.remove(entry)


def _pause_if_hung_and_shrinking(txn: PlanningTransaction, service: Service) -> None:
    """Pause an update that only the task in a removed slot has kept from taking the healthy ones."""
    if service.update_status.state != UpdateStatus.STATE_UPDATING or not service.rollout.held:
        return
    wanted = list(filter(is_wanted, txn.tasks_of_service(service.id).values()))
    shrinks = service.spec.HasField("replicated") and service.spec.replicated.replicas < len(set(map(slot_key, wanted)))
    if not (shrinks or is_switched_off(service.spec)):
        return
    is_outdated = outdated_test(txn, service)
    new = [task for task in wanted if not is_outdated(task)]
    hung_before_ns = txn.now_ns - _HUNG_AFTER_NS
    is_hung = any(is_assigned(task) and created_ns(task) <= hung_before_ns for task in new)
    if is_hung and not any(map(was_proven, new)):
        service.update_status.state = UpdateStatus.STATE_PAUSED
        service.update_status.message = "update paused: replicas were removed before any new task became healthy"


def _is_stalled(txn: PlanningTransaction, service: Service) -> bool:
    if not is_admitted(service, service.spec):
        return True
    state = service.update_status.state
    if is_job(service.spec) or state in ROLLING_BACK or state in COMPLETED:
        return False
    return state == UpdateStatus.STATE_PAUSED or bool(update_blocker(txn, service))


def _blocks_dependency(txn: PlanningTransaction, service: Service) -> bool:
    """Say whether a dependency waits for a node that the service would leave only after that dependency runs."""
    if not service.rollout.stalled:
        return False
    rules = NodeRules(service)
    nodes = (txn.nodes.get(task.node_id) for task in txn.tasks_of_service(service.id).values() if is_wanted(task))
    to_leave = [node for node in nodes if node is not None and not rules.keep(node)]
    if not to_leave:
        return False
    for needed in all_dependencies(service, partial(txn.referred_to, SERVICE)):
        has_no_node = any(map(waits_for_node, txn.tasks_of_service(needed.id).values()))
        if has_no_node and any(map(NodeRules(needed).admit, to_leave)):
            return True
    return False


def _held(reconciler: ServiceReconciler, *, is_new: bool) -> list[Rollout.Held]:
    """Return the earlier releases that new tasks may still get, oldest first."""
    service = reconciler.service
    candidates = _earlier_releases(service) if is_new else list(map(copy_of, service.rollout.held))
    is_stalled = service.rollout.stalled
    if is_job(service.spec):  # its slots end with each run, so only a schedule has something to go on with
        latest = sorted(candidates, key=lambda held: held.version)[-1:]
        return latest if is_stalled and service.spec.HasField("schedule") else []
    if service.update_status.state in COMPLETED and not is_stalled:
        return []
    tasks = [task for slot in reconciler.in_order() for task in _present_tasks(slot, service, is_new=is_new)]
    if is_stalled and not is_new and (is_switched_off(service.spec) or not tasks):
        # A start brings back what the stop took, but no fallback onto data that a starting task may have changed.
        unsafe = {task.fallback.release for task in tasks if task.fallback.data} - releases_of_tasks(tasks)
        return [held for held in candidates if held.id not in unsafe]
    if is_stalled and may_pin_slots(reconciler.txn, reconciler.service):
        for held in candidates:
            _note_slots(reconciler, held, tasks)
    may_fall_back = [task for task in tasks if has_fallback(reconciler.txn, service, task)]
    safe = releases_of_tasks(tasks) | {task.fallback.release for task in may_fall_back if not has_run_on_data(task)}
    in_slots = safe | {task.fallback.release for task in may_fall_back}
    for held in candidates:
        held.ClearField("may_damage_data")
        if held.id not in safe:
            held.may_damage_data = True
    return [held for held in candidates if held.id in in_slots]


def _earlier_releases(service: Service) -> list[Rollout.Held]:
    """Return the admitted releases in the history, each with its latest spec, in the order in which they first came."""
    versions = {release_of(revision.spec): revision.version.index for revision in revisions_of(service)}
    del versions[release_of(service.spec)]
    admitted = (release for release in versions if waiting_entry(service, release) is None)
    return [Rollout.Held(id=release, version=versions[release]) for release in admitted]


def _present_tasks(slot: Slot, service: Service, *, is_new: bool) -> list[Task]:
    """Return the tasks that show which release a slot has."""
    if wanted := slot.wanted():
        return wanted
    # The empty slot of a global service may be long out of use, as on a drained node.
    if service.spec.HasField("global") and (is_new or not service.HasField("update_status")):
        return []
    last = slot.last_holder()
    return [last] if last.desired_state < TASK_STATE_REMOVE and not last.before_stop else []


def _note_slots(reconciler: ServiceReconciler, held: Rollout.Held, tasks: list[Task]) -> None:
    own = {task.slot for task in tasks if reconciler.release_of(task) == held.id}
    removed = set(held.slots) - {task.slot for task in tasks}
    held.slots[:] = sorted((own | removed) - {0})


def _replace_never_admitted(reconciler: ServiceReconciler) -> None:
    """Replace the waiting tasks of earlier releases that were never admitted: they must not start any more."""
    service = reconciler.service
    abandoned = {entry.id for entry in service.rollout.waiting} - {release_of(service.spec)}
    if not abandoned:
        return
    for slot in reconciler.in_order():
        task = slot.newest()
        if task is not None and not is_assigned(task) and reconciler.release_of(task) in abandoned:
            reconciler.create(slot, replaces=reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN))

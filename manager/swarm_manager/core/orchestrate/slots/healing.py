"""Keeps one slot running: replaces tasks that ended, were lost or must leave their node."""

from itertools import filterfalse

from swarm_api.objects_pb2 import OBJECT_KIND_TASK, Service, Task
from swarm_api.spec._disconnect import stops_on_disconnect
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_DRAIN,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_ORPHANED,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    RestartPolicy,
    UpdateConfig,
)

from swarm_manager.core.data.overlap import contested_data, may_overlap_in_move
from swarm_manager.core.data.pinning import is_pinned_to
from swarm_manager.core.data.replaced_folders import without_scratch
from swarm_manager.core.data.silent_engines import is_beyond_control, is_lost_with_engine, serves_without_engine
from swarm_manager.core.orchestrate.readiness.proofs import MOMENT_NS
from swarm_manager.core.orchestrate.slots.budget import Blocked, blocked
from swarm_manager.core.orchestrate.slots.enforce import NodeRules, Stay
from swarm_manager.core.orchestrate.slots.failed_downloads import must_wait_to_retry
from swarm_manager.core.orchestrate.slots.outages import add_stand_in, may_run_on, settle_stand_in
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot, Test
from swarm_manager.core.orchestrate.slots.restart import earliest_start_ns, restart_decision
from swarm_manager.core.orchestrate.slots.roll_call import ask
from swarm_manager.core.orchestrate.slots.slot_release import kept_revision
from swarm_manager.core.orchestrate.slots.turns import (
    can_take_over,
    claim_for_start,
    engine_can_stop,
    withdraw_outdated_successor,
)
from swarm_manager.core.orchestrate.specs.spec_changes import config_in_force, monitor_ns
from swarm_manager.core.orchestrate.volumes.found_data import has_started
from swarm_manager.core.schedule.network_faults import should_move
from swarm_manager.core.schedule.pipeline import outgoing_task
from swarm_manager.core.state.node_resources import IN_MAINTENANCE
from swarm_manager.core.state.objects import is_assigned, is_live, is_proven, names_an_address, was_proven
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

_ENDED_BY_ITSELF = frozenset({TASK_STATE_COMPLETE, TASK_STATE_FAILED, TASK_STATE_REJECTED})


def heal(reconciler: ServiceReconciler, slot: Slot, rules: NodeRules, is_outdated: Test) -> None:
    """Take the next step in a slot of a replicated service."""
    if _is_quiet(reconciler, slot, rules):
        return
    withdraw_outdated_successor(reconciler, slot)
    settle_stand_in(reconciler, slot, is_outdated)
    _settle_turn(reconciler, slot, rules)
    _withdraw_second_writer(reconciler, slot, rules)
    _replace_stuck_starts(reconciler, slot)
    _replace_lost(reconciler, slot, rules, is_outdated)
    _release_volumes(reconciler, slot, rules)
    _replace_ended(reconciler, slot, is_outdated)
    _move_from_node(reconciler, slot, rules, is_outdated)
    finish_replacement(reconciler, slot)


def heal_in_place(reconciler: ServiceReconciler, slot: Slot, rules: NodeRules, is_outdated: Test) -> None:
    """Take the next step in a slot of a global service: its tasks wait for their node, or end, but never move."""
    if _is_quiet(reconciler, slot, rules):
        return
    withdraw_outdated_successor(reconciler, slot)
    for task in reversed(slot.wanted()):
        if not is_live(task) or rules.verdict(reconciler.txn, task) is Stay.MAY_STAY:
            continue
        is_due = is_outdated(task) or (reconciler.is_held(task) and _is_updating(reconciler))
        if _is_needed_without_engine(reconciler, rules, task, is_due=is_due):
            continue
        if is_due or not may_run_on(reconciler, slot, rules, task):
            reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN)
        elif reconciler.restart_of(task).condition == RestartPolicy.CONDITION_NONE or reconciler.restart.max_attempts:
            # The answer tells `restart_decision` whether the task outlived the outage.
            slot.tasks[task.id] = ask(reconciler.txn, task, ns(reconciler.txn.nodes[task.node_id].status.since))
    _replace_ended(reconciler, slot, is_outdated)
    finish_replacement(reconciler, slot)


def _is_needed_without_engine(reconciler: ServiceReconciler, rules: NodeRules, task: Task, *, is_due: bool) -> bool:
    """Say whether a global service keeps this task. An update gives it up once the new release serves elsewhere."""
    txn = reconciler.txn
    if not serves_without_engine(txn, task):
        return False
    node = txn.nodes[task.node_id]
    if node.spec.availability == NODE_AVAILABILITY_DRAIN or not rules.keep_task(node, task):
        return False
    current = filterfalse(reconciler.is_outdated, txn.tasks_of_service(task.service_id).values())
    return not (is_due and any(map(txn.is_ready, current)))


def _is_updating(reconciler: ServiceReconciler) -> bool:
    return reconciler.stable is None and not reconciler.service.rollout.stalled


def _is_quiet(reconciler: ServiceReconciler, slot: Slot, rules: NodeRules) -> bool:
    """Whether the slot needs nothing, the usual case: its only task runs or starts, on a node where it may stay."""
    if len(slot.tasks) != 1:
        return False
    return rules.is_settled(reconciler.txn, next(iter(slot.tasks.values())))


def replace(
    reconciler: ServiceReconciler,
    slot: Slot,
    old: Task,
    order: UpdateConfig.Order.ValueType,
    *,
    is_update: bool = False,
    turn: Task.Turn.ValueType = Task.TURN_NONE,
) -> Task:
    """Create a new task in the slot for the old one, which stops before or after the new one runs.

    `is_update`: see `ServiceReconciler.create`. With a `turn`, an old task that works stops first only later.
    """
    wanted = slot.wanted()
    if len(wanted) > 1 and wanted[-1].id == old.id:  # a replacement that has not taken over yet, and never will
        reconciler.set_desired(slot, old, TASK_STATE_SHUTDOWN)
        old = wanted[-2]
    if order == UpdateConfig.ORDER_STOP_FIRST and not serves_without_engine(reconciler.txn, old):
        if turn and _is_under_way(reconciler, slot, old):
            return reconciler.create(slot, replaces=old, is_update=is_update, turn=turn)
        old = reconciler.set_desired(slot, old, TASK_STATE_SHUTDOWN)
    return reconciler.create(slot, replaces=old, is_update=is_update)


def _is_under_way(reconciler: ServiceReconciler, slot: Slot, task: Task) -> bool:
    """Say whether the task works, or may be about to: it has started, or restarts a release that has worked."""
    is_lost = is_assigned(task) and is_beyond_control(reconciler.txn, task)
    if is_lost or not is_live(task) or task.status.container.exited or task.status.waiting_for:
        return False
    if has_started(task) or task.falls_back:
        return True
    before = slot.tasks.get(task.replaces)
    if before is None or before.status.state == TASK_STATE_COMPLETE or reconciler.txn.node_is_gone(before.node_id):
        return False
    return was_proven(before) and reconciler.is_held(task) and not reconciler.differs_from(task)(before)


def recreate(reconciler: ServiceReconciler, slot: Slot) -> None:
    """Create the missing task of a slot that has only history, once the delay after a failure has passed."""
    last = slot.last_holder()
    not_before_ns = 0
    if last.status.state in _ENDED_BY_ITSELF:
        is_outdated = reconciler.differs_from_newest(slot)
        not_before_ns = restart_decision(slot, last, reconciler.restart, is_outdated).not_before_ns
        if _ended_before_it_started(last) and must_wait_to_retry(reconciler, slot, not_before_ns):
            return
    reconciler.create(slot, replaces=last, start_after_ns=not_before_ns)


def finish_replacement(reconciler: ServiceReconciler, slot: Slot) -> None:
    """Stop the old task once its replacement is proven; let a prepared replacement start once nothing blocks it."""
    wanted = slot.wanted()
    if not wanted:
        return
    newest = wanted[-1]
    if len(wanted) > 1 and _has_taken_over(reconciler, wanted[0], newest):
        service = reconciler.service
        is_forced = service.rebalance_ignores_budget if newest.moved else service.update_status.ignores_budget
        for old in wanted[:-1]:
            # Its successor serves, but its sidecars end with it.
            if is_forced or not eviction_blocked(reconciler.txn, old):
                reconciler.set_desired(slot, old, TASK_STATE_SHUTDOWN)
    for task in slot.wanted():
        is_needed = task.id == newest.id or reconciler.is_held(task)
        is_due = is_needed and task.desired_state < TASK_STATE_RUNNING and is_live(task)
        if is_due and reconciler.may_run(slot, task) and claim_for_start(reconciler, slot, task):
            reconciler.set_desired(slot, slot.tasks[task.id], TASK_STATE_RUNNING)


def _has_taken_over(reconciler: ServiceReconciler, old: Task, new: Task) -> bool:
    """Say whether the new task is proven. A new release without a health check must also stay up for a moment."""
    if not is_proven(new):
        return False
    if not new.status.container.sockets.decide or reconciler.is_outdated(new) or not reconciler.is_outdated(old):
        return True
    since_ns = reconciler.first_proof_ns
    return since_ns is not None and not reconciler.must_wait(since_ns + min(MOMENT_NS, monitor_ns(reconciler.service)))


def _settle_turn(reconciler: ServiceReconciler, slot: Slot, rules: NodeRules) -> None:
    """Withdraw a successor that is lost or needless, or stop the task that has to leave its node for it."""
    txn, successor = reconciler.txn, slot.newest()
    if successor is None or not is_live(successor) or (old := outgoing_task(txn, successor)) is None:
        return
    is_move, stay = successor.turn == Task.TURN_OF_MOVE, rules.verdict(txn, old)
    if stay is Stay.MAY_STAY and successor.evades_network_fault and is_assigned(old):
        stay = Stay.MUST_LEAVE  # `should_move` asks for no move while one is under way
    is_needless = is_move and stay is Stay.MAY_STAY
    must_start_first = serves_without_engine(txn, old)
    if rules.verdict(txn, successor) is Stay.LOST or is_needless or must_start_first:
        reconciler.set_desired(slot, successor, TASK_STATE_SHUTDOWN)
    elif stay is Stay.MUST_LEAVE and not eviction_blocked(txn, old):
        # Anyone who empties a node has agreed that what fits nowhere else goes down.
        is_stranded = bool(successor.status.waiting_for) and _is_evicted(txn, rules, old)
        must_stop = is_stranded and order_of_moving(reconciler, old.node_id) == UpdateConfig.ORDER_STOP_FIRST
        is_due = is_move and not must_stop and can_take_over(txn, successor, old)
        if must_stop or (is_due and engine_can_stop(reconciler, slot, successor, old)):
            reconciler.set_desired(slot, old, TASK_STATE_SHUTDOWN)


def _withdraw_second_writer(reconciler: ServiceReconciler, slot: Slot, rules: NodeRules) -> None:
    """Withdraw the successor of a move that was called off, before it is placed beside the old task's folder."""
    wanted = slot.wanted()
    if len(wanted) != 2 or config_in_force(reconciler.service).allow_overlap:
        return
    old, new = wanted
    is_unplaced_move = not (new.node_id or new.turn or new.stands_in)
    if is_unplaced_move and is_live(old) and _may_meet_on_node(reconciler, rules, old, new):
        reconciler.set_desired(slot, new, TASK_STATE_SHUTDOWN)


def _may_meet_on_node(reconciler: ServiceReconciler, rules: NodeRules, old: Task, new: Task) -> bool:
    """Say whether a successor like `new` could be placed on the old task's node, and write the same files there."""
    facts = reconciler.txn.facts.get(old.node_id)
    if facts is None or facts.refusal not in ("", IN_MAINTENANCE) or not rules.keep(facts.node):
        return False
    return contested_data(new.spec, without_scratch(reconciler.txn, old.spec, old.node_id)) is not None


def _is_evicted(view: View, rules: NodeRules, task: Task) -> bool:
    """Say whether a task that must leave does so because of its node, rather than a new placement of its service."""
    node = view.nodes[task.node_id]
    is_ordered = node.spec.availability == NODE_AVAILABILITY_DRAIN or task.id in node.forced_task_ids
    if is_ordered or rules.keep_task(node, task):
        return is_ordered or not rules.is_parted(view, task)
    return not NodeRules(Service(spec=ServiceSpec(task=task.spec))).allow(node)


def _replace_stuck_starts(reconciler: ServiceReconciler, slot: Slot) -> None:
    """Give up the tasks of a lost engine that have yet to start or to take over, whatever the restart policy."""
    wanted = slot.wanted()
    lost = (
        task for task in wanted if is_live(task) and is_assigned(task) and is_lost_with_engine(reconciler.txn, task)
    )
    stuck = [task for task in lost if task.status.state < TASK_STATE_STARTING or task.id != wanted[0].id]
    _replace_now(reconciler, slot, stuck)


def _replace_lost(reconciler: ServiceReconciler, slot: Slot, rules: NodeRules, is_outdated: Test) -> None:
    """Replace tasks on nodes that are down or removed. One that may run on gets a stand-in (see `outages`)."""
    lost = [t for t in slot.wanted() if is_live(t) and rules.verdict(reconciler.txn, t) is Stay.LOST]
    is_evicted = any(_leaves_with_partner(reconciler.txn, task) for task in lost)  # a move is no restart
    is_evicted |= any(_is_drained_without_engine(reconciler.txn, task) for task in lost)
    if lost and not is_evicted and reconciler.restart_of(lost[-1]).condition == RestartPolicy.CONDITION_NONE:
        for task in lost:  # never started again, so it stays as it is while its node may return
            if task.node_id not in reconciler.txn.nodes and not stops_on_disconnect(task.spec):
                reconciler.set_observed(slot, task, TASK_STATE_ORPHANED, "its node was removed")
        return
    if len(lost) != 1 or not may_run_on(reconciler, slot, rules, lost[0]):
        _replace_now(reconciler, slot, lost)
        if lost:
            _bridge_update(reconciler, slot, lost[0])
    elif len(slot.wanted()) == 1:
        add_stand_in(reconciler, slot, lost[0], is_outdated)


def _is_drained_without_engine(view: View, task: Task) -> bool:
    return serves_without_engine(view, task) and view.nodes[task.node_id].spec.availability == NODE_AVAILABILITY_DRAIN


def _release_volumes(reconciler: ServiceReconciler, slot: Slot, rules: NodeRules) -> None:
    """Replace tasks whose volumes are being moved, whatever the restart policy: they have not failed."""
    tasks = [t for t in slot.wanted() if is_live(t) and rules.verdict(reconciler.txn, t) is Stay.MUST_STOP]
    _replace_now(reconciler, slot, tasks)


def _replace_now(reconciler: ServiceReconciler, slot: Slot, tasks: list[Task]) -> None:
    holders = [task for task in tasks if outgoing_task(reconciler.txn, task) is None]
    # A successor that waits for its turn goes first, so that a leader who dies here does not leave it the slot.
    for task in sorted(tasks, key=lambda task: task in holders):
        reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN)
    if holders and not slot.wanted():
        reconciler.create(slot, replaces=holders[-1])


def _replace_ended(reconciler: ServiceReconciler, slot: Slot, is_outdated: Test) -> None:
    wanted = slot.wanted()
    ended = [task for task in wanted if not is_live(task)]
    if not ended:
        return
    if len(ended) < len(wanted):
        for task in ended:
            reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN)
        old = ended[0]
        decision = restart_decision(slot, old, reconciler.restart_of(old), reconciler.differs_from(old))
        if decision.replace and not _ended_before_it_started(old):
            _bridge_update(reconciler, slot, old, decision.not_before_ns)
        return
    if outgoing_task(reconciler.txn, ended[-1]) is not None:  # both have ended, as in a reboot
        reconciler.set_desired(slot, ended.pop(), TASK_STATE_SHUTDOWN)
    last = ended[-1]
    decision = restart_decision(slot, last, reconciler.restart_of(last), is_outdated)
    if (
        decision.replace
        and _ended_before_it_started(last)
        and must_wait_to_retry(reconciler, slot, decision.not_before_ns)
    ):
        return
    for task in ended if decision.replace else ended[:-1]:
        reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN)
    if decision.replace:
        reconciler.create(slot, replaces=last, start_after_ns=decision.not_before_ns)


def _bridge_update(reconciler: ServiceReconciler, slot: Slot, old: Task, start_after_ns: int = 0) -> None:
    """Replace an old task that was to serve until its successor runs: one of a bad release may never do that."""
    wanted = slot.wanted()
    if len(wanted) != 1 or not reconciler.is_held(old):
        return
    if kept_revision(reconciler.txn, reconciler.service, slot.key[0], old) is None:
        return
    (successor,) = wanted
    is_starting = successor.replaces == old.id and not was_proven(successor)
    if not is_starting or reconciler.is_outdated(successor):
        return
    relinked = reconciler.txn.copy_task(successor)
    relinked.replaces = reconciler.create(slot, replaces=old, start_after_ns=start_after_ns).id
    slot.tasks[relinked.id] = relinked
    reconciler.txn.put(OBJECT_KIND_TASK, relinked)


def _ended_before_it_started(task: Task) -> bool:
    """Whether the task failed while it was being prepared.

    Its replacement would be prepared during the restart delay and fail as fast, so the delay has to come first.
    """
    return task.status.state == TASK_STATE_REJECTED or task.desired_state < TASK_STATE_RUNNING


def _move_from_node(reconciler: ServiceReconciler, slot: Slot, rules: NodeRules, is_outdated: Test) -> None:
    """Replace a task that must leave its node (drain, a constraint), if possible before it stops."""
    wanted = slot.wanted()
    if not wanted:
        return
    newest = wanted[-1]
    if not is_live(newest) or rules.verdict(reconciler.txn, newest) is not Stay.MUST_LEAVE:
        return
    if len(wanted) > 1:
        reconciler.set_desired(slot, newest, TASK_STATE_SHUTDOWN)
        was_moved, newest = newest.moved or newest.turn, wanted[-2]
        if was_moved and rules.verdict(reconciler.txn, newest) is Stay.MAY_STAY:
            return  # only the successor had to leave: the old task stays where it is
    if _leaves_with_partner(reconciler.txn, newest):
        return
    order = order_of_moving(reconciler, newest.node_id)
    if _may_meet_on_node(reconciler, rules, newest, newest):
        order = UpdateConfig.ORDER_STOP_FIRST
    if order == UpdateConfig.ORDER_STOP_FIRST and eviction_blocked(reconciler.txn, newest):
        return
    not_before_ns = earliest_start_ns(slot, reconciler.restart, is_outdated)
    if not_before_ns is not None and not must_wait_to_retry(reconciler, slot, not_before_ns):
        has_fault = newest.node_id in reconciler.txn.facts and should_move(reconciler.txn, newest)
        is_pinned = is_pinned_to(reconciler.txn, reconciler.service, newest.node_id)
        is_tied = is_pinned and _is_evicted(reconciler.txn, rules, newest)
        turn = Task.TURN_NONE if is_tied or newest.of_job else Task.TURN_OF_MOVE
        replace(reconciler, slot, newest, order, turn=turn).evades_network_fault = has_fault


def _leaves_with_partner(view: View, task: Task) -> bool:
    """Say whether a sidecar's partner must leave too. A successor that came earlier would be bound to the old node."""
    partner = view.tasks.get(task.shares_network_of)
    if partner is None or partner.service_id not in view.services:
        return False
    return NodeRules(view.services[partner.service_id]).verdict(view, partner) is Stay.MUST_LEAVE


def eviction_blocked(view: View, task: Task) -> Blocked | None:
    """Return the budget that keeps a task on a node that it must leave."""
    node = view.nodes.get(task.node_id)
    if node is None or task.id in node.forced_task_ids:
        return None
    return blocked(view, [task])


def order_of_moving(reconciler: ServiceReconciler, from_node_id: str) -> UpdateConfig.Order.ValueType:
    """Start first if the service tolerates two tasks at a time: it asks for that order, or has several replicas.

    A single stop-first task (a database on a shared volume) never runs twice.  A task whose data are on its node has
    to wait for that node, so nothing is gained by running until then.
    """
    spec = reconciler.service.spec
    if is_pinned_to(reconciler.txn, reconciler.service, from_node_id) or names_an_address(spec.task):
        return UpdateConfig.ORDER_STOP_FIRST
    if not may_overlap_in_move(spec, without_scratch(reconciler.txn, spec.task, from_node_id)):
        return UpdateConfig.ORDER_STOP_FIRST
    may_overlap = spec.replicated.replicas > 1 and not stops_on_disconnect(spec.task)
    if spec.update.order == UpdateConfig.ORDER_START_FIRST or may_overlap:
        return UpdateConfig.ORDER_START_FIRST
    return UpdateConfig.ORDER_STOP_FIRST

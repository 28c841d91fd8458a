"""Rolling updates and rollbacks: replace outdated tasks, a few at a time.

The tasks show how far an update is: a slot is *outdated* until its newest task matches the service's spec, then *busy*
until that task is proven and the delay has passed.  `Service.update_status` only holds what the tasks cannot show: that
an update is in progress, since when, and whether it is paused or rolling back.

The first slots stay busy until one of them has outlived the monitoring period without a failure (`update_failures`).

With stop first, an old task that works runs on until its successor is prepared (`turns`).  That can take long, so the
update asks again then whether it can spare the slot.  A successor that finds no node holds up no other slot.

A slot that is down for any reason counts against the parallelism, so no healthy task stops while too many are down.
Slots that are down go first.  If all of them were failing before the update, it is a repair and replaces all at once:
members that need each other would never become healthy one by one.  So it is if they have yet to pass their readiness
checks, whose start periods can be long.

A task stops only if the disruption budgets allow it (see `budget`).  The update waits for that without failing.

With start first, a new task may not fit on any node next to the old one (host ports, reservations).  If it would fit
without the old one, that slot changes to stop first and the update status says so: otherwise it would wait forever.
A slot also stops first if both tasks would write one local volume or folder, unless the service allows the overlap.

For a canary (see `canary`) only the slots of its share are replaced.  After the monitoring period they wait to be
promoted.  They are still monitored: a replacement that fails then is a failure of the update, however late.
"""

from swarm_api.naming import node_name
from swarm_api.objects_pb2 import OBJECT_KIND_SERVICE, Service, Task, UpdateStatus
from swarm_api.spec._first_start import works_on_local_data
from swarm_api.spec.written_data import describe_data, prevents_start_first, written_data
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_READY,
    TASK_STATE_SHUTDOWN,
    UpdateConfig,
)

from swarm_manager.core.allocate.allocator import needs_address_of
from swarm_manager.core.allocate.fixed_addresses import names_an_address
from swarm_manager.core.orchestrate.dependencies.graph import restarted_with
from swarm_manager.core.orchestrate.dependencies.missing_images import rolled_back_without_image
from swarm_manager.core.orchestrate.dependencies.update_blockers import update_blocker
from swarm_manager.core.orchestrate.readiness.proofs import is_overdue
from swarm_manager.core.orchestrate.slots.budget import blocked, has_budget
from swarm_manager.core.orchestrate.slots.enforce import NodeRules, Stay
from swarm_manager.core.orchestrate.slots.healing import order_of_moving, replace
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot, SlotKey, created_ns
from swarm_manager.core.orchestrate.slots.restart import ask_for_restart, earliest_start_ns
from swarm_manager.core.orchestrate.slots.slot_release import has_run_on_data
from swarm_manager.core.orchestrate.slots.turns import can_take_over
from swarm_manager.core.orchestrate.specs.kept_count import with_kept_count
from swarm_manager.core.orchestrate.specs.spec_changes import (
    config_in_force,
    is_replacing,
    monitor_ns,
    spec_before_update,
)
from swarm_manager.core.orchestrate.specs.task_template import or_superseded
from swarm_manager.core.orchestrate.updates.availability import awaits_readiness, runs, was_failing
from swarm_manager.core.orchestrate.updates.update_failures import (
    data_at_stake,
    error_of,
    fall_back,
    fallback_for,
    fallen_dependency,
    monitored_since_ns,
)
from swarm_manager.core.orchestrate.updates.update_slots import FAILURES, Side, UpdateSlots
from swarm_manager.core.routes.declared import is_routed
from swarm_manager.core.schedule.pipeline import fits_without, outgoing_task, waits_for_node
from swarm_manager.core.state.objects import AUTOMATIC_ROLLBACK, copy_of, is_live, is_proven, was_proven
from swarm_manager.core.state.times import ns, seconds_ns
from swarm_manager.core.state.update_states import IN_PROGRESS, PAUSED, ROLLING_BACK, UNDER_WAY

_USUAL_START_NS = seconds_ns(60)


class Update:
    """The update of one service."""

    def __init__(self, reconciler: ServiceReconciler) -> None:
        self._reconciler = reconciler
        self._is_outdated = reconciler.is_outdated
        self._is_budget_spent = False
        self._slots = UpdateSlots(reconciler)

    def advance(self) -> None:
        """Take the next step: start the update, replace the next tasks, pause, roll back or complete it."""
        self._take_step()
        if self._status.state in PAUSED and self._status.failed:
            with_dependency = bool(fallen_dependency(self._reconciler))
            for slot, _ in self._slots.filled:
                fall_back(self._reconciler, slot, with_dependency=with_dependency)
        elif self._status.state in PAUSED and self._slots.turns():
            self._take_turns(self._slots.busy())
        self._note_budget()

    def _take_step(self) -> None:
        if not self._is_in_progress() or self._is_stopped_by_failures() or self._is_stopped_by_others():
            return
        if self._make_room():
            return
        busy = self._slots.busy()
        self._take_turns(busy)
        due = list(self._slots.due())
        if due and update_blocker(self._reconciler.txn, self._reconciler.service):
            return
        self._replace_next(due, busy)
        if due and self._status.state == UpdateStatus.STATE_CANARY:  # the canary grew, or the service did
            self._set_status(UpdateStatus.STATE_UPDATING, "update in progress, for the canary only", continues=True)
        elif not due and not busy:
            self._complete_after_monitoring()

    def _replace_next(self, due: list[tuple[Slot, Task, bool]], busy: set[SlotKey]) -> None:
        """Replace as many of the due slots as the service can spare."""
        if not due:
            return
        reconciler, began_ns = self._reconciler, ns(self._status.started_at)
        limit = self._parallelism() or len(self._slots.filled)
        failing = {slot.key for slot, _, _ in due if was_failing(reconciler, slot, began_ns)}
        never_ready = {slot.key for slot, _, _ in due if awaits_readiness(slot)}
        if len(failing | never_ready) == len(self._slots.filled):
            limit = len(self._slots.filled)
        down = self._slots.down - self._slots.tolerated()
        down_after_update = down - {slot.key for slot, _, _ in due}
        preparing = (
            {slot.key for slot, _, _ in self._slots.turns()} - self._slots.passed_over() - self._slots.without_node
        )
        taken = busy - preparing - self._slots.passed_over() - self._slots.without_node
        for slot, task, is_update in due:
            if len(taken) >= limit:
                return
            is_broken = slot.key in failing or (slot.key in down and self._status.state in ROLLING_BACK)
            if runs(reconciler, slot) and not is_broken:
                missing = (down | preparing) - {slot.key}
            else:  # one crash must not hand a slot to a release that is down itself
                missing = set() if is_broken else down_after_update
            if len(taken | missing) < limit and self._replace(slot, task, is_update=is_update, is_broken=is_broken):
                taken.add(slot.key)

    def _take_turns(self, busy: set[SlotKey]) -> None:
        """Stop the outgoing tasks whose successors can start, as far as the service can spare them."""
        if not (turns := self._slots.turns()):
            return
        reconciler, limit = self._reconciler, self._parallelism() or len(self._slots.filled)
        taken = busy - {slot.key for slot, _, _ in turns} - self._slots.passed_over() - self._slots.without_node
        down = self._slots.down - self._slots.tolerated()
        for slot, task, old in turns:
            can_spare = not runs(reconciler, slot) or len((taken | down) - {slot.key}) < limit
            if not can_spare and NodeRules(reconciler.service).verdict(reconciler.txn, old) is Stay.MUST_LEAVE:
                reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN)  # a drain does not wait for other slots
            elif can_spare and can_take_over(reconciler.txn, task, old) and self._spend_budget([old]):
                reconciler.set_desired(slot, old, TASK_STATE_SHUTDOWN)
                taken.add(slot.key)
                self._slots.without_node.discard(slot.key)

    @property
    def _status(self) -> UpdateStatus:
        return self._reconciler.service.update_status

    @property
    def _config(self) -> UpdateConfig:
        return config_in_force(self._reconciler.service)

    def _parallelism(self) -> int:
        """The number of tasks to replace at once; 0: all. One if not configured, as in Docker Swarm."""
        spec = self._reconciler.service.spec
        is_configured = spec.HasField("rollback" if self._status.state in ROLLING_BACK else "update")
        return int(self._config.parallelism) if is_configured else 1

    def _is_in_progress(self) -> bool:
        state = self._status.state
        if state in IN_PROGRESS:
            return True
        if state in PAUSED or not (
            self._slots.turns() or any(self._is_outdated(task) for _, task in self._slots.filled)
        ):
            return False
        if self._only_joins_ingress():  # a restart, so that a failure does not roll back an earlier update
            self._reconciler.service = copy_of(self._reconciler.service)
            self._reconciler.service.restart_asked_at.CopyFrom(self._reconciler.txn.now)
        self._set_status(UpdateStatus.STATE_UPDATING, "update in progress", starts=True)
        return True

    def _only_joins_ingress(self) -> bool:
        """Whether the tasks are replaced only because labels have begun to make routes."""
        service = self._reconciler.service
        if service.spec.routes or not is_routed(self._reconciler.txn, service):
            return False
        specs = (ServiceSpec(task=task.spec, endpoint=task.endpoint.spec) for _, task in self._slots.filled)
        return not any(is_replacing(spec, service.spec) for spec in specs)

    # Replacing one slot

    def _replace(self, slot: Slot, task: Task, *, is_update: bool, is_broken: bool) -> bool:
        """Replace the task, unless earlier replacements failed too recently or too often. Return whether it did."""
        is_outdated = self._is_outdated if is_update else self._reconciler.is_unstable
        serving = slot.wanted()[0]
        if serving.id == task.replaces and self._reconciler.txn.is_ready(serving) and not is_outdated(serving):
            self._reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN)  # rolled back before it took over
            return True
        service = self._reconciler.service
        is_superseded, resumed_ns = or_superseded(service, is_outdated), ns(self._status.resumed_at)
        not_before_ns = earliest_start_ns(
            slot, service.spec.task.restart, lambda ended: is_superseded(ended) or created_ns(ended) < resumed_ns
        )
        if not_before_ns is None or self._reconciler.must_wait(not_before_ns):
            return False
        if self._is_budget_spent and self._reconciler.txn.is_ready(task):  # each question reads all slots
            return False
        order = self._order(slot, is_update=is_update)
        if order == UpdateConfig.ORDER_STOP_FIRST and not self._spend_budget(slot.wanted()):
            return False
        self._add_successor(slot, task, order, is_update=is_update, is_broken=is_broken)
        return True

    def _add_successor(
        self, slot: Slot, task: Task, order: UpdateConfig.Order.ValueType, *, is_update: bool, is_broken: bool = False
    ) -> None:
        reconciler = self._reconciler
        fallback = fallback_for(reconciler, slot, reconciler.next_spec(slot, reconciler.service), is_broken=is_broken)
        turn = Task.TURN_NONE if is_broken else Task.TURN_OF_UPDATE
        successor = replace(reconciler, slot, task, order, is_update=is_update, turn=turn)
        if is_update and fallback is not None:
            successor.fallback.CopyFrom(fallback)
        if successor.turn and len(self._slots.filled) == 1 and _continues_on_data(task, successor):
            successor.ends_outage = True

    def _order(self, slot: Slot, *, is_update: bool) -> UpdateConfig.Order.ValueType:
        """Choose the order for one slot, and say in the update's status if it is not the configured one."""
        reconciler = self._reconciler
        side = reconciler.service if is_update else reconciler.stable or reconciler.service
        if names_an_address(side.spec.task):
            return UpdateConfig.ORDER_STOP_FIRST
        data = prevents_start_first(self._config, slot.wanted()[0].spec, reconciler.next_spec(slot, side))
        if data is None:
            return order_of_moving(reconciler) if self._must_move(slot) else self._config.order
        note = f"; tasks stop first, because they write {describe_data(data)}"
        self._set_status(self._status.state, self._status.message.removesuffix(note) + note, continues=True)
        return UpdateConfig.ORDER_STOP_FIRST

    def _must_move(self, slot: Slot) -> bool:
        """Say whether the new placement excludes the slot's node. There may be no other, so its task serves on."""
        node = self._reconciler.txn.nodes.get(slot.wanted()[0].node_id)
        return node is not None and not NodeRules(self._reconciler.service).keep(node)

    def _make_room(self) -> bool:
        """Change to stop first where the old task has the only place for its replacement. Return whether it did.

        With a parallelism of 0 it changes one at a time: "all at once" does not mean to run none.
        """
        pairs = [
            (slot, new, old) for slot, new in self._slots.filled if (old := slot.tasks.get(new.replaces)) is not None
        ]
        pairs = [(slot, new, old) for slot, new, old in pairs if self._slots.is_update_step(old, new)]
        stopping = sum(
            (bool(new.turn) or not is_wanted(old)) and is_live(new) and not was_proven(new) for _, new, old in pairs
        )
        free = (self._parallelism() or 1) - stopping
        changed = 0
        for slot, new, old in pairs:
            if changed >= free or new.turn or not is_wanted(old):
                continue
            txn = self._reconciler.txn
            if (waits_for_node(new) or needs_address_of(txn, new, old)) and fits_without(txn, new, old):
                if not self._slots.may_stop([old]):
                    continue
                place = f"slot {new.slot}" if new.slot else f"node {node_name(txn.nodes[new.node_id])}"
                message = (
                    f"update in progress; {place} stops first, because its new task does not fit next to the old one"
                )
                self._set_status(self._status.state, f"{message}: {new.status.err}", continues=True)
                is_update = self._slots.side(new) is Side.CURRENT
                self._add_successor(slot, new, UpdateConfig.ORDER_STOP_FIRST, is_update=is_update)
                changed += 1
        return changed > 0

    # The disruption budget

    def _spend_budget(self, tasks: list[Task]) -> bool:
        """Say whether the tasks may stop. A refusal holds for all ready tasks, as each question reads all slots."""
        if self._is_budget_spent and all(map(self._reconciler.txn.is_ready, tasks)):
            return False
        may_stop = self._slots.may_stop(tasks)
        self._is_budget_spent |= not may_stop
        return may_stop

    def _note_budget(self) -> None:
        reconciler = self._reconciler
        is_bound = self._status.state in UNDER_WAY and not self._status.ignores_budget
        why = self._why_blocked() if is_bound and has_budget(reconciler.txn, reconciler.service) else ""
        if why != self._status.blocked_by:
            reconciler.service = copy_of(reconciler.service)
            reconciler.service.update_status.blocked_by = why
            reconciler.txn.put(OBJECT_KIND_SERVICE, reconciler.service)

    def _why_blocked(self) -> str:
        """Return why the next task may not stop. A short wait for a task that starts is only the usual pace."""
        txn = self._reconciler.txn
        for slot, task in self._slots.filled:
            if slot.newest() is not task:  # replaced just now
                return ""
            if slot.tasks.get(task.replaces, task).status.state in FAILURES:  # each try of a crash loop is new
                continue
            if task.status.state == TASK_STATE_READY and outgoing_task(txn, task) is not None:
                continue
            is_on_its_way = is_live(task) and not was_proven(task) and not task.status.waiting_for
            if is_on_its_way and self._reconciler.must_wait(created_ns(task) + _USUAL_START_NS):
                return ""
        outlasting = [old for slot, _ in self._slots.filled for old in slot.wanted()[:-1]]
        due = [task for _, task, _ in self._slots.due()]
        serving = list(filter(txn.is_ready, outlasting + due))
        return str(blocked(txn, serving[:1]) or "")

    # Failures

    def _is_stopped_by_failures(self) -> bool:
        failed, target = list(self._slots.last_failures()), self._slots.target()
        if not failed or len(failed) / target <= self._config.max_failure_ratio:
            return False
        action = self._config.failure_action
        if action == UpdateConfig.FAILURE_ACTION_CONTINUE:
            return False
        reason = f"{len(failed)} of {target} tasks failed; last error: {error_of(failed[-1])}"
        if has_run_on_data(failed[-1]):
            data = describe_data(data_at_stake(self._reconciler.txn, failed[-1]))
            reason = f"{reason.rstrip('.')}; the new version has run on {data}, which the earlier one could now damage"
        is_forward = self._status.state in (UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_CANARY)
        service = self._reconciler.service
        is_restart = service.HasField("restart_asked_at")  # the spec is not new, so an earlier one cannot help
        can_roll_back = is_forward and not is_restart and spec_before_update(service) is not None
        if action == UpdateConfig.FAILURE_ACTION_ROLLBACK and can_roll_back:
            self._roll_back(reason)
        elif self._status.state == UpdateStatus.STATE_ROLLBACK_STARTED:
            self._set_status(UpdateStatus.STATE_ROLLBACK_PAUSED, f"rollback paused: {reason}")
        else:
            self._set_status(UpdateStatus.STATE_PAUSED, f"update paused: {reason}")
        return True

    def _is_stopped_by_others(self) -> bool:
        """Pause the update if a service that it came with has gone back, and say whether it did."""
        reconciler = self._reconciler
        if self._status.state != UpdateStatus.STATE_UPDATING:
            return False
        name = fallen_dependency(reconciler) or rolled_back_without_image(reconciler.txn, reconciler.service)
        if name:
            self._set_status(UpdateStatus.STATE_PAUSED, f"update paused: it came with that of {name}, which has failed")
        return bool(name)

    def _roll_back(self, reason: str) -> None:
        """Restore the spec from before the update. The tasks follow once that is committed and has its version."""
        new = copy_of(self._reconciler.service)
        new.spec.CopyFrom(with_kept_count(new.spec, spec_before_update(new) or new.spec))
        new.ClearField("canary")
        new.spec_changed_by = AUTOMATIC_ROLLBACK
        self._reconciler.service = new
        self._set_status(UpdateStatus.STATE_ROLLBACK_STARTED, f"rolling back: {reason}", starts=True)

    # Completion

    def _complete_after_monitoring(self) -> None:
        """Complete the update once all new tasks have run for the monitoring period. A canary then waits."""
        updated = [
            task
            for _, task in self._slots.filled
            if self._slots.side(task) is Side.CURRENT and not self._slots.is_away(task)
        ]
        if any(is_live(task) and not (is_proven(task) or is_overdue(task)) for task in updated):
            return
        started_ns = ns(self._status.started_at)
        monitored = [monitored_since_ns(task) for task in updated if created_ns(task) >= started_ns]
        if monitored and self._reconciler.must_wait(max(monitored) + monitor_ns(self._reconciler.service)):
            return
        service, stable = self._reconciler.service, self._reconciler.stable
        if stable is not None and is_replacing(stable.spec, service.spec):
            version = service.spec_version.index
            message = f"canary: {len(updated)} of {len(self._slots.filled)} on version {version}, waiting for promote"
            if (self._status.state, self._status.message) != (UpdateStatus.STATE_CANARY, message):
                self._set_status(UpdateStatus.STATE_CANARY, message, continues=True)
        elif self._status.state == UpdateStatus.STATE_ROLLBACK_STARTED:
            self._set_status(UpdateStatus.STATE_ROLLBACK_COMPLETED, "rollback completed")
        else:
            self._set_status(UpdateStatus.STATE_COMPLETED, "update completed")

    def _set_status(
        self, state: UpdateStatus.State.ValueType, message: str, *, starts: bool = False, continues: bool = False
    ) -> None:
        """Set the update's state. It ends the update unless the update `starts`, `continues` or is paused."""
        new = copy_of(self._reconciler.service)
        status = new.update_status
        status.state = state
        status.message = message
        status.failed = state in PAUSED
        status.ClearField("completed_at")
        if not continues:
            status.ClearField("awaits_images_of")
        if starts:
            status.started_at.CopyFrom(self._reconciler.txn.now)
            status.ClearField("resumed_at")
            status.ignores_budget = False
        elif state not in PAUSED and not continues:
            status.completed_at.CopyFrom(self._reconciler.txn.now)
            new.ClearField("canary")
            if not new.rollout.stalled:
                del new.rollout.held[:]
        if state not in (*PAUSED, *UNDER_WAY):
            status.ignores_budget = False
            new.ClearField("restart_asked_at")
        self._reconciler.service = new
        self._reconciler.txn.put(OBJECT_KIND_SERVICE, new)
        if new.update_status.HasField("completed_at"):
            self._restart_dependents()

    def _restart_dependents(self) -> None:
        """Restart the services that want that after this one's tasks were replaced, unless theirs are newer."""
        txn, service = self._reconciler.txn, self._reconciler.service
        began_ns = ns(service.update_status.started_at)
        for dependent in restarted_with(txn, service):
            if any(
                is_live(task) and created_ns(task) < began_ns for task in txn.tasks_of_service(dependent.id).values()
            ):
                ask_for_restart(txn, dependent, service.update_status.started_at)


def _continues_on_data(old: Task, successor: Task) -> bool:
    """Say whether the successor gets only data on which the old task works.

    On new data many images first run a temporary server, which an early health check would take for the real one.
    """
    has_same_data = written_data(successor.spec) <= written_data(old.spec)
    return is_proven(old) and has_same_data and works_on_local_data(old, old.status.container)


def was_rolled_back(service: Service, since_version: int) -> bool:
    """Whether a rollback has changed the service's spec after this version of the state."""
    return service.update_status.state in ROLLING_BACK and service.spec_version.index > since_version

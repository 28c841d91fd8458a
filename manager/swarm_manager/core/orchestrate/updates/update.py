"""Rolling updates and rollbacks: the step that each plan takes.

The tasks show how far an update is (`slot_states.py`). `Service.update_status` only holds what they cannot show: that
an update is in progress, since when, and whether it is paused or rolling back.

A step asks, in this order:

1. Has it failed? Then it pauses or rolls back, and its slots may fall back (`update_failures.py`).
2. Can old tasks stop for successors that are prepared (`replacements.py`)?
3. Do errors of its new tasks (`failed_answers.py`) or another service (`dependencies/update_blockers.py`) hold it up?
4. Which further slots can the service spare (`pace.py`)?
5. Is it complete?

A restart that has failed goes on by itself once its tasks work, because it has no release that could be to blame.

For a canary (`specs/canary.py`) only the slots of its share are replaced. After the monitoring period they wait to be
promoted. They are still monitored: a replacement that fails then is a failure of the update, however late.
"""

from swarm_api.objects_pb2 import OBJECT_KIND_SERVICE, UpdateStatus
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_READY,
    TASK_STATE_REJECTED,
    UpdateConfig,
)

from swarm_manager.core.orchestrate.dependencies.missing_images import rolled_back_without_image
from swarm_manager.core.orchestrate.dependencies.update_blockers import update_blocker
from swarm_manager.core.orchestrate.readiness.proofs import is_overdue
from swarm_manager.core.orchestrate.slots.budget import blocked, has_budget
from swarm_manager.core.orchestrate.slots.early_checks import monitored_since_ns
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot, created_ns
from swarm_manager.core.orchestrate.specs.kept_count import with_kept_count
from swarm_manager.core.orchestrate.specs.spec_changes import (
    config_in_force,
    is_replacing,
    monitor_ns,
    spec_before_update,
)
from swarm_manager.core.orchestrate.updates.failed_answers import held_until_ns
from swarm_manager.core.orchestrate.updates.late_images import lacks_image
from swarm_manager.core.orchestrate.updates.pace import due_slots
from swarm_manager.core.orchestrate.updates.replacements import Replacements
from swarm_manager.core.orchestrate.updates.resuming import resume
from swarm_manager.core.orchestrate.updates.skipped_one_shots import must_skip, skip_restored
from swarm_manager.core.orchestrate.updates.slot_states import FAILED_STATES, Side, SlotState, UpdateSlots
from swarm_manager.core.orchestrate.updates.update_failures import (
    data_at_stake,
    error_of,
    fails_update,
    fall_back,
    fallen_dependency,
    is_kept_by_data,
    is_of_update,
)
from swarm_manager.core.orchestrate.updates.update_status import set_update_status
from swarm_manager.core.routes.declared import is_routed
from swarm_manager.core.schedule.pipeline import outgoing_task
from swarm_manager.core.state.objects import AUTOMATIC_ROLLBACK, copy_of, is_live, is_proven, was_proven
from swarm_manager.core.state.times import ns, seconds_ns
from swarm_manager.core.state.update_states import IN_PROGRESS, PAUSED, UNDER_WAY, only_restarts

_USUAL_START_NS = seconds_ns(60)


class Update:
    """The update of one service."""

    def __init__(self, reconciler: ServiceReconciler) -> None:
        self._reconciler = reconciler
        self._slots = UpdateSlots(reconciler)
        self._replacements = Replacements(self._slots)
        self._states: list[SlotState] = []  # empty if this plan has ended before it came to the slots

    def advance(self) -> None:
        """Take the next step: start the update, replace the next tasks, pause, roll back or complete it."""
        self._start_if_due()
        self._resume_healed_restart()
        if self._status.state in IN_PROGRESS:
            self._take_step()
        if self._status.state in PAUSED and self._status.failed:
            with_dependency = bool(fallen_dependency(self._reconciler))
            for slot, _ in self._slots.filled:
                fall_back(self._reconciler, slot, with_dependency=with_dependency)
        elif self._status.state in PAUSED and self._slots.has_outgoing():  # a user's pause lets begun slots finish
            self._states = self._slots.classify()
            self._replacements.stop_outgoing(self._states)
        self._note_budget()
        self._set_timer()

    def _take_step(self) -> None:
        reconciler = self._reconciler
        if self._stop_after_failures() or self._stop_with_others() or self._replacements.make_room():
            return
        states = self._states = self._slots.classify()
        self._replacements.stop_outgoing(states)
        if reconciler.must_wait(held_until_ns(reconciler)):
            return
        due = due_slots(self._slots, states)
        if due and update_blocker(reconciler.txn, reconciler.service) is None:
            self._replacements.begin(due, states)
            if self._status.state == UpdateStatus.STATE_CANARY:  # the canary grew, or the service did
                message = "update in progress, for the canary only"
                set_update_status(reconciler, UpdateStatus.STATE_UPDATING, message, continues=True)
        elif not due and not any(state.is_busy for state in states):
            self._complete_after_monitoring()

    def _set_timer(self) -> None:
        if self._status.state == UpdateStatus.STATE_ROLLBACK_STARTED:  # also for the tasks that this plan has made
            for slot, task in self._slots.filled:
                self._reconciler.must_wait(self._slots.image_is_late_at_ns(slot, slot.newest() or task))
        if times_ns := [state.wake_at_ns for state in self._states if state.wake_at_ns]:
            self._reconciler.txn.wake(self._reconciler.service.id, min(times_ns))

    @property
    def _status(self) -> UpdateStatus:
        return self._reconciler.service.update_status

    @property
    def _config(self) -> UpdateConfig:
        return config_in_force(self._reconciler.service)

    def _start_if_due(self) -> None:
        if self._status.state in IN_PROGRESS or self._status.state in PAUSED:
            return
        has_outdated = any(self._reconciler.is_outdated(task) for _, task in self._slots.filled)
        if not (has_outdated or self._slots.has_outgoing()):
            return
        if self._only_joins_ingress():  # a restart, so that a failure does not roll back an earlier update
            self._reconciler.service = copy_of(self._reconciler.service)
            self._reconciler.service.restart_asked_at.CopyFrom(self._reconciler.txn.now)
        set_update_status(self._reconciler, UpdateStatus.STATE_UPDATING, "update in progress", starts=True)

    def _resume_healed_restart(self) -> None:
        reconciler = self._reconciler
        if not (self._status.failed and only_restarts(reconciler.service)) or self._status.stays_paused:
            return
        begun = [slot for slot, task in self._slots.filled if not reconciler.is_outdated(task)]
        if self._config.only_pauses and len(begun) < len(self._slots.filled):
            return
        if begun and all(map(self._has_healed, begun)):
            reconciler.service = copy_of(reconciler.service)
            resume(reconciler.service.update_status, "restart resumed: its tasks work again", reconciler.txn.now)
            reconciler.txn.put(OBJECT_KIND_SERVICE, reconciler.service)

    def _has_healed(self, slot: Slot) -> bool:
        """Say whether the slot's last try has finished its work, or has run for the monitoring period."""
        reconciler = self._reconciler
        tries = (task for task in slot.tasks.values() if is_of_update(reconciler, task))
        last = max((task for task in tries if was_proven(task) or not is_live(task)), key=created_ns, default=None)
        if last is None or fails_update(reconciler, last):
            return False
        if last.status.state == TASK_STATE_COMPLETE:
            return True
        monitored_until_ns = monitored_since_ns(last) + monitor_ns(reconciler.service)
        return reconciler.is_running(last) and not reconciler.must_wait(monitored_until_ns)

    def _only_joins_ingress(self) -> bool:
        """Whether the tasks are replaced only because labels have begun to make routes."""
        service = self._reconciler.service
        if service.spec.routes or not is_routed(self._reconciler.txn, service):
            return False
        specs = (ServiceSpec(task=task.spec, endpoint=task.endpoint.spec) for _, task in self._slots.filled)
        return not any(is_replacing(spec, service.spec) for spec in specs)

    # The disruption budget

    def _note_budget(self) -> None:
        reconciler = self._reconciler
        is_bound = self._status.state in UNDER_WAY and not self._status.ignores_budget
        why = ""
        if is_bound and has_budget(reconciler.txn, reconciler.service) and not self._await_usual_start():
            why = self._why_blocked()
        if why != self._status.blocked_by:
            reconciler.service = copy_of(reconciler.service)
            reconciler.service.update_status.blocked_by = why
            reconciler.txn.put(OBJECT_KIND_SERVICE, reconciler.service)

    def _await_usual_start(self) -> bool:
        """Give a starting task its time before the budget is blamed, and say whether there is one."""
        txn = self._reconciler.txn
        for slot, task in self._slots.filled:
            if slot.newest() is not task:  # replaced just now
                return True
            if slot.tasks.get(task.replaces, task).status.state in FAILED_STATES:  # each try of a crash loop is new
                continue
            if task.status.state == TASK_STATE_READY and outgoing_task(txn, task) is not None:
                continue
            is_on_its_way = is_live(task) and not was_proven(task) and not task.status.waiting_for
            if is_on_its_way and self._reconciler.must_wait(created_ns(task) + _USUAL_START_NS):
                return True
        return False

    def _why_blocked(self) -> str:
        """Return why the next task may not stop."""
        txn = self._reconciler.txn
        outlasting = [old for slot, _ in self._slots.filled for old in slot.wanted()[:-1]]
        due = [state.task for state, _ in due_slots(self._slots, self._states or self._slots.classify())]
        serving = list(filter(txn.is_ready, outlasting + due))
        return str(blocked(txn, serving[:1]) or "")

    # Failures

    def _stop_after_failures(self) -> bool:
        """Pause or roll back if more slots have failed than the settings allow, and say whether it did."""
        failed, target = list(self._slots.failures.values()), self._slots.target()
        if not failed or len(failed) / target <= self._config.max_failure_ratio:
            return False
        action = self._config.failure_action
        if action == UpdateConfig.FAILURE_ACTION_CONTINUE:
            return False
        reason = f"{len(failed)} of {target} tasks failed; last error: {error_of(self._reconciler.service, failed[-1])}"
        if failed[-1].status.state == TASK_STATE_REJECTED:  # the cause may lie in the node, such as its disk
            reason = f"{reason.rstrip('.')} (on {self._reconciler.txn.name_of_node(failed[-1].node_id)})"
        if is_kept_by_data(self._reconciler.txn, self._reconciler.service, failed[-1]):
            data = data_at_stake(self._reconciler.txn, failed[-1])
            reason = f"{reason.rstrip('.')}; the new version has run on {data}, which the earlier one could now damage"
        is_forward = self._status.state in (UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_CANARY)
        service = self._reconciler.service
        is_restart = service.HasField("restart_asked_at")  # the spec is not new, so an earlier one cannot help
        can_roll_back = is_forward and not is_restart and spec_before_update(service) is not None
        if action == UpdateConfig.FAILURE_ACTION_ROLLBACK and can_roll_back:
            self._roll_back(reason)
        elif self._status.state == UpdateStatus.STATE_ROLLBACK_STARTED:
            set_update_status(self._reconciler, UpdateStatus.STATE_ROLLBACK_PAUSED, f"rollback paused: {reason}")
        else:
            set_update_status(self._reconciler, UpdateStatus.STATE_PAUSED, f"update paused: {reason}")
            if all(map(lacks_image, failed)):
                self._await_image()
        return True

    def _await_image(self) -> None:
        service = self._reconciler.service = copy_of(self._reconciler.service)
        service.update_status.resumes_with_image_of = service.id
        self._reconciler.txn.put(OBJECT_KIND_SERVICE, service)

    def _stop_with_others(self) -> bool:
        """Pause the update if a service that it came with has gone back, and say whether it did."""
        reconciler = self._reconciler
        if self._status.state != UpdateStatus.STATE_UPDATING:
            return False
        name = fallen_dependency(reconciler) or rolled_back_without_image(reconciler.txn, reconciler.service)
        if name:
            set_update_status(
                self._reconciler,
                UpdateStatus.STATE_PAUSED,
                f"update paused: it came with that of {name}, which has failed",
            )
        return bool(name)

    def _roll_back(self, reason: str) -> None:
        """Restore the spec from before the update. The tasks follow once that is committed and has its version."""
        new = copy_of(self._reconciler.service)
        new.spec.CopyFrom(with_kept_count(new.spec, spec_before_update(new) or new.spec))
        new.ClearField("canary")
        new.spec_changed_by = AUTOMATIC_ROLLBACK
        if must_skip(self._reconciler.txn, self._reconciler.txn, new):
            skip_restored(self._reconciler.txn, new)
        self._reconciler.service = new
        set_update_status(self._reconciler, UpdateStatus.STATE_ROLLBACK_STARTED, f"rolling back: {reason}", starts=True)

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
                set_update_status(self._reconciler, UpdateStatus.STATE_CANARY, message, continues=True)
        elif self._status.state == UpdateStatus.STATE_ROLLBACK_STARTED:
            set_update_status(self._reconciler, UpdateStatus.STATE_ROLLBACK_COMPLETED, "rollback completed")
        else:
            set_update_status(self._reconciler, UpdateStatus.STATE_COMPLETED, "update completed")

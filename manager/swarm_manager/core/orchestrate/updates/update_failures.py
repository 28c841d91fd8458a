"""Which tasks count as failures of an update, and what becomes of their slots.

A task of the current spec, created since the update started, counts if it fails or is rejected before it is proven, or
within `monitor` after that.  So does one that has been unready since such a moment, one whose proof is overdue, and a
server that exits with 0.  Until a canary is promoted, its crashes count however late they come.  Failures from before a
user resumed the update do not count.

If the release answers requests with errors (`failed_answers.py`), all of its tasks that have served count.

A long first start on local data counts only if a failure action is named, and no fallback ends it.

Unless a failure action is named, a slot in which a paused update has not worked takes its fallback (`slot_release`).
All slots do if a dependency went back just after they came: their release has never run with its earlier one.
"""

from itertools import filterfalse

from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Fallback, Service, Task
from swarm_api.spec.written_data import describe_data
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.states import is_failure, is_wanted
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_SHUTDOWN, UpdateConfig

from swarm_manager.core.data.damage import convertible_data, data_at_risk, data_mounts
from swarm_manager.core.data.first_starts import has_long_first_start, is_starting_on_data
from swarm_manager.core.orchestrate.dependencies.conditions import accepts_old_dependency, has_fallen_back
from swarm_manager.core.orchestrate.readiness.proofs import is_overdue, missing_proof
from swarm_manager.core.orchestrate.slots.early_checks import monitored_since_ns
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot, created_ns
from swarm_manager.core.orchestrate.slots.slot_release import (
    Risk,
    data_risk,
    fallback_revision,
    has_fallback,
    has_run_on_data,
    new_fallback,
)
from swarm_manager.core.orchestrate.specs.canary import has_unpromoted_canary
from swarm_manager.core.orchestrate.specs.roles import acts_as_one_shot
from swarm_manager.core.orchestrate.specs.spec_changes import config_in_force, monitor_ns
from swarm_manager.core.orchestrate.updates.failed_answers import has_failed_answers, is_failed_by_answers
from swarm_manager.core.orchestrate.volumes.handover import has_heir
from swarm_manager.core.schedule.pipeline import outgoing_task
from swarm_manager.core.state.objects import is_assigned, is_live, is_proven, was_proven
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def is_of_update(reconciler: ServiceReconciler, task: Task) -> bool:
    """Say whether the task has the current spec, and came since the update started."""
    return created_ns(task) >= ns(reconciler.service.update_status.started_at) and not reconciler.is_outdated(task)


def fails_update(reconciler: ServiceReconciler, task: Task) -> bool:
    """Say whether the task counts as a failure of the service's update."""
    if has_failed_answers(reconciler.service, task) and is_of_update(reconciler, task):
        return True
    if is_overdue(task):
        return is_wanted(task) and not reconciler.is_outdated(task)
    if has_long_first_start(task) and _allows_fallback(reconciler.service):
        return False
    is_unready = task.status.unready and is_wanted(task)
    if not (is_unready or is_failure(task.status) or _has_quit(task)) or not is_of_update(reconciler, task):
        return False
    ended_ns = ns(task.status.exited_at) or ns(task.status.timestamp)
    failed_ns = ns(task.status.readiness_changed_at) if is_unready else ended_ns
    if failed_ns < ns(reconciler.service.update_status.resumed_at):
        return False
    if has_unpromoted_canary(reconciler.service) and is_failure(task.status) and not task.status.interrupted:
        return True
    return not was_proven(task) or failed_ns - monitored_since_ns(task) <= monitor_ns(reconciler.service)


def error_of(service: Service, task: Task) -> str:
    """Say why the task has failed its update."""
    if has_failed_answers(service, task):
        return service.update_status.answers_error
    if is_overdue(task):
        return f"it {missing_proof(task)}"
    if _has_quit(task):
        return "exited with code 0, and left its ports without a server"
    return task.status.err or task.status.message or "it ended"


def is_kept_by_data(view: View, service: Service, task: Task) -> bool:
    """Say whether a failed task's data rule out its fallback: it may have changed them, or it runs on."""
    if is_proven(task) and data_risk(view, service, task) is Risk.NONE:  # the earlier release runs beside it
        return False
    return has_run_on_data(task) and (is_live(task) or data_risk(view, service, task) is Risk.CHANGED)


def data_at_stake(view: View, task: Task) -> str:
    """Name the volumes and folders on which the task has run, as its node does."""
    names = sorted({max(mount.names) for mount in data_mounts(view, task)} or {task.fallback.data})
    return " and ".join(map(describe_data, names))


def fallback_for(reconciler: ServiceReconciler, slot: Slot, spec: TaskSpec, *, is_broken: bool) -> Fallback | None:
    """Return what the slot takes again if an update to this spec fails there; None if nothing has worked in it."""
    service, old = reconciler.service, slot.wanted()[0]
    if not _allows_fallback(service) or acts_as_one_shot(reconciler.txn, service):  # no old migration after a new one
        return None
    converted = convertible_data(spec)
    data = data_at_risk(converted, old.spec)
    if earlier := fallback_revision(reconciler.txn, service, old):  # an update before this one did not finish
        data = data_at_risk(converted, earlier.spec.task) or data
        return new_fallback(service, old.fallback.release, data, spec, earlier.spec.task)
    own = (task for task in slot.tasks.values() if not reconciler.differs_from(old)(task))
    has_worked = old.falls_back or (any(map(was_proven, own)) and old.status.state != TASK_STATE_COMPLETE)
    if not has_worked or not reconciler.is_held(old) or (is_broken and not _works_again(reconciler, old)):
        return None
    return new_fallback(service, reconciler.release_of(old), data, spec, old.spec)


def _works_again(reconciler: ServiceReconciler, task: Task) -> bool:
    """Say whether the task of a slot that was failing has been proven for as long as an update asks of a new one."""
    monitored_until_ns = monitored_since_ns(task) + monitor_ns(reconciler.service)
    return reconciler.is_running(task) and monitored_until_ns <= reconciler.txn.now_ns


def fallen_dependency(reconciler: ServiceReconciler) -> str:
    """Name a dependency whose update all new tasks came with, and that has fallen back in all slots; empty if none."""
    txn, service = reconciler.txn, reconciler.service
    if not _allows_fallback(service):
        return ""
    for dependency in service.spec.depends_on:
        needed = txn.referred_to(SERVICE, dependency.service)
        if needed is None or dependency.optional or not has_fallen_back(txn, needed):
            continue
        wanted = (task for slot in reconciler.slots.values() for task in slot.wanted())
        new = list(filterfalse(reconciler.is_outdated, wanted))
        began_ns = ns(needed.update_status.started_at)
        came_with_it = bool(new) and all(created_ns(task) >= began_ns for task in new)
        can_go_back = came_with_it and all(_can_go_back(txn, service, task) for task in new)
        if can_go_back and not accepts_old_dependency(txn, service, dependency):
            return dependency.service
    return ""


def _can_go_back(view: View, service: Service, task: Task) -> bool:
    """Say whether the slot can fall back. A task that works on data is not stopped to see if it has changed them."""
    if has_run_on_data(task):
        return fallback_revision(view, service, task) is not None
    return has_fallback(view, service, task)


def fall_back(reconciler: ServiceReconciler, slot: Slot, *, with_dependency: bool) -> None:
    """Return a slot of a failed update to its earlier release, unless the new one works there with its dependencies."""
    txn, wanted = reconciler.txn, slot.wanted()
    newest = wanted[-1]
    if newest.turn == Task.TURN_OF_UPDATE and outgoing_task(txn, newest) is not None:
        reconciler.set_desired(slot, newest, TASK_STATE_SHUTDOWN)
        return
    revision = fallback_revision(txn, reconciler.service, newest)
    if revision is None or not _allows_fallback(reconciler.service) or is_starting_on_data(newest):
        return
    if not with_dependency and _has_worked_in(reconciler, slot):
        return
    if any(has_heir(txn, task) for task in slot.history() if is_assigned(task)):
        return
    for task in filterfalse(reconciler.is_outdated, wanted):
        reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN)
    if not slot.wanted():
        reconciler.create(slot, replaces=newest, revision=revision).falls_back = True


def _has_worked_in(reconciler: ServiceReconciler, slot: Slot) -> bool:
    """Say whether the new release works in the slot, or did until something ended it that is not the update's fault."""
    if is_failed_by_answers(reconciler.service):
        return False
    new = [task for task in slot.tasks.values() if is_of_update(reconciler, task)]
    if any(is_wanted(task) and is_proven(task) for task in new):
        return True
    return any(map(was_proven, new)) and not any(fails_update(reconciler, task) for task in new)


def _has_quit(task: Task) -> bool:
    return task.status.state == TASK_STATE_COMPLETE and task.proof.required


def _allows_fallback(service: Service) -> bool:
    """Say whether no failure action is named. One that is named `pause` also sets `only_pauses`."""
    config = config_in_force(service)
    return config.failure_action == UpdateConfig.FAILURE_ACTION_PAUSE and not config.only_pauses

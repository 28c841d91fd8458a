"""A rollback runs no one-shot or job again: an old migration may undo what a newer one has made.

A task that runs when the rollback comes goes on to its end, because half a migration is worse than a whole one. Nothing
waits for it, and it is not tried again.
"""

from collections.abc import Callable

from swarm_api.kinds import STACK, name_of
from swarm_api.objects_pb2 import Service, Stack, Task, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_SHUTDOWN

from swarm_manager.core.orchestrate.slots.enforce import NodeRules, Stay
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler
from swarm_manager.core.orchestrate.slots.single_runs import why_only_run
from swarm_manager.core.orchestrate.specs.roles import runs_once
from swarm_manager.core.orchestrate.specs.running_one_shots import is_at_work
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped, is_skipped_as_failed, skip_run
from swarm_manager.core.orchestrate.specs.spec_changes import is_replacing, is_switched_off
from swarm_manager.core.orchestrate.updates.update_status import set_update_status
from swarm_manager.core.orchestrate.volumes.found_data import has_started
from swarm_manager.core.orchestrate.workloads.one_shots import has_done_its_work, is_finished_one_shot
from swarm_manager.core.releases import is_admitted, release_of, revisions_of, specs_until
from swarm_manager.core.state.objects import copy_of, is_live, stack_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.update_states import IN_PROGRESS


def must_skip(before: View, after: View, restored: Service) -> bool:
    """Say whether the service is a one-shot that the rollback between these states would start."""
    spec = restored.spec
    if restored.pending_delete or spec.task.one_off or spec.HasField("schedule") or is_switched_off(spec):
        return False
    old = before.services.get(restored.id)
    if old is None:
        return runs_once(after, restored) or _had_finished_in_revision(after, restored)
    return _gets_new_run(old, restored) and (runs_once(after, restored) or _has_run_as_one_shot(before, old, restored))


def _gets_new_run(old: Service, restored: Service) -> bool:
    if is_replacing(old.spec, restored.spec) or is_switched_off(old.spec):
        return True
    return _what_starts_tasks(old) != _what_starts_tasks(restored)


def _what_starts_tasks(service: Service) -> tuple[object, ...]:
    spec = service.spec
    counts = spec.replicated.replicas, spec.replicated_job.total_completions
    return counts, spec.task.restart, service.job_iteration, service.restart_asked_at, service.update_status.resumed_at


def _has_run_as_one_shot(view: View, old: Service, restored: Service) -> bool:
    """Judge by the restored release. The one that is undone may be a server that exits with 0 by mistake."""
    known = _earlier_verdicts(old, restored, release_of) or _earlier_verdicts(old, restored, _release_without_data)
    if known and is_replacing(old.spec, restored.spec):
        return any(known)
    return is_finished_one_shot(view, old) or bool(why_only_run(view, old))


def _earlier_verdicts(old: Service, restored: Service, key: Callable[[ServiceSpec], bytes]) -> list[bool]:
    """Say for each earlier version that has the restored one's key whether it had finished as a one-shot."""
    wanted = key(restored.spec)
    versions = {revision.version.index for revision in old.history if key(revision.spec) == wanted}
    outcomes = (outcome for outcome in old.outcomes if outcome.version in versions and not outcome.never_worked)
    return [outcome.was_one_shot for outcome in outcomes if outcome.HasField("was_one_shot")]


def _release_without_data(spec: ServiceSpec) -> bytes:
    """Leave out secrets and configs: a rollback gives them new ids, or keeps those that were changed by hand."""
    bare = copy_of(spec)
    bare.task.container.ClearField("secrets")
    bare.task.container.ClearField("configs")
    return release_of(bare)


def _had_finished_in_revision(after: View, restored: Service) -> bool:
    history = (after.named(STACK, stack_of(restored)) or Stack()).history
    later = [revision for revision in history if revision.number >= history[0].restores]
    return any(name_of(restored) in revision.finished_one_shots for revision in later)


def skip_restored(before: View, restored: Service) -> None:
    """Record the skipped run. It is no success on which a dependent may start, if that release has never had one."""
    old = before.services.get(restored.id)
    skip_run(restored, failed=old is not None and _is_still_awaited(before, old, release_of(restored.spec)))


def _is_still_awaited(view: View, old: Service, release: bytes) -> bool:
    """Say whether this release of a one-shot is not known to have finished, and a dependent never got past it."""
    if release == release_of(old.spec) and (is_skipped(old) or has_done_its_work(view, old)):
        return is_skipped_as_failed(old)
    versions = {revision.version.index for revision in revisions_of(old) if release_of(revision.spec) == release}
    if any(outcome.was_one_shot for outcome in old.outcomes if outcome.version in versions):
        return False
    dependents = (view.services[key] for key in view.dependents.get(name_of(old), ()))
    return any(_was_never_admitted(dependent, versions) for dependent in dependents)


def _was_never_admitted(service: Service, versions: set[int]) -> bool:
    specs = [spec for version in versions for spec in specs_until(service, version)[-1:]]
    return bool(specs) and not any(is_admitted(service, spec) for spec in specs)


def keep_skipped(reconciler: ServiceReconciler) -> None:
    """Start nothing, give up the tasks that do not run, and complete the rollback."""
    for slot in reconciler.in_order():
        for task in slot.wanted():
            shows_cause = is_skipped_as_failed(reconciler.service) and task.status.state == TASK_STATE_FAILED
            if not shows_cause and not runs_to_its_end(reconciler.txn, reconciler.service, task):
                reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN)
    if not is_job(reconciler.service.spec) and reconciler.service.update_status.state in IN_PROGRESS:
        reconciler.service = copy_of(reconciler.service)
        reconciler.service.spares_dependents = True  # nothing has run that they would have to follow
        message = f"rollback completed; {not_run_again(name_of(reconciler.service))}"
        set_update_status(reconciler, UpdateStatus.STATE_ROLLBACK_COMPLETED, message)


def runs_to_its_end(view: View, service: Service, task: Task) -> bool:
    """Say whether a rollback leaves this task of a skipped one-shot alone."""
    node = view.nodes.get(task.node_id)
    if node is None or task.id in node.forced_task_ids or not (is_wanted(task) and is_live(task)):
        return False
    may_have_begun = has_started(task) or is_at_work(view, task)
    return may_have_begun and NodeRules(service).verdict(view, task) is not Stay.MUST_STOP


def not_run_again(name: str) -> str:
    """Return the clause that names a skipped one-shot, and the command that runs it."""
    return f"{name} is not run again; 'swarm-cli service restart {name}' runs its earlier version"

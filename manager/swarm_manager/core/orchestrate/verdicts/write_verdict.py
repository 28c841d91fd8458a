"""The verdict on one write to a service, whatever came after it.

While the write's spec lives on, that is the verdict on the service.  Afterwards it is the fate of that spec.  A caller
that names no version means the latest write of a user, so an automatic rollback fails it until a user has moved on.
"""

from swarm_api.control_pb2 import ServiceProgress
from swarm_api.defaults import SERVICE_HISTORY_LIMIT
from swarm_api.objects_pb2 import Service
from swarm_api.releases import Release, cluster_version
from swarm_api.states import is_failure, is_wanted, problem_of

from swarm_manager.core.orchestrate.specs.spec_changes import was_rolled_back
from swarm_manager.core.orchestrate.specs.spec_fates import fate_of
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.state.objects import AUTOMATIC_ROLLBACK
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.core.state.update_states import ROLLING_BACK


def is_undone(view: View, service: Service) -> bool:
    """Say whether an automatic rollback has undone the latest write to the service."""
    update = service.update_status
    if service.spec_changed_by != AUTOMATIC_ROLLBACK or update.state not in ROLLING_BACK or update.accepted:
        return False
    return cluster_version(view.cluster) >= Release(0, 5) and not _has_moved_since_rollback(view, service)


def judge_write(view: View, service: Service, version: int, found: ServiceProgress) -> None:
    """Change the service's progress `found` into that of the write with this version."""
    fate = fate_of(service, version)
    if fate is None:
        if was_rolled_back(service, version) and not _began_rollback_by(service, version):
            found.verdict, found.reason = found.VERDICT_ROLLED_BACK, service.update_status.message
        return
    found.verdict = found.VERDICT_ROLLED_BACK
    found.superseded = True
    if _is_forgotten(service, version):
        found.reason = "so many changes came after it that its outcome is no longer known"
    elif fate.is_automatic_rollback:
        found.superseded = False
        found.reason = _why_rolled_back(view, service, fate.outcome.version)
    elif fate.outcome.converged:
        found.verdict, found.reason = found.VERDICT_CONVERGED, ""
    else:
        found.reason = ": ".join(filter(None, ("it had not converged when a later change came", fate.outcome.reason)))


def _has_moved_since_rollback(view: View, service: Service) -> bool:
    """Say whether a task was stopped on purpose since. Its restart, or a move of its volume, writes no service."""
    if not (completed_ns := ns(service.update_status.completed_at)):
        return False
    is_outdated = outdated_test(view, service)
    stopped = (task for task in view.tasks_of_service(service.id).values() if not is_wanted(task))
    recent = (task for task in stopped if ns(task.meta.updated_at) > completed_ns)
    return any(not is_failure(task.status) and not is_outdated(task) for task in recent)


def _began_rollback_by(service: Service, version: int) -> bool:
    """Say whether the rollback had begun at this version, so that a later change of the spec is not it."""
    until = [revision for revision in service.history if revision.version.index <= version]
    return len(until) > 1 and ns(service.update_status.started_at) <= ns(until[1].replaced_at)


def _is_forgotten(service: Service, version: int) -> bool:
    history = service.history
    return len(history) >= SERVICE_HISTORY_LIMIT and version < history[SERVICE_HISTORY_LIMIT - 1].version.index


def _why_rolled_back(view: View, service: Service, undone_version: int) -> str:
    update = service.update_status
    is_latest = service.history[0].version.index == undone_version
    if is_latest and update.state in (update.STATE_ROLLBACK_STARTED, update.STATE_ROLLBACK_PAUSED):
        return update.message
    tasks = (task for task in view.tasks_of_service(service.id).values() if task.spec_version.index == undone_version)
    errors = (problem_of(task.status) for task in tasks if is_failure(task.status))
    return max(errors, default="") or "its tasks did not work"

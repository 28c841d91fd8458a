"""What later changes have made of one write to a service."""

from swarm_api.defaults import SERVICE_HISTORY_LIMIT
from swarm_api.objects_pb2 import Service
from swarm_api.states import is_failure, is_wanted

from swarm_manager.core.orchestrate.specs.spec_changes import was_rolled_back
from swarm_manager.core.orchestrate.specs.spec_fates import Fate
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.orchestrate.verdicts.verdict import Cause
from swarm_manager.core.releases import release_of, specs_until
from swarm_manager.core.state.objects import AUTOMATIC_ROLLBACK
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.core.state.update_states import ROLLING_BACK


def end_of_write(service: Service, version: int, fate: Fate | None) -> Cause | None:
    """Return what has ended the spec of the write with this version; None while that spec lives on."""
    if fate is None:
        is_rolled_back = was_rolled_back(service, version) and not _began_rollback_by(service, version)
        return Cause.ROLLED_BACK if is_rolled_back and not _undid_only_later_change(service, version) else None
    if _is_forgotten(service, version):
        return Cause.FORGOTTEN
    if fate.is_automatic_rollback:
        return Cause.ROLLED_BACK
    return Cause.REPLACED_AFTER_SUCCESS if fate.outcome.converged else Cause.REPLACED_TOO_SOON


def is_undone(view: View, service: Service) -> bool:
    """Say whether an automatic rollback has undone the latest write to the service."""
    update = service.update_status
    if service.spec_changed_by != AUTOMATIC_ROLLBACK or update.state not in ROLLING_BACK or update.accepted:
        return False
    return not _has_moved_since_rollback(view, service)


def _has_moved_since_rollback(view: View, service: Service) -> bool:
    """Say whether a task was stopped on purpose since. Its restart, or a move of its volume, writes no service."""
    if not (completed_ns := ns(service.update_status.completed_at)):
        return False
    is_outdated = outdated_test(view, service)
    stopped = (task for task in view.tasks_of_service(service.id).values() if not is_wanted(task))
    recent = (task for task in stopped if ns(task.meta.updated_at) > completed_ns)
    return any(not is_failure(task.status) and not is_outdated(task) for task in recent)


def _began_rollback_by(service: Service, version: int) -> bool:
    """Say whether the rollback started at or before this version.

    Example: a user scales a service during its rollback. That write was not rolled back.
    """
    until = [revision for revision in service.history if revision.version.index <= version]
    return len(until) > 1 and ns(service.update_status.started_at) <= ns(until[1].replaced_at)


def _undid_only_later_change(service: Service, version: int) -> bool:
    """Say whether the rollback has undone a change after this version, such as a stop, and left its release."""
    began_ns = ns(service.update_status.started_at)
    replaced = (revision.version.index for revision in service.history if ns(revision.replaced_at) >= began_ns)
    specs = specs_until(service, version)
    return min(replaced, default=0) > version and bool(specs) and release_of(specs[-1]) == release_of(service.spec)


def _is_forgotten(service: Service, version: int) -> bool:
    history = service.history
    return len(history) >= SERVICE_HISTORY_LIMIT and version < history[SERVICE_HISTORY_LIMIT - 1].version.index

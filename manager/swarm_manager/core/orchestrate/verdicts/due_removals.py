"""Whether the deploy has worked for which removals were put off. `removals/retiring.py` carries them out."""

from collections.abc import Callable
from functools import cache

from swarm_api.objects_pb2 import Service

from swarm_manager.core.orchestrate.specs.canary import has_unpromoted_canary
from swarm_manager.core.orchestrate.specs.spec_changes import is_switched_off
from swarm_manager.core.orchestrate.verdicts.judge import judge
from swarm_manager.core.state.retiring import retiring_after
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.core.state.update_states import ROLLING_BACK


def has_deploy_succeeded(view: View, service: Service, has_converged: Callable[[str], bool]) -> bool:
    """Say whether all services have converged for which this one keeps what a deploy has removed."""
    for awaited in map(view.services.get, service.retiring.awaited):
        if awaited is None or is_switched_off(awaited.spec) or has_unpromoted_canary(awaited):
            return False
        update = awaited.update_status
        was_undone = update.state in ROLLING_BACK and ns(update.started_at) > ns(service.retiring.asked_at)
        if was_undone and awaited.id != service.id:  # its own rollback brings back what it had
            return False
    return all(map(has_converged, service.retiring.awaited))


def has_removals_due(view: View, service_id: str, now_ns: int, stable_ns: int) -> bool:
    """Say whether the service's deploy has converged, but the leader has yet to take away what it removed."""

    @cache
    def has_converged(awaited_id: str) -> bool:
        return judge(view, view.services[awaited_id], now_ns, stable_ns=stable_ns).has_converged

    planned = (service for service in retiring_after(view, service_id) if not service.planning_error)
    return any(has_deploy_succeeded(view, service, has_converged) for service in planned)

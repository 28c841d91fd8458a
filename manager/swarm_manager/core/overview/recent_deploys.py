"""Names the deploy that came shortly before a route began to fail, and the way back from it."""

from swarm_api.alert_state_pb2 import RouteFault
from swarm_api.kinds import STACK, name_of
from swarm_api.objects_pb2 import Service, SpecRevision, Stack
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.data.damage import convertible_data
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.orchestrate.verdicts.stack_outcome import (
    last_that_worked,
    release_version,
    would_undo_working_release,
)
from swarm_manager.core.overview.lost_nodes import needed_by
from swarm_manager.core.overview.migrations import is_migrating
from swarm_manager.core.state.objects import stack_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns
from swarm_manager.core.state.update_states import IN_PROGRESS, ROLLING_BACK

_SOON_NS = 900 * SECOND_NS


def with_recent_deploy(
    view: View, service_id: str, fault: RouteFault, stored: RouteFault | None, now_ns: int
) -> RouteFault:
    """Return the fault with the last deploy of the service, or of one in its stack that it needs, if that was recent.

    A `stored` fault that names the deploy goes on doing so for as long as it lasts. A migration that still runs may
    end the errors, and a rollback would not undo it. An update in progress may be their cure.
    """
    if (routed := view.services.get(service_id)) is None or is_migrating(view, routed):
        return fault
    candidates = [routed, *(view.services[key] for key in sorted(needed_by(view, service_id)))]
    if any(one.update_status.state in IN_PROGRESS for one in candidates):
        return fault
    changed = (one for one in candidates if stack_of(one) == stack_of(routed) and _runs_new_release(view, one))
    if (service := max(changed, key=release_version, default=None)) is None:
        return fault
    deploy, remedy = _way_back(view, service)
    named = RouteFault(state=fault.state, reason=f"{fault.reason} That began soon after {deploy}.", remedy=remedy)
    return named if named == stored or now_ns - ns(_revision_before(service).replaced_at) < _SOON_NS else fault


def _revision_before(service: Service) -> SpecRevision:
    """Return the last spec before the service got its release; an empty one after a first deploy."""
    version = release_version(service)
    return next((revision for revision in service.history if revision.version.index < version), SpecRevision())


def _runs_new_release(view: View, service: Service) -> bool:
    """Say whether an update has brought the service a release that runs, and that a rollback would take back."""
    if service.update_status.state in ROLLING_BACK or not _revision_before(service).HasField("spec"):
        return False
    is_outdated = outdated_test(view, service)
    return any(view.is_ready(task) and not is_outdated(task) for task in view.tasks_of_service(service.id).values())


def _way_back(view: View, service: Service) -> tuple[str, Remedy]:
    """Return the name of the deploy that gave the service its release, and how to undo it."""
    name = name_of(service)
    deploy = f"the update of {name} to version {release_version(service)}"
    what, command, rpc = name, f"service rollback {name}", "UpdateService"
    if (before := _revision_before(service)) != service.history[0]:  # it was scaled since, for example
        command = f"{command} --to {before.version.index}"
    stack = view.named(STACK, stack_of(service))
    worked = last_that_worked(stack.history[1:]) if stack else None
    if stack and worked and worked.version < release_version(service) <= _latest_version(stack):
        deploy = f"revision {stack.history[0].number} of the stack {name_of(stack)} was deployed"
        if not would_undo_working_release(view, stack, worked):
            name = name_of(stack)
            what, command, rpc = f"the stack {name}", f"stack rollback {name}", "RollbackStack"
    condition = " if the earlier version can still read its data" if convertible_data(service.spec.task) else ""
    action = f"Read the service's log, or roll {what} back{condition}."
    return deploy, Remedy(action=action, cli=f"go back with 'swarm-cli {command}'", rpc=rpc, target=name)


def _latest_version(stack: Stack) -> int:
    return stack.history[0].version or stack.meta.version.index

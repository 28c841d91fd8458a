"""What it means for an update that a dependency's own has failed, and has left it with its earlier release.

An update that came with the failed one may need it, so it waits or goes back too.  One that a user has asked for since
then goes on with the release that runs.
"""

from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service
from swarm_api.specs_pb2 import ServiceDependency
from swarm_api.states import is_wanted

from swarm_manager.core.orchestrate.specs.spec_changes import is_replacing
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.releases import is_admitted
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def has_fallen_back(view: View, service: Service) -> bool:
    """Say whether the service's update has failed, and left all slots with an earlier release."""
    if not service.update_status.failed:
        return False
    wanted = list(filter(is_wanted, view.tasks_of_service(service.id).values()))
    return bool(wanted) and all(map(outdated_test(view, service), wanted))


def accepts_old_dependency(view: View, service: Service, dependency: ServiceDependency) -> bool:
    """Say whether the service's update or restart takes the earlier release of a dependency that has fallen back."""
    needed = view.referred_to(SERVICE, dependency.service)
    if needed is None or not has_fallen_back(view, needed):
        return False
    if service.HasField("restart_asked_at") and not service.rollout.held:
        return True
    earlier = next((revision for revision in service.history if is_replacing(revision.spec, service.spec)), None)
    if (
        earlier is None
        or not is_admitted(service, earlier.spec)
        or dependency.condition == dependency.CONDITION_COMPLETED
    ):
        return False
    is_outdated = outdated_test(view, needed)
    tries_ns = [ns(task.meta.created_at) for task in view.tasks_of_service(needed.id).values() if not is_outdated(task)]
    return bool(tries_ns) and ns(earlier.replaced_at) > max(tries_ns)

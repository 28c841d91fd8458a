"""An update gives up no release that works while the new release of a dependency has yet to listen.

`depends_on` cannot say that two services need each other. Where that is likely, neither waits for the other's proof.
"""

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.modes import is_job
from swarm_api.spec.networks import shared_service
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.states import is_failure, is_wanted

from swarm_manager.core.orchestrate.proofs import lacks_required_port
from swarm_manager.core.orchestrate.sidecars import sidecars_of
from swarm_manager.core.orchestrate.task_template import outdated_test
from swarm_manager.core.state.objects import is_live, was_proven
from swarm_manager.core.state.snapshot import View


def unproven_dependency(view: View, service: Service) -> str:
    """Say for which dependency's proof the service's update waits, as a sentence; empty if for none."""
    for dependency in service.spec.depends_on:
        needed = view.referred_to(SERVICE, dependency.service)
        if needed is None or dependency.optional or not _has_yet_to_listen(view, needed):
            continue
        old = _task_at_stake(view, service)
        if old is not None and not _may_need_update_of(view, needed, service, old):
            return f"Waits for service {dependency.service} to listen."
    return ""


def _has_yet_to_listen(view: View, service: Service) -> bool:
    is_outdated = outdated_test(view, service)
    tasks = [task for task in view.tasks_of_service(service.id).values() if not is_outdated(task)]
    if any(map(was_proven, tasks)):
        return False
    return any(lacks_required_port(view, service, task) for task in tasks if is_wanted(task) and is_live(task))


def _task_at_stake(view: View, service: Service) -> Task | None:
    """Return a task that the update would give up. It may be restarting, but it is no one-shot that has finished."""
    earlier = list(filter(outdated_test(view, service), view.tasks_of_service(service.id).values()))
    if is_job(service.spec) or not any(map(was_proven, earlier)):
        return None
    restart = service.spec.task.restart
    restarts = restart.condition != restart.CONDITION_NONE
    lasting = (task for task in earlier if is_live(task) or (restarts and is_failure(task.status)))
    return min(filter(is_wanted, lasting), key=lambda task: task.id, default=None)


def _may_need_update_of(view: View, needed: Service, service: Service, old: Task) -> bool:
    """Say whether the dependency may listen only once the service has its new tasks."""
    spec = service.spec.task
    if _program(spec) == _program(needed.spec.task) or not _names(spec) <= _names(old.spec):
        return True
    if shared_service(spec) or shared_service(needed.spec.task) == name_of(service):
        return True
    sidecars = (view.services[key] for key in sidecars_of(view, needed))
    return any(need.service != name_of(needed) for sidecar in sidecars for need in sidecar.spec.depends_on)


def _program(spec: TaskSpec) -> list[str]:
    words = [*spec.container.command, *spec.container.args]
    return [spec.container.image, *words[:1]]


def _names(spec: TaskSpec) -> set[tuple[str, str]]:
    return {(joined.target, name) for joined in spec.networks for name in ("", *joined.aliases, *joined.addresses)}

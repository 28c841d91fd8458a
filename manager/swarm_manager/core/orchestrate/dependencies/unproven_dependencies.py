"""A deploy gives up no release that works while the new release of a dependency has yet to listen.

`depends_on` cannot say that two services need each other. Where that is likely, neither waits for the other's proof.
"""

from collections.abc import Iterator

from swarm_api.kinds import SERVICE, name_of
from swarm_api.naming import name_in_file
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.modes import is_job
from swarm_api.spec.networks import shared_service
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.states import is_failure, is_wanted

from swarm_manager.core.orchestrate.dependencies.blocker import Blocker, BlockerKind
from swarm_manager.core.orchestrate.readiness.proofs import lacks_required_port
from swarm_manager.core.orchestrate.specs.sidecars import sidecars_of
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.state.objects import is_live, mentions_routes, stack_of, was_proven
from swarm_manager.core.state.snapshot import View


def unproven_dependencies(view: View, service: Service, old: Task | None = None) -> Iterator[Blocker]:
    """Yield the dependencies that have to listen before the service gives up a task.

    `old` is the task of a renamed service's earlier name. By default it is one of the service's own.
    """
    for needed in dependencies_yet_to_listen(view, service):
        old = old or _task_at_stake(view, service)
        if old is not None and not _may_need_update_of(view, needed, service, old):
            yield Blocker(BlockerKind.NOT_LISTENING, name_of(needed), needed)


def dependencies_yet_to_listen(view: View, service: Service) -> Iterator[Service]:
    """Yield the required dependencies whose new release lacks a port that their clients cannot do without."""
    for dependency in service.spec.depends_on:
        needed = view.referred_to(SERVICE, dependency.service)
        if needed is not None and not dependency.optional and _has_yet_to_listen(view, needed):
            yield needed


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
    if _are_cluster_peers(view, needed, service, old) or _gains_names(service, old):
        return True
    if shared_service(spec) or shared_service(needed.spec.task) == name_of(service):
        return True
    sidecars = (view.services[key] for key in sidecars_of(view, needed))
    return any(need.service != name_of(needed) for sidecar in sidecars for need in sidecar.spec.depends_on)


def _are_cluster_peers(view: View, needed: Service, service: Service, old: Task) -> bool:
    """Say whether both look like members of one cluster, and not like a front and a backend from one image."""
    if _program(service.spec.task) != _program(needed.spec.task) or _exposure(service) > _exposure(needed):
        return False
    own_ports = set(old.status.container.sockets.ports)
    if not own_ports:  # no member can call it, unless they speak only UDP
        return _command(service.spec.task) == _command(needed.spec.task)
    its_ports = {port for task in view.tasks_of_service(needed.id).values() for port in task.proof.before.ports}
    return not own_ports.isdisjoint(its_ports)


def _exposure(service: Service) -> tuple[bool, bool]:
    return mentions_routes(service), bool(service.spec.endpoint.ports)


def _program(spec: TaskSpec) -> list[str]:
    return [spec.container.image, *_command(spec)[:1]]


def _command(spec: TaskSpec) -> list[str]:
    return [*spec.container.command, *spec.container.args]


def _gains_names(service: Service, old: Task) -> bool:
    """Say whether the service gets a network, an alias or an address, other than its own name after a rename."""
    own_name = name_in_file(stack_of(service), name_of(service))
    return any(name != own_name for _, name in _names(service.spec.task) - _names(old.spec))


def _names(spec: TaskSpec) -> set[tuple[str, str]]:
    return {(joined.target, name) for joined in spec.networks for name in ("", *joined.aliases, *joined.addresses)}

"""Finds the removed service whose clients another one takes over, as after it was renamed.

It may still serve (`deferred_removals`), or be stopping already because the new one needs its volume or host port.
"""

from swarm_api.images.image_names import parse_image
from swarm_api.kinds import SERVICE, name_of
from swarm_api.naming import name_in_file
from swarm_api.objects_pb2 import Service
from swarm_api.specs_pb2 import ServiceSpec

from swarm_manager.core.routes.declared import declared
from swarm_manager.core.routes.own_router import reads_labels
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import port_key, stack_of
from swarm_manager.core.state.snapshot import View


def _stack_that_it_leaves(service: Service) -> list[str]:
    is_removed = service.pending_delete or service.retiring.pruned
    return [stack_of(service)] if is_removed and stack_of(service) else []


_removed = Lookup(SERVICE, _stack_that_it_leaves)


def renamed_from(view: View, service: Service) -> Service | None:
    """Return a removed service of the stack whose routes, ports or dependents have passed to this one."""
    removed = _removed.find(view, stack_of(service))
    for old in sorted(removed, key=lambda old: (old.pending_delete, name_of(old), old.id)):
        if service.id in old.retiring.heirs or _entrances(view, old) & _entrances(view, service):
            return old
        if _program(old) == _program(service) and _has_dependent_of(view, service, old):
            return old
    return None


def _entrances(view: View, service: Service) -> set[str]:
    routes = (effective.route for effective in declared(view, service, with_labels=reads_labels(view)).routes)
    places = {host + (route.path or "/") for route in routes for host in route.hosts}
    return places | {port_key(port) for port in service.spec.endpoint.ports if port.published_port}


def _program(service: Service) -> str:
    """Return the image without its version. A built one is named after its service."""
    repository = parse_image(service.spec.task.container.image).repository
    return repository.removesuffix(f"-{name_in_file(stack_of(service), name_of(service))}")


def _has_dependent_of(view: View, service: Service, old: Service) -> bool:
    """Say whether another service has exchanged the one for the other in its dependencies, and for none like it."""
    for dependent in (view.services[key] for key in view.dependents.get(name_of(service), ())):
        before, after = _conditions(_earlier_spec(view, dependent)), _conditions(dependent.spec)
        added = filter(None, (view.named(SERVICE, name) for name in after.keys() - before.keys()))
        alike = [other.id for other in added if _program(other) == _program(old)]
        is_dropped = name_of(old) in before and name_of(old) not in after
        if is_dropped and alike == [service.id] and before[name_of(old)] == after[name_of(service)]:
            return True
    return False


def _earlier_spec(view: View, service: Service) -> ServiceSpec:
    """Return the service's previous spec. A new service may be a renamed one, too."""
    if service.HasField("previous_spec") or (old_service := renamed_from(view, service)) is None:
        return service.previous_spec
    return old_service.spec


def _conditions(spec: ServiceSpec) -> dict[str, int]:
    return {need.service: need.condition for need in spec.depends_on}

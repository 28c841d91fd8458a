"""Questions about `depends_on` that need no task."""

from collections.abc import Callable

from swarm_api.objects_pb2 import Service

from swarm_manager.core.state.snapshot import View


def all_dependencies(service: Service, find: Callable[[str], Service | None]) -> list[Service]:
    """Return the services that this one depends on, also through others. `find` looks a name up."""
    found: dict[str, Service] = {}
    unvisited = [service]
    while unvisited:
        for dependency in unvisited.pop().spec.depends_on:
            needed = find(dependency.service)
            if needed is not None and needed.id not in found:
                found[needed.id] = needed
                unvisited.append(needed)
    return list(found.values())


def restarted_with(view: View, service: Service) -> list[Service]:
    """The services that depend on this one with `restart`."""
    names = {service.id, service.spec.annotations.name}
    dependents = (view.services[one] for one in sorted(set().union(*(view.dependents.get(name, ()) for name in names))))
    return [one for one in dependents if any(need.restart and need.service in names for need in one.spec.depends_on)]

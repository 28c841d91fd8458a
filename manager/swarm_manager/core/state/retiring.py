"""Finds the services of which something was removed, but still serves (`Service.retiring`)."""

from collections.abc import Iterator

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service

from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import port_key
from swarm_manager.core.state.snapshot import View

_ALL = "all"


def _keys(service: Service) -> Iterator[str]:
    if service.HasField("retiring") and not service.pending_delete:
        yield _ALL
        yield from map(port_key, service.retiring.ports)
        yield from service.retiring.awaited


_services = Lookup(SERVICE, _keys)


def retiring_services(view: View) -> list[Service]:
    """Return all of them, by name."""
    return sorted(_services.find(view, _ALL), key=name_of)


def retiring_after(view: View, service_id: str) -> list[Service]:
    """Return those that wait for this service to converge, by name."""
    return sorted(_services.find(view, service_id), key=name_of)


def service_at_port(view: View, key: str) -> Service | None:
    """Return the service that gets the connections to a published port. A kept port gives way to any other use."""
    owner_id = view.published.get(key, "")
    for keeper in sorted(_services.find(view, key), key=name_of):
        is_unclaimed = not owner_id and view.services_by_port.get(key, frozenset()) <= {keeper.id}
        if is_unclaimed or owner_id in keeper.retiring.unready_heirs:
            return keeper
    return view.services.get(owner_id)

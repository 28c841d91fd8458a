"""Lets an authentication service have paths, such as /oauth2/, on the hosts of another namespace that asks it.

That service already sees the cookies of all visitors, and decides who they are. Each side agrees by its own routes, and
the write that brings the two together needs the permission to update both.
"""

from collections.abc import Iterable

from swarm_manager.core.routes.auth_service import with_auth_service
from swarm_manager.core.routes.declared import EffectiveRoute
from swarm_manager.core.routes.ownership import namespace_of
from swarm_manager.core.routes.public_addresses import Sites
from swarm_manager.core.state.snapshot import View


class Invitations:
    """Which namespaces ask which service, on each host."""

    def __init__(self, view: View, claims: Iterable[tuple[EffectiveRoute, str]], sites: Sites) -> None:
        self._asking: dict[tuple[str, str], set[str]] = {}
        for route, host in claims:
            if not route.route.HasField("forward_auth"):
                continue
            if service_id := with_auth_service(view, route, sites).auth_service_id:
                self._asking.setdefault((service_id, host), set()).add(namespace_of(route))

    def to(self, guest: EffectiveRoute, host: str) -> set[str]:
        """Return the other namespaces that would share the host with the route. Its certificate stays their choice."""
        route = guest.route
        asking = self._asking.get((guest.service_id, host))
        if not asking or not route.path.strip("/") or route.certificate_secret or route.cluster_certificate:
            return set()
        return asking - {namespace_of(guest)}

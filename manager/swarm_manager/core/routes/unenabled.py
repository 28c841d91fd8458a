"""Services whose rule for Traefik is served, although their owners may not expect that.

Traefik's `exposedByDefault=false` ignores a service without `traefik.enable`. We cannot read that setting, but people
write `traefik.enable=true` because they have it.
"""

from contextlib import suppress

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service
from swarm_api.routing.labels.options import LimitError, Options, options_of

from swarm_manager.core.routes.declared import declaring_services
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.snapshot import View

_ENABLE = "traefik.enable"
WHAT_TO_WRITE = f'give it the label {_ENABLE}: "true" if it is to be public, or else {_ENABLE}: "false"'


def traefik_hosts(view: View, service_id: str) -> list[str]:
    """Return the host names on which the service's own rules for Traefik answer."""
    routes = (route for route in route_table(view).of_service(service_id) if route.is_from_traefik)
    served = (route for route in routes if not (route.guarded_namespace or route.closed or route.is_kept))
    return sorted({host for route in served for host in route.route.hosts})


def unenabled_hosts(view: View, service: Service) -> list[str]:
    """Return the host names on which the service answers without `traefik.enable`."""
    hosts = traefik_hosts(view, service.id)
    return [] if not hosts or _ENABLE in _labels(service) else hosts


def enabled_service(view: View) -> Service | None:
    """Return the first service by name that has `traefik.enable=true`."""
    enabled = (service for service in declaring_services(view) if _labels(service).flag(_ENABLE))
    return min(enabled, key=name_of, default=None)


def _labels(service: Service) -> Options:
    with suppress(LimitError):  # such labels make no open route
        return options_of(service.spec)
    return Options()

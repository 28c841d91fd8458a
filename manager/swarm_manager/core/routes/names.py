"""The URLs of a route, and the names by which people select it."""

from swarm_api.routing.hosts import covers, normalize_host
from swarm_api.routing_pb2 import Route, RoutingConfig
from swarm_api.spec.routing_config import HTTP_PORT, HTTPS_PORT

from swarm_manager.core.routes.declared import EffectiveRoute


def urls_of(route: Route, config: RoutingConfig) -> list[str]:
    """Return the route's URL for each host name, with the cluster's port if that is not the usual one."""
    scheme, port, usual = "https", config.https_port, HTTPS_PORT
    if route.schemes == Route.SCHEMES_HTTP:
        scheme, port, usual = "http", config.http_port, HTTP_PORT
    suffix = "" if port in (0, usual) else f":{port}"
    return [f"{scheme}://{host}{suffix}{route.path}" for host in route.hosts]


def matches(effective: EffectiveRoute, text: str) -> bool:
    """Return whether the text is the route's id, service or stack, one of its host names, or one of its URLs."""
    if text and text in (effective.id, effective.service_id, effective.service, effective.stack):
        return True
    authority, slash, path = text.removeprefix("https://").removeprefix("http://").partition("/")
    try:
        host = normalize_host(authority.partition(":")[0])
    except ValueError:
        return False
    is_its_path = not slash or path.strip("/") == effective.route.path.strip("/")
    return is_its_path and any(covers(pattern, host) for pattern in effective.route.hosts)

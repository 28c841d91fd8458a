"""Routes as people see them."""

from swarm_api.routing_pb2 import Route


def route_urls(route: Route) -> list[str]:
    """Return the route's URL for each of its hosts, on the default port."""
    scheme = "http" if route.schemes == Route.SCHEMES_HTTP else "https"
    return [f"{scheme}://{host}{route.path}" for host in route.hosts]


def without_hashes(route: Route) -> Route:
    """Return a copy that has only the names of its users."""
    shown = Route()
    shown.CopyFrom(route)
    if route.basic_auth.users:
        shown.basic_auth.users[:] = [line.partition(":")[0] for line in route.basic_auth.users]
    return shown

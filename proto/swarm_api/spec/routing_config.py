"""The cluster's settings for routes: their defaults, and which are valid."""

from collections.abc import Iterator
from ipaddress import ip_network

from swarm_api.routing.hosts import normalize_host
from swarm_api.routing_pb2 import RoutingConfig
from swarm_api.spec.constraints import parse_constraints

HTTP_PORT, HTTPS_PORT = 80, 443
MAX_ENTRIES = 256  # of each list
_HIGHEST_PORT = 65535


def with_default_ports(config: RoutingConfig) -> RoutingConfig:
    """Return a copy of the settings that names both ports."""
    complete = RoutingConfig(http_port=HTTP_PORT, https_port=HTTPS_PORT)
    complete.MergeFrom(config)
    return complete


def routing_problems(config: RoutingConfig) -> Iterator[str]:
    """Yield a sentence for each invalid setting."""
    config = with_default_ports(config)
    if (highest := max(config.http_port, config.https_port)) > _HIGHEST_PORT:
        yield f"Routes cannot be served on port {highest}; ports are from 1 to {_HIGHEST_PORT}."
    elif config.http_port == config.https_port:
        yield f"Routes cannot have port {highest} for both HTTP and HTTPS; choose two ports."
    if max(len(config.constraints), len(config.trusted_proxies), len(config.proxy_protocol)) > MAX_ENTRIES:
        yield f"Routes can have at most {MAX_ENTRIES} each of constraints, trusted proxies and load balancers."
        return
    for address in (*config.trusted_proxies, *config.proxy_protocol):
        if not _is_subnet(address):
            yield f"{address[:80]!r} cannot be a proxy: write an IP address or a subnet such as 10.0.0.0/24."
    try:
        if any(constraint.soft for constraint in parse_constraints(config.constraints)):
            yield "A constraint for routing nodes cannot be a preference; write == or != without the ~."
        if config.web_host and (host := normalize_host(config.web_host)) != config.web_host:
            yield f"Write the web page's host name as {host}."
    except ValueError as error:
        yield str(error)
    if config.web_host.startswith("*."):
        yield "The web page's host name cannot be a wildcard; write one name, such as swarm.example.com."


def _is_subnet(text: str) -> bool:
    try:
        ip_network(text, strict=False)
    except ValueError:
        return False
    return "%" not in text  # the zone of an IPv6 address may be any text

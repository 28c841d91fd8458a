"""The cluster's settings for routes: their defaults, and which are valid."""

from swarm_api.routing_pb2 import RoutingConfig

HTTP_PORT, HTTPS_PORT = 80, 443


def with_default_ports(config: RoutingConfig) -> RoutingConfig:
    """Return a copy of the settings that names both ports."""
    complete = RoutingConfig(http_port=HTTP_PORT, https_port=HTTPS_PORT)
    complete.MergeFrom(config)
    return complete

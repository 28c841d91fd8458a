"""What the spec of a network says: its driver, and its subnet of each IP version."""

from swarm_api.specs_pb2 import IpamConfig, NetworkSpec

OVERLAY, MACVLAN = "overlay", "macvlan"
PARENT_OPTION = "parent"  # of a macvlan network, as in Docker: the nodes' interface


def is_macvlan(spec: NetworkSpec) -> bool:
    """Whether containers are directly in a network that the nodes are connected to, and not in an overlay."""
    return spec.driver == MACVLAN


def is_ipv6_config(config: IpamConfig) -> bool:
    """Whether these settings are meant for IPv6, valid or not."""
    return ":" in config.subnet


def ipv4_config(spec: NetworkSpec) -> IpamConfig:
    """What the user chose of the IPv4 addresses; empty fields are left to the cluster."""
    return next((config for config in spec.ipam if not is_ipv6_config(config)), IpamConfig())


def ipv6_config(spec: NetworkSpec) -> IpamConfig:
    """The same of the IPv6 addresses."""
    return next(filter(is_ipv6_config, spec.ipam), IpamConfig())

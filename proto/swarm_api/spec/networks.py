"""A network's driver and subnets, and what a service may name in place of a network, as Docker's `--network` does.

`host`, `bridge` and `none` are the engine's own.  `service:db` shares the network namespace of the service `db`: its
addresses, ports and localhost.
"""

from swarm_api.defaults import ENGINE_NETWORKS
from swarm_api.specs_pb2 import IpamConfig, NetworkSpec, TaskSpec

OVERLAY, MACVLAN = "overlay", "macvlan"
PARENT_OPTION = "parent"  # of a macvlan network, as in Docker: the nodes' interface
HOST_NETWORK = "host"  # also the network id of the endpoints that routing nodes get for its tasks
_SHARED = "service:"
_ALL_ADDRESSES = ("", "0.0.0.0", "::")  # noqa: S104 - only compared


def is_macvlan(spec: NetworkSpec) -> bool:
    """Whether containers are directly in a network that the nodes are connected to, and not in an overlay."""
    return spec.driver == MACVLAN


def lost_restriction(option: str, value: str, *, is_internal: bool) -> str:
    """Say what would be open because this option of Docker's bridge has no effect, and what to do; empty if nothing."""
    is_off = value.lower() in ("false", "f", "0")
    match option.partition("com.docker.network.bridge."):
        case "", _, "enable_icc" if is_off:
            return "its containers would reach each other; give them networks of their own"
        case "", _, "enable_ip_masquerade" if is_off and not is_internal:
            return "its containers would reach the outside; make the network internal"
        case "", _, "host_binding_ipv4" if value not in _ALL_ADDRESSES and not is_internal:
            return "ports would answer on all addresses; give each port its address, as in '127.0.0.1:8080:80'"
    return ""


def is_ipv6_config(config: IpamConfig) -> bool:
    """Whether these settings are meant for IPv6, valid or not."""
    return ":" in config.subnet


def ipv4_config(spec: NetworkSpec) -> IpamConfig:
    """What the user chose of the IPv4 addresses; empty fields are left to the cluster."""
    return next((config for config in spec.ipam if not is_ipv6_config(config)), IpamConfig())


def ipv6_config(spec: NetworkSpec) -> IpamConfig:
    """The same of the IPv6 addresses."""
    return next(filter(is_ipv6_config, spec.ipam), IpamConfig())


def is_network(target: str) -> bool:
    """Whether the target of an attachment is a network of the cluster."""
    return target not in ENGINE_NETWORKS and not target.startswith(_SHARED)


def uses_host_network(task: TaskSpec) -> bool:
    """Whether the container has the addresses and ports of its node."""
    return any(attachment.target == HOST_NETWORK for attachment in task.networks)


def needs_no_network(task: TaskSpec) -> bool:
    """Say whether the container has only its node's network, or none."""
    return any(attachment.target in (HOST_NETWORK, "none") for attachment in task.networks)


def sharing(service: str) -> str:
    """The target that shares the network namespace of this service."""
    return _SHARED + service


def shared_service(task: TaskSpec) -> str:
    """The service, by name, whose network namespace the tasks share; empty if they have their own."""
    shared = (a.target.removeprefix(_SHARED) for a in task.networks if a.target.startswith(_SHARED))
    return next(shared, "")

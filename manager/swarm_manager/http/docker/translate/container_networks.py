"""A container's networks and ports, in requests and in answers."""

from collections.abc import Iterable, Iterator, Mapping

from swarm_api.addresses import LOOPBACK, mac_of
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Network
from swarm_api.spec.networks import is_network, sharing
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.standalone_pb2 import ClusterContainer
from swarm_api.syntax.ports import is_any_address, noting_any_address, parse_protocol, parse_range
from swarm_api.types_pb2 import NetworkAttachmentConfig, PortConfig

from swarm_manager.http.docker.translate.fields import Fields, Json

ALL_ADDRESSES = "0.0.0.0"  # noqa: S104 - only shown
SHARED_NETWORK = "container:"
DEFAULT_MODES = ("", "default", "bridge")
_PROTOCOLS = {PortConfig.PROTOCOL_TCP: "tcp", PortConfig.PROTOCOL_UDP: "udp", PortConfig.PROTOCOL_SCTP: "sctp"}


def add_networks(body: Fields, task: TaskSpec, others: Mapping[str, ClusterContainer]) -> None:
    """Add the networks of a new container, and its links as other names for what it looks up."""
    host, endpoints = body.child("HostConfig"), body.child("NetworkingConfig").named_children("EndpointsConfig")
    mode = "none" if body.flag("NetworkDisabled") else host.text("NetworkMode")
    if mode.startswith(SHARED_NETWORK):
        partner = others[mode.removeprefix(SHARED_NETWORK)]
        task.networks.add(target=sharing(name_of(partner.service) or partner.name))
        return
    for name, endpoint in (endpoints or {mode: Fields({})}).items():
        if name in DEFAULT_MODES:
            _ignore_results(endpoint)
        else:
            task.networks.append(attachment(name, endpoint))
    if any(is_network(joined.target) for joined in task.networks):  # elsewhere no name resolves, so links stay unread
        for fields in (host, *endpoints.values()):
            task.container.dns_config.aliases.update(link_aliases(fields))


def split_link(link: str) -> tuple[str, str]:
    """Return the container and the alias of a link, which is `db:alias`, or `/db:/web/alias` in answers."""
    name, _, alias = link.removeprefix("/").partition(":")
    return name, alias.rpartition("/")[2] or name


def link_aliases(fields: Fields) -> dict[str, str]:
    """Return the names that `Links` add, each with the name that it stands for."""
    links = map(split_link, fields.texts("Links"))
    return {alias.lower(): name.lower() for name, alias in links if alias != name}


def _ignore_results(endpoint: Fields) -> None:
    """Accept what clients repeat of an answer."""
    endpoint.ignore("NetworkID", "DNSNames", "IPAddress", "IPPrefixLen", "Gateway")
    endpoint.ignore("GlobalIPv6Address", "GlobalIPv6PrefixLen", "IPv6Gateway")
    if endpoint.text("EndpointID"):
        endpoint.ignore("MacAddress")


def attachment(network: str, endpoint: Fields) -> NetworkAttachmentConfig:
    """Return how a container joins a network."""
    chosen = endpoint.child("IPAMConfig")
    _ignore_results(endpoint)
    addresses = filter(None, (chosen.text("IPv4Address"), chosen.text("IPv6Address")))
    aliases = dict.fromkeys(endpoint.texts("Aliases"))
    return NetworkAttachmentConfig(target=network, aliases=aliases, addresses=addresses)


def published_ports(host: Fields, exposed: Iterable[str]) -> Iterator[PortConfig]:
    """Yield the ports to publish. Raise ValueError for a malformed one."""
    bindings = host.child("PortBindings")
    for key in bindings.data:
        for binding in bindings.children(key) or [Fields({})]:
            yield _port(key, binding.text("HostIp"), binding.text("HostPort"))
    if host.flag("PublishAllPorts"):
        yield from (_port(key, "", "") for key in exposed if key not in bindings.data)


def _port(key: str, host_ip: str, host_port: str) -> PortConfig:
    target, _, protocol = key.partition("/")
    port = PortConfig(target_port=parse_range(target, key)[0], protocol=parse_protocol(protocol or "tcp"))
    if host_port not in ("", "0"):
        port.published_port = parse_range(host_port, host_port)[0]
    if host_ip and not is_any_address(host_ip):
        port.host_ip = host_ip
        if host_ip != LOOPBACK:  # it is the address of one node
            port.publish_mode = PortConfig.PUBLISH_MODE_HOST
    return noting_any_address([port], host_ip)[0]


def ports_json(ports: Iterable[PortConfig]) -> list[Json]:
    """Return published ports as listings have them."""
    return [
        {
            "IP": port.host_ip or ALL_ADDRESSES,
            "PrivatePort": port.target_port,
            "PublicPort": port.published_port,
            "Type": _PROTOCOLS[port.protocol],
        }
        for port in ports
    ]


def bindings_json(ports: Iterable[PortConfig]) -> Json:
    """Return published ports by the container's port."""
    bindings: Json = {}
    for port in ports_json(ports):
        bound = {"HostIp": port["IP"], "HostPort": str(port["PublicPort"])}
        bindings.setdefault(f"{port['PrivatePort']}/{port['Type']}", []).append(bound)
    return bindings


def members_json(network: Network, containers: Iterable[ClusterContainer]) -> Json:
    """Return the `Containers` of a network."""
    return {
        container.id: {
            "Name": container.name,
            "EndpointID": container.task.id,
            "MacAddress": joined.address and mac_of(joined.address),
            "IPv4Address": joined.address and f"{joined.address}/{prefix_length(network.subnet)}",
            "IPv6Address": joined.ipv6_address and f"{joined.ipv6_address}/{prefix_length(network.ipv6_subnet)}",
        }
        for container in containers
        for joined in container.task.networks
        if joined.network_id == network.id
    }


def prefix_length(subnet: str) -> int:
    """Return the prefix length of a subnet, or 0 for none."""
    return int(subnet.partition("/")[2] or 0)

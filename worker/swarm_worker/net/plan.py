"""Turns a node's assignments into the plan of its networking. Pure: no I/O, no clock.

The plan is a value: comparing two plans tells whether anything changed.  Everything in it is sorted, so that equal sets
of assignments give equal plans in whatever order they come.
"""

import contextlib
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property, lru_cache, wraps
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address
from typing import Any, NamedTuple, TypeVar, cast

from swarm_api import naming
from swarm_api.addresses import mac_of as mac_of
from swarm_api.addresses import split_address
from swarm_api.defaults import ENGINE_SLICE_PREFIX_LENGTH, WIREGUARD_PORT
from swarm_api.dispatcher_pb2 import (
    Assignment,
    EndpointAssignment,
    GatewayAssignment,
    NetworkAssignment,
    PortAssignment,
    ServiceAssignment,
)
from swarm_api.dual_stack import DualStack
from swarm_api.objects_pb2 import PlainContainer, Task
from swarm_api.routing._auth_address import parse_auth_address
from swarm_api.spec.networks import HOST_NETWORK
from swarm_api.tunnel_addresses import tunnel_address
from swarm_api.types_pb2 import EndpointSpec, PortConfig

from swarm_worker.core.grouped_assignments import GroupedAssignments, Members, decoded, grouped
from swarm_worker.net.families import IPV4, IPV6, Family, family_of

PROTOCOLS = {PortConfig.PROTOCOL_TCP: "tcp", PortConfig.PROTOCOL_UDP: "udp", PortConfig.PROTOCOL_SCTP: "sctp"}
_LABEL = re.compile("[A-Za-z0-9_-]{1,63}")

_Function = TypeVar("_Function", bound=Callable[..., Any])


def kept_with_view(function: _Function) -> _Function:
    """Keep the last result of a pure function with the NetworkView that is its first argument.

    A change seldom concerns all networks, and the others keep their views.  Callers must not change the result.
    """

    @wraps(function)
    def cached(network: "NetworkView", *arguments: object) -> object:
        known = network.results.get(function)
        if known is None or known[0] != arguments:
            known = network.results[function] = arguments, function(network, *arguments)
        return known[1]

    return cast("_Function", cached)


class EndpointView(NamedTuple):
    """A task's address in a network, on any node."""

    service_id: str
    slot: int
    address: str
    task_id: str
    node_id: str
    node_address: str
    serving: bool
    hostname: str = ""
    unready: bool = False  # it does not serve, but has its names
    unproven: bool = False  # it does not serve, but its own service counts it as a member


@dataclass(frozen=True, order=True)
class GatewayView:
    """A node's own gateway address in a network."""

    node_id: str
    address: str
    node_address: str
    overlay_key: bytes = b""
    attachable_range: str = ""  # the part of the subnet (CIDR) whose addresses that node's plain containers have
    lacks_return_path: bool = False  # its tasks can answer only the addresses of gateways


@dataclass(frozen=True, order=True)
class ServiceView:
    """A service in one network. Without a virtual IP it is reached by DNS round robin."""

    service_id: str
    name: str
    aliases: tuple[str, ...]
    virtual_ip: str
    stack: str = ""
    affinity: bool = False  # connections from one client address go to one endpoint while it serves
    ports: tuple[tuple[str, str, int], ...] = ()  # (name, protocol, port of the container) of those with a name
    leaving: bool = False  # it has its names here only until its deploy has succeeded


@dataclass(frozen=True, order=True)
class PublishedPort:
    """A port on which every node accepts connections.

    `targets` are the serving endpoints in the ingress network that this node forwards to.
    """

    published_port: int
    protocol: str
    target_port: int
    service_id: str
    network_id: str
    targets: tuple[str, ...]
    keeps_client_address: bool = False
    affinity: bool = False  # as in `ServiceView`
    loopback: bool = False  # only for programs on the nodes, at 127.0.0.1
    target_ports: tuple[int, ...] = ()  # one for each of `targets`, while their releases differ in it

    def destinations(self) -> Iterator[tuple[str, int]]:
        """Return the address and port of each target."""
        return zip(self.targets, self.target_ports or [self.target_port] * len(self.targets), strict=True)


@dataclass(frozen=True, order=True)
class TaskView:
    """A task of this node, as its lookups are answered."""

    task_id: str
    addresses: tuple[tuple[str, str], ...]  # (network id, address), in the order of its attachments
    name_servers: tuple[str, ...]  # the user's choice for names outside the cluster; empty: the node's
    aliases: tuple[tuple[str, str], ...] = ()  # (a name that it looks up, the name that is meant)
    macvlans: tuple[str, ...] = ()  # the ids of those that it is in
    inbound_only: tuple[str, ...] = ()  # the ids of the networks in which it only answers


class _Gateway(NamedTuple):
    view: GatewayView
    plain_names: tuple[tuple[str, tuple[str, ...]], ...]  # as in `NetworkView`


class _Refusal(NamedTuple):
    sentence: str


_Member = EndpointView | ServiceView | _Gateway | _Refusal


class _Source(NamedTuple):
    """All that a NetworkView is made from, in a form that cannot change."""

    node_id: str
    underlay: Family
    network: bytes
    members: Members


@dataclass(frozen=True)
class NetworkView:
    """The wanted state of one overlay network on this node."""

    node_id: str
    network_id: str
    name: str
    vni: int
    vxlan_port: int
    subnet: str
    gateway: str
    internal: bool
    ingress: bool
    mtu: int | None  # set by the user; None: the largest that the underlay allows
    encrypted: bool = False
    overlay_key: bytes = b""  # this node's own, as the others know it
    gateways: tuple[GatewayView, ...] = ()  # of other nodes
    endpoints: tuple[EndpointView, ...] = ()
    services: tuple[ServiceView, ...] = ()
    attachable: bool = False  # plain containers may join it
    attachable_range: str = ""  # the part of the subnet (CIDR) that this node gives to them
    ipv6_subnet: str = ""  # empty: it has IPv4 only
    plain_names: tuple[tuple[str, tuple[str, ...]], ...] = ()  # (address, names) of plain containers on all nodes
    path_mtu: int = 0  # the largest packet between its nodes; 0: not known
    refused: tuple[str, ...] = ()  # a sentence for each of its assignments that is invalid
    source: _Source | None = field(default=None, compare=False, repr=False)
    parsed: Mapping[bytes, _Member] = field(default_factory=dict, compare=False, repr=False)  # its source's members
    fixed_ipv6: Mapping[str, str] = field(default_factory=dict, hash=False)  # by IPv4 address
    # For `kept_with_view`. A copy by `replace` begins without them.
    results: dict[object, tuple[object, object]] = field(default_factory=dict, init=False, compare=False, repr=False)

    @property
    def bridge(self) -> str:
        return naming.bridge_name(self.network_id)

    @property
    def device(self) -> str:
        return naming.vxlan_name(self.network_id)

    def ipv6(self, address: str) -> str:
        """The IPv6 counterpart of an address or a range (CIDR) in this network; empty if it has IPv4 only."""
        if address in self.fixed_ipv6:
            return self.fixed_ipv6[address]
        return _ipv6(self.subnet, self.ipv6_subnet, address) if self.ipv6_subnet else ""

    @kept_with_view
    def in_ipv6(self) -> "NetworkView":
        """The network's gateways, endpoints and services with their IPv6 addresses."""
        return replace(
            self,
            subnet=self.ipv6_subnet,
            gateway=self.ipv6(self.gateway),
            endpoints=tuple(endpoint._replace(address=self.ipv6(endpoint.address)) for endpoint in self.endpoints),
            services=tuple(replace(service, virtual_ip=self.ipv6(service.virtual_ip)) for service in self.services),
            gateways=tuple(
                GatewayView(g.node_id, self.ipv6(g.address), g.node_address, lacks_return_path=g.lacks_return_path)
                for g in self.gateways
            ),
            attachable_range="",
            ipv6_subnet="",
        )

    @cached_property
    def peers(self) -> dict[str, str]:
        """Overlay address -> address that VXLAN packets for it are sent to, for all that are on other nodes.

        That is the underlay address of its node, or the node's tunnel address where the network is encrypted.  An
        address that moves between nodes is assigned twice for a moment: the serving endpoint wins.
        """
        tunnels = {gateway.node_id: tunnel_address(gateway.address) for gateway in self.gateways if self.encrypted}

        def way_to(peer: GatewayView | EndpointView) -> str:
            return tunnels.get(peer.node_id, "") if self.encrypted else peer.node_address

        found = {gateway.address: way_to(gateway) for gateway in self.gateways}
        local: set[str] = {self.gateway}
        for endpoint in sorted(self.endpoints, key=lambda endpoint: endpoint.serving):
            if endpoint.node_id == self.node_id:
                local.add(endpoint.address)
                found.pop(endpoint.address, None)
            else:
                local.discard(endpoint.address)
                found[endpoint.address] = way_to(endpoint)
        return {address: node for address, node in found.items() if node and address not in local}

    @property
    def gateway_addresses(self) -> frozenset[str]:
        """Those of all nodes, with this one's."""
        return frozenset([self.gateway, *(gateway.address for gateway in self.gateways)])

    @cached_property
    def return_hop(self) -> str:
        """An address that nobody has. In the ingress network it stands for any other node (firewall/return_path.py)."""
        return str(IPv4Network(reserved_range(self.subnet))[-1])

    def plain_containers(self) -> dict[str, str]:
        """The addresses that plain containers on other nodes may have -> the gateway address of their node."""
        return {
            str(address): gateway.address
            for gateway in self.gateways
            if gateway.attachable_range and gateway.node_address
            for address in IPv4Network(gateway.attachable_range)
        }

    @cached_property
    def _serving(self) -> dict[str, tuple[EndpointView, ...]]:
        found: dict[str, list[EndpointView]] = {}
        for endpoint in self.endpoints:
            if endpoint.serving:
                found.setdefault(endpoint.service_id, []).append(endpoint)
        return {service_id: tuple(endpoints) for service_id, endpoints in found.items()}

    def serving_endpoints(self, service_id: str) -> tuple[EndpointView, ...]:
        """The endpoints of a service that get traffic, by slot."""
        return self._serving.get(service_id, ())

    def serving(self, service_id: str) -> tuple[str, ...]:
        """Their addresses."""
        return tuple(endpoint.address for endpoint in self.serving_endpoints(service_id))

    @cached_property
    def own_endpoints(self) -> dict[str, list[EndpointView]]:
        """The endpoints on this node, serving or not, by service id."""
        found: dict[str, list[EndpointView]] = {}
        for endpoint in self.endpoints:
            if endpoint.node_id == self.node_id:
                found.setdefault(endpoint.service_id, []).append(endpoint)
        return found

    @kept_with_view
    def virtual_ips(self) -> frozenset[str]:
        return frozenset(service.virtual_ip for service in self.services if service.virtual_ip)


@dataclass(frozen=True)
class MacvlanView:
    """A network that the node is connected to, and that containers join directly. The engine does all of it."""

    network_id: str
    name: str
    subnet: str
    router: str
    options: Mapping[str, str]  # of Docker's driver


@dataclass(frozen=True)
class NetworkPlan:
    """The wanted state of a node's networking."""

    node_id: str
    networks: Mapping[str, NetworkView] = field(default_factory=dict)  # the overlays
    ports: tuple[PublishedPort, ...] = ()
    refused: tuple[str, ...] = ()  # a sentence for each invalid assignment
    tasks: tuple[TaskView, ...] = ()  # of this node, in its networks
    macvlans: tuple[MacvlanView, ...] = ()
    family: Family = IPV4  # of the addresses in `networks` and `ports`
    proxy_targets: frozenset[tuple[str, int]] | None = None  # (address, port); None: the node has no proxy
    is_rehearsal: bool = False  # containers reach nothing outside
    # This node's tasks that see the addresses of clients, by their address in the ingress network: the protocol and
    # number of their ports, except those for TCP.
    answering_tasks: Mapping[str, frozenset[tuple[str, int]]] = field(default_factory=dict)
    source: GroupedAssignments | None = field(default=None, compare=False, repr=False)

    @property
    def ingress(self) -> NetworkView | None:
        """The network of published ports and routes."""
        return next((network for network in self.networks.values() if network.ingress), None)

    @property
    def network_ids(self) -> frozenset[str]:
        """The ids of all networks that the engine should have."""
        return frozenset(self.networks) | {macvlan.network_id for macvlan in self.macvlans}

    @property
    def port_keys(self) -> frozenset[tuple[str, int]]:
        """The protocol and number of each published port."""
        return frozenset((port.protocol, port.published_port) for port in self.ports)

    @cached_property
    def other_nodes(self) -> frozenset[str]:
        """The addresses of the nodes that share a network with this one."""
        return frozenset(g.node_address for n in self.networks.values() for g in n.gateways if g.node_address)

    def of_family(self, family: Family) -> "NetworkPlan":
        """What the firewall needs of the plan for this IP version, with its addresses."""
        return self if family is IPV4 else self._in_ipv6

    @cached_property
    def _in_ipv6(self) -> "NetworkPlan":
        networks = {key: network.in_ipv6() for key, network in self.networks.items() if network.ipv6_subnet}
        ports = tuple(
            replace(port, targets=tuple(map(self.networks[port.network_id].ipv6, port.targets)))
            for port in self.ports
            if port.network_id in networks and not port.loopback
        )
        tasks = tuple(replace(task, addresses=self._ipv6_addresses(task)) for task in self.tasks if task.inbound_only)
        return NetworkPlan(self.node_id, networks, ports, tasks=tasks, family=IPV6)

    def _ipv6_addresses(self, task: TaskView) -> tuple[tuple[str, str], ...]:
        translated = ((key, self.networks[key].ipv6(address)) for key, address in task.addresses)
        return tuple((key, address) for key, address in translated if address)


def make_plan(
    assignments: Iterable[Assignment],
    node_id: str,
    cluster_ports: frozenset[int] = frozenset(),
    underlay: Family = IPV4,
    before: NetworkPlan | None = None,
) -> NetworkPlan:
    """The networking that a node with these assignments should have. Invalid ones are explained in `refused`.

    No service gets the cluster's own ports (`cluster_ports` and the overlay's), whatever the managers assign: nodes
    would lose the managers, and with them the way to remove the service.  `underlay` is the IP version between nodes.
    Networks whose assignments are the same as in the node's plan `before` are taken from it, with all that was derived
    from them.
    """
    source = grouped(assignments)
    if before and before.source is source:
        return before
    items: dict[str | None, list[Assignment]] = defaultdict(list)
    for assignment in source.others:
        items[assignment.WhichOneof("item")].append(assignment)
    earlier = before.networks if before else {}
    networks: dict[str, NetworkView] = {}
    refused: list[str] = []
    for assignment in sorted(items["network"], key=lambda item: item.network.network_id):
        if not assignment.network.macvlan:
            key = assignment.network.network_id
            encoded = assignment.network.SerializeToString(deterministic=True)
            try:
                networks[key] = _view(
                    _Source(node_id, underlay, encoded, source.members.get(key, {})), earlier.get(key)
                )
                refused += networks[key].refused
            except ValueError as error:
                refused.append(_refusal(assignment, error))
    published = (item.port for item in items["port"] if item.port.port.published_port)
    ingress = [item for item in published if item.port.publish_mode == PortConfig.PUBLISH_MODE_INGRESS]
    ports = tuple(sorted(_port(networks, item, node_id) for item in ingress))
    own = {("tcp", port) for port in cluster_ports} | {("udp", network.vxlan_port) for network in networks.values()}
    own.add(("udp", WIREGUARD_PORT))
    refused += [
        f"Port {port.published_port}/{port.protocol} is the cluster's own and is not opened: publish another port."
        for port in ports
        if (port.protocol, port.published_port) in own
    ]
    ports = tuple(port for port in ports if (port.protocol, port.published_port) not in own)
    macvlans = tuple(
        MacvlanView(network.network_id, network.name, network.subnet, network.gateway, dict(network.driver_opts))
        for item in sorted(items["network"], key=lambda item: item.key)
        if (network := item.network).macvlan
    )
    tasks = tuple(sorted(_task(networks, macvlans, item.task) for item in items["task"] if item.task.networks))
    targets = None
    if items["proxy"]:
        on_hosts = _host_targets(decoded(source.members.get(HOST_NETWORK, {}).values()), items["route"])
        targets = frozenset([*_proxy_targets(networks, items["route"]), *on_hosts])
    return NetworkPlan(
        node_id,
        networks,
        ports,
        tuple(sorted(refused)),
        tasks,
        macvlans,
        proxy_targets=targets,
        is_rehearsal=bool(items["rehearsal"]),
        answering_tasks=_answering_tasks(networks, ingress),
        source=source,
    )


@lru_cache(maxsize=2**14)
def is_plain_name(name: str) -> bool:
    """Whether a plain container is found by this name. With a dot, a node could take a name of the outside world."""
    return _LABEL.fullmatch(name) is not None


def reserved_range(subnet: str) -> str:
    """The first four addresses of a subnet (CIDR), which the manager's allocator leaves out.

    Docker needs a range from which it takes addresses for containers that come without one. Tasks never use it: they
    all get their addresses from the allocator (allocate/addresses.py in the manager).
    """
    network = IPv4Network(subnet)
    if network.prefixlen >= ENGINE_SLICE_PREFIX_LENGTH:
        raise ValueError(f"the subnet {subnet} is too small for an overlay network: /29 is the smallest")
    return f"{network.network_address}/{ENGINE_SLICE_PREFIX_LENGTH}"


def _view(source: _Source, before: NetworkView | None) -> NetworkView:
    """A network with its gateways, endpoints and services. Raises ValueError if the network itself is invalid."""
    if before and before.source == source:
        return before
    network = NetworkAssignment.FromString(source.network)
    reserved_range(network.subnet)  # raises ValueError for a subnet that is too small for a bridge
    subnet, gateway = str(IPv4Network(network.subnet)), _address(network.gateway)
    ipv6_subnet = str(IPv6Network(network.ipv6_subnet)) if network.ipv6_subnet else ""
    if ipv6_subnet:
        DualStack(subnet, ipv6_subnet)  # raises ValueError for subnets that do not go together
    known: Mapping[bytes, _Member] = {}
    if before and before.source and (before.subnet, before.source.underlay) == (subnet, source.underlay):
        known = before.parsed
    parsed = {
        encoded: known.get(encoded) or _member(encoded, subnet, source.underlay) for encoded in source.members.values()
    }
    by_type: dict[type, list[Any]] = defaultdict(list)
    for member in parsed.values():
        by_type[type(member)].append(member)
    gateways: list[_Gateway] = sorted(by_type[_Gateway], key=lambda member: (member.view.node_id, member))
    plain_names = dict(_plain_names(network.plain_containers, network.attachable_range))
    for member in gateways:
        plain_names.update(member.plain_names)
    return NetworkView(
        node_id=source.node_id,
        network_id=network.network_id,
        name=network.name,
        vni=network.vni,
        vxlan_port=network.vxlan_port,
        subnet=subnet,
        ipv6_subnet=ipv6_subnet,
        gateway=gateway,
        internal=network.internal,
        ingress=network.ingress,
        mtu=int(network.driver_opts[naming.MTU_OPTION]) if naming.MTU_OPTION in network.driver_opts else None,
        plain_names=tuple(sorted(plain_names.items())),
        path_mtu=network.path_mtu,
        encrypted=network.encrypted,
        overlay_key=network.overlay_key,
        gateways=tuple(member.view for member in gateways if member.view.address != gateway),
        endpoints=tuple(sorted(by_type[EndpointView])),
        services=tuple(sorted(by_type[ServiceView])),
        attachable=network.attachable,
        attachable_range=_range_in(subnet, network.attachable_range),
        refused=tuple(sorted(refusal.sentence for refusal in by_type[_Refusal])),
        source=source,
        parsed=parsed,
        fixed_ipv6={_address(ipv4): str(IPv6Address(ipv6)) for ipv4, ipv6 in sorted(network.fixed_ipv6.items())},
    )


def _refusal(assignment: Assignment, error: ValueError) -> str:
    return f"The assignment {assignment.key} is invalid: {error}."


def _member(encoded: bytes, subnet: str, underlay: Family) -> _Member:
    (assignment,) = decoded([encoded])
    try:
        if assignment.HasField("endpoint"):
            return _endpoint(assignment.endpoint, underlay)
        if assignment.HasField("gateway"):
            return _gateway(assignment.gateway, subnet, underlay)
        return _service(assignment.service)
    except ValueError as error:
        return _Refusal(_refusal(assignment, error))


def _gateway(item: GatewayAssignment, subnet: str, underlay: Family) -> _Gateway:
    address, node_address = _address(item.address), _node_address(item.node_address, underlay)
    part = _range_in(subnet, item.attachable_range)
    view = GatewayView(item.node_id, address, node_address, item.overlay_key, part, item.lacks_return_path)
    return _Gateway(view, tuple(_plain_names(item.plain_containers, part)))


def _service(item: ServiceAssignment) -> ServiceView:
    return ServiceView(
        service_id=item.service_id,
        name=item.name,
        aliases=tuple(sorted(set(item.aliases))),
        virtual_ip=_address(item.virtual_ip) if item.virtual_ip else "",
        stack=item.stack,
        affinity=item.session_affinity == EndpointSpec.SESSION_AFFINITY_CLIENT_IP,
        ports=tuple(sorted((port.name, PROTOCOLS[port.protocol], port.target_port) for port in item.ports)),
        leaving=item.leaving,
    )


def _plain_names(containers: Iterable[PlainContainer], part: str) -> Iterator[tuple[str, tuple[str, ...]]]:
    """What a node reports of its plain containers, as far as they are in its own part of the subnet."""
    own = set(map(str, IPv4Network(part))) if containers and part else set()
    for container in containers:
        names = tuple(name.lower() for name in container.names if is_plain_name(name))
        if names and container.address in own:
            yield container.address, names


def _endpoint(item: EndpointAssignment, underlay: Family) -> EndpointView:
    address, node_address = _address(item.address), _node_address(item.node_address, underlay)
    return EndpointView(
        item.service_id,
        item.slot,
        address,
        item.task_id,
        item.node_id,
        node_address,
        item.serving,
        item.hostname,
        item.unready,
        item.unproven,
    )


def _task(networks: Mapping[str, NetworkView], macvlans: Iterable[MacvlanView], task: Task) -> TaskView:
    claimed = (attachment for attachment in task.networks if attachment.address and not attachment.unclaimed)
    joined = tuple((a.network_id, a.address) for a in claimed if a.network_id in networks)
    dns = task.spec.container.dns_config
    direct = tuple(one.network_id for one in macvlans if any(a.network_id == one.network_id for a in task.networks))
    inbound_only = tuple(attachment.network_id for attachment in task.networks if attachment.inbound_only)
    return TaskView(task.id, joined, tuple(dns.nameservers), tuple(sorted(dns.aliases.items())), direct, inbound_only)


def _proxy_targets(networks: Mapping[str, NetworkView], routes: Iterable[Assignment]) -> Iterator[tuple[str, int]]:
    """Yield the address and port of each target. Tasks that no longer serve count: the proxy learns of that later."""
    ports: dict[str, set[int]] = defaultdict(set)  # by service id
    for item in routes:
        for service_id in (item.route.service_id, *item.route.shared_with):
            ports[service_id].update([item.route.route.port, *item.route.ports.values()])
        if item.route.auth_service_id:
            with contextlib.suppress(ValueError):
                ports[item.route.auth_service_id].add(parse_auth_address(item.route.route.forward_auth.address).port)
        for target in item.route.addresses:
            with contextlib.suppress(ValueError):
                host, port = split_address(target)
                yield _node_address(host, family_of(host)), port
    for network in networks.values():
        if network.ingress:
            yield from [(end.address, port) for end in network.endpoints for port in ports[end.service_id]]


def _host_targets(endpoints: Iterable[Assignment], routes: list[Assignment]) -> Iterator[tuple[str, int]]:
    """Yield the targets in the host's network. Other programs listen there too, so only the ports in use count."""
    by_service = defaultdict(list)
    for assigned in (item.route for item in routes):
        if not assigned.closed and not assigned.route.HasField("redirect"):
            by_service[assigned.service_id].append(assigned)
    for endpoint in (item.endpoint for item in endpoints):
        for assigned in by_service[endpoint.service_id]:
            with contextlib.suppress(ValueError):
                address = _node_address(endpoint.address, family_of(endpoint.address))
                yield address, assigned.ports.get(endpoint.task_id, assigned.route.port)


def _port(networks: Mapping[str, NetworkView], item: PortAssignment, node_id: str) -> PublishedPort:
    network = networks.get(item.network_id)
    services = (item.service_id, *item.shared_with)
    endpoints = tuple(found for key in services for found in network.serving_endpoints(key)) if network else ()
    task_ports = dict(item.task_ports)
    endpoints = tuple(endpoint for endpoint in endpoints if task_ports.get(endpoint.task_id) != 0)
    own = tuple(endpoint for endpoint in endpoints if endpoint.node_id == node_id)
    only, prefer = PortConfig.LOCAL_ONLY, PortConfig.LOCAL_PREFER
    is_local = item.port.local == only or (item.port.local == prefer and bool(own))
    chosen = own if is_local else endpoints
    target_ports = (task_ports.get(endpoint.task_id, item.port.target_port) for endpoint in chosen)
    return PublishedPort(
        published_port=item.port.published_port,
        protocol=PROTOCOLS[item.port.protocol],
        target_port=item.port.target_port,
        service_id=item.service_id,
        network_id=item.network_id,
        targets=tuple(endpoint.address for endpoint in chosen),
        target_ports=tuple(target_ports) if task_ports else (),
        keeps_client_address=is_local or item.keeps_client_address,
        affinity=item.session_affinity == EndpointSpec.SESSION_AFFINITY_CLIENT_IP,
        loopback=bool(item.port.host_ip),
    )


def _answering_tasks(
    networks: Mapping[str, NetworkView], ports: Iterable[PortAssignment]
) -> dict[str, frozenset[tuple[str, int]]]:
    found: dict[str, set[tuple[str, int]]] = {}
    for item in ports:
        may_keep_address = item.keeps_client_address or item.port.local != PortConfig.LOCAL_OFF
        if item.network_id not in networks or item.port.host_ip or not may_keep_address:
            continue
        own = networks[item.network_id].own_endpoints
        for endpoint in (one for key in (item.service_id, *item.shared_with) for one in own.get(key, ())):
            own_ports = found.setdefault(endpoint.address, set())
            target = item.task_ports.get(endpoint.task_id, item.port.target_port)
            if target and item.port.protocol != PortConfig.PROTOCOL_TCP:
                own_ports.add((PROTOCOLS[item.port.protocol], target))
    return {address: frozenset(own_ports) for address, own_ports in found.items()}


def _address(text: str) -> str:
    return str(IPv4Address(text))


@lru_cache(maxsize=2**14)
def _ipv6(subnet: str, ipv6_subnet: str, address: str) -> str:
    return DualStack(subnet, ipv6_subnet).ipv6(address)


def _range_in(subnet: str, text: str) -> str:
    if text and not IPv4Network(text).subnet_of(IPv4Network(subnet)):
        raise ValueError(f"the range {text} is not in the subnet {subnet}")
    return text


@lru_cache(maxsize=2**10)
def _node_address(text: str, underlay: Family) -> str:
    if not text:
        return ""
    address = str(ip_address(ip_address(text).packed))  # without a zone, which may be any text
    if family_of(address) is not underlay:
        raise ValueError(f"its node's data path address {address} is of another IP version than this node's")
    return address

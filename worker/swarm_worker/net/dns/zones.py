"""What the resolver knows: the names in each network, and which clients may look them up.

Every network has a zone of its own, because two networks may each have a `db`.  A client's address identifies its task,
which may look up the names of all its networks.  The worker makes the zones (names.py) and the resolver process reads
them: this module imports nothing heavy.

A container lists two resolvers: its own node's, and another node's in case the first does not answer.  Some clients
(musl) ask both at once and take the first answer.  `Lookup.is_certain` says whether this answer is surely the one that
the client's own resolver gives.
"""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from enum import Enum, auto
from functools import cached_property
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address
from typing import Any

from swarm_api.dual_stack import DualStack

from swarm_worker.net.dns.service_names import ALL_TASKS_PREFIX, Scope, Service, ServiceNames

_REVERSE_SUFFIX = ".in-addr.arpa"
_IPV6_REVERSE = re.compile(r"((?:[0-9a-f]\.){32})ip6\.arpa")


@dataclass(frozen=True)
class Client:
    """A task of this node."""

    networks: Sequence[str]  # their ids, in the order in which the task lists them; macvlan networks have no zone
    name_servers: Sequence[str] | None = None  # for names outside the cluster; None: the node's
    aliases: Mapping[str, str] = field(default_factory=dict)  # a name that it looks up -> the name that is meant


@dataclass(frozen=True)
class NetworkZone:
    """The names of one network."""

    gateway: str
    subnet: str
    internal: bool = False  # without a way out, names outside the cluster included
    services: Sequence[Service] = ()
    owners: Mapping[str, str] = field(default_factory=dict)  # address -> name of the task or service that has it
    attachable_range: str = ""  # the addresses (CIDR) of this node's plain containers
    ipv6_subnet: str = ""  # empty: it has IPv4 only
    plain_containers: Mapping[str, Sequence[str]] = field(default_factory=dict)  # name -> addresses
    fixed_ipv6: Mapping[str, str] = field(default_factory=dict)  # by IPv4 address

    @cached_property
    def names(self) -> ServiceNames:
        """Its names, ready for lookups."""
        return ServiceNames(self.services, self.plain_containers)

    @cached_property
    def encoded(self) -> str:
        """The zone as a JSON object, on one line."""
        values = {part.name: getattr(self, part.name) for part in fields(self)}
        return json.dumps({**values, "services": list(map(vars, self.services))}, check_circular=False)

    @classmethod
    def from_json(cls, zone: Mapping[str, Any]) -> "NetworkZone":
        """Return the zone in such an object."""
        return cls(**{**zone, "services": [Service(**service) for service in zone["services"]]})


class Verdict(Enum):
    """How to answer a query."""

    ANSWER = auto()  # with the addresses found, which may be none
    POINTER = auto()  # with a name
    PORTS = auto()  # with names and ports
    UNKNOWN = auto()  # a name inside the cluster that does not exist
    FOREIGN = auto()  # a name outside the cluster: forward it
    REFUSED = auto()  # the client is not in this network


@dataclass(frozen=True)
class Lookup:
    verdict: Verdict
    addresses: Sequence[str] = ()
    pointer: str = ""
    ports: Sequence[tuple[str, int]] = ()
    name_servers: Sequence[str] | None = None  # for FOREIGN; None: the node's
    is_certain: bool = False


class Zones:
    """The zones of all networks of a node."""

    def __init__(self, networks: Mapping[str, NetworkZone], clients: Mapping[str, Client]) -> None:
        self.networks = networks
        self.clients = clients  # by each of their addresses
        self._by_gateway = {zone.gateway: key for key, zone in networks.items()}
        self._subnets = {key: IPv4Network(zone.subnet) for key, zone in networks.items()}
        self._dual_stacks = {
            key: DualStack(zone.subnet, zone.ipv6_subnet, zone.fixed_ipv6)
            for key, zone in networks.items()
            if zone.ipv6_subnet
        }

    @cached_property
    def _names(self) -> dict[str, ServiceNames]:
        return {key: zone.names for key, zone in self.networks.items()}

    @cached_property
    def virtual_ips(self) -> frozenset[str]:
        """The virtual IPs of all services, as IPv4 addresses."""
        return frozenset(service.virtual_ip for zone in self.networks.values() for service in zone.services)

    @classmethod
    def from_json(cls, document: Mapping[str, Any]) -> "Zones":
        """The zones in a parsed zones file. Raises KeyError, TypeError or ValueError for any other document."""
        networks = {
            key: zone if isinstance(zone, NetworkZone) else NetworkZone.from_json(zone)
            for key, zone in document["networks"].items()
        }
        return cls(networks, {address: Client(**client) for address, client in document["clients"].items()})

    def encode(self, sequence: int) -> str:
        """The zones file with this number, in JSON. Every second line is a zone, for `ZonesParser`."""
        networks = ", ".join(f"{json.dumps(key)}:\n{zone.encoded}\n" for key, zone in self.networks.items())
        clients = json.dumps({address: vars(client) for address, client in self.clients.items()})
        return f'{{"networks": {{{networks}}}, "clients": {clients}, "sequence": {sequence}}}'

    @property
    def gateways(self) -> frozenset[str]:
        return frozenset(self._by_gateway)

    def find(self, gateway: str, address: str, name: str, *, ipv6: bool = False) -> Lookup:
        """Look up a lower-case name for the client with this address, which sent its query to a gateway address."""
        asked = self._by_gateway.get(gateway)
        is_node = address in self._by_gateway
        if asked is None:
            return Lookup(Verdict.REFUSED)
        client = self.clients.get(address) or self._plain_container(asked, address)
        if not (is_node or (client and asked in client.networks) or IPv4Address(address) in self._subnets[asked]):
            return Lookup(Verdict.REFUSED)
        networks = [key for key in client.networks if key in self.networks] if client else [asked]
        name = self._in_ipv4(client.aliases.get(name, name) if client else name)
        is_reverse = name.endswith(_REVERSE_SUFFIX)
        # Without all of the client's networks, a name of another stack could be one that its own stack has elsewhere.
        scopes = Scope if client or is_node else (Scope.OWN_STACK, Scope.FULL_NAME)
        service = self.networks[asked].owners.get(address, "").rpartition(".")[0]
        if not ipv6 and self._names[asked].means_itself(service, name):
            return Lookup(Verdict.ANSWER, [address], is_certain=True)
        stack = self._names[asked].stack_of(service)
        if is_reverse:
            found = self._owner(networks, name)
        else:
            found = self._addresses(networks, stack, name, scopes, asker=service, ipv6=ipv6)
        if found is None:
            found = self._not_found(networks, client, name)
        return replace(found, is_certain=True) if client or is_node else found

    def _in_ipv4(self, name: str) -> str:
        """For the reverse lookup of an IPv6 address in our networks, that of its IPv4 counterpart; else the name."""
        if reverse := _IPV6_REVERSE.fullmatch(name):
            address = IPv6Address(int(reverse[1].replace(".", "")[::-1], 16))
            for subnets in self._dual_stacks.values():
                if counterpart := subnets.ipv4(address):
                    return IPv4Address(counterpart).reverse_pointer
        return name

    def _plain_container(self, network: str, address: str) -> Client | None:
        """The client, if the address is one that this node's engine gives to plain containers."""
        part = self.networks[network].attachable_range
        return Client([network]) if part and is_in(address, [IPv4Network(part)]) else None

    def _addresses(
        self, networks: Sequence[str], stack: str, name: str, scopes: Iterable[Scope], *, asker: str, ipv6: bool
    ) -> Lookup | None:
        port, service = _port_in(name)
        if ipv6:
            networks = sorted(networks, key=lambda network: network not in self._dual_stacks)
        for scope in scopes:
            for first in networks:
                network, is_best = self._best_network(first, networks, service or name, stack, scope)
                is_certain = is_best and scope is Scope.OWN_STACK
                ports = self._names[network].find_port(port, service, stack, scope, asker) if port else None
                if ports is not None:
                    return Lookup(Verdict.PORTS, ports=ports, is_certain=is_certain)
                addresses = self._names[network].find(name, stack, scope, asker)
                if addresses is not None:
                    if ipv6:
                        subnets = self._dual_stacks.get(network)
                        addresses = list(map(subnets.ipv6, addresses)) if subnets else []
                    return Lookup(Verdict.ANSWER, addresses, is_certain=is_certain)
        return None

    def _best_network(
        self, first: str, networks: Sequence[str], name: str, stack: str, scope: Scope
    ) -> tuple[str, bool]:
        """Choose where the client reaches the service that it finds in the network `first`.

        A deploy adds a network before any task is there, and takes one away later.  Clients may keep an address for
        good, so one that stays counts most.  Also return whether no further network could be better.
        """

        def services_in(network: str) -> Sequence[Service]:
            return self._names[network].services_meant(name, stack, scope)

        def drawbacks(network: str) -> tuple[bool, bool]:
            services = services_in(network)
            return all(service.leaving for service in services), not any(service.tasks for service in services)

        meant = {service.name for service in services_in(first)}
        if not meant or not any(drawbacks(first)):
            return first, True
        alike = (key for key in networks if {service.name for service in services_in(key)} == meant)
        return min(alike, key=drawbacks), False

    def _owner(self, networks: Sequence[str], name: str) -> Lookup | None:
        address = _address_in(name)
        owners = (self.networks[network].owners.get(address) for network in networks)
        return next((Lookup(Verdict.POINTER, pointer=owner, is_certain=True) for owner in owners if owner), None)

    def _not_found(self, networks: Sequence[str], client: Client | None, name: str) -> Lookup:
        if name.endswith(_REVERSE_SUFFIX):
            is_ours = is_in(_address_in(name), self._subnets.values())
        else:
            is_ours = "." not in name.removeprefix(ALL_TASKS_PREFIX).removeprefix("tasks.")  # single labels
        name_servers = client.name_servers if client else None
        joined = client.networks if client else networks
        has_no_way_out = all(key in self.networks and self.networks[key].internal for key in joined)
        if is_ours or (has_no_way_out and not name_servers):
            return Lookup(Verdict.UNKNOWN)
        return Lookup(Verdict.FOREIGN, name_servers=name_servers)


class ZonesParser:
    """Parses one zones file after the other. A change seldom concerns all zones, so it parses only the new lines."""

    def __init__(self) -> None:
        self._known: dict[str, NetworkZone] = {}  # the zones of the last file, by their line

    def parse(self, text: str) -> dict[str, Any]:
        """Return the document for `Zones.from_json`."""
        lines = text.split("\n")
        frame, zones = lines[::2], lines[1::2]
        document: dict[str, Any] = json.loads("null".join(frame))
        self._known = {line: self._known.get(line) or NetworkZone.from_json(json.loads(line)) for line in zones}
        if zones:
            document["networks"] = dict(zip(document["networks"], map(self._known.get, zones), strict=True))
        return document


def _port_in(name: str) -> tuple[str, str]:
    """(`_http._tcp`, `web`) for `_http._tcp.web`; two empty texts for names of another form."""
    port, protocol, service = [*name.split(".", 2), "", ""][:3]
    return (f"{port}.{protocol}", service) if port.startswith("_") and protocol.startswith("_") else ("", "")


def _address_in(name: str) -> str:
    """The address that a reverse lookup is about."""
    return ".".join(reversed(name.removesuffix(_REVERSE_SUFFIX).split(".")))


def is_in(address: str, subnets: Iterable[IPv4Network | IPv6Network]) -> bool:
    """Whether a text is an address in one of the subnets."""
    try:
        return any(ip_address(address) in subnet for subnet in subnets)
    except ValueError:
        return False

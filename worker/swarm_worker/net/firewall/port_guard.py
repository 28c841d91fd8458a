"""Lets each container send only under its own address and MAC address into an overlay network, ARP included.

Otherwise a container with NET_RAW, which Docker gives by default, could answer for another one and receive its traffic.
The engine knows a container's addresses and process; the kernel knows which port of a bridge leads to the network
namespace of that process.  What a container says of itself is not used.  The rules are in port_rules.py.

A port can be bound only after its container has started.  Until then it may send under the addresses that wait for a
container (unbound_addresses.py): no first packet is lost, and no address that is in use can be claimed.
"""

import socket
from collections.abc import Collection, Mapping
from functools import partial
from ipaddress import IPv6Address

from swarm_api import naming

from swarm_worker.net.engine_networks import Attachment, NetworkDriver
from swarm_worker.net.errors import NetworkError
from swarm_worker.net.firewall.nftables import Table
from swarm_worker.net.firewall.port_rules import PORT_PREFIX, TABLE, Sender, Senders
from swarm_worker.net.firewall.unbound_addresses import unbound_addresses
from swarm_worker.net.kernel.local_node import goes_without_bridge_rules
from swarm_worker.net.plan import NetworkPlan
from swarm_worker.net.timeout_driver import Call, TimeoutDriver

_Places = Mapping[tuple[str, int], str]  # (bridge, network namespace) -> port
_Bindings = list[tuple[Attachment, frozenset[Sender]]]


class PortGuard:
    """Keeps the table equal to the containers that run."""

    def __init__(self, driver: TimeoutDriver) -> None:
        self._driver = driver
        self._table = Table(TABLE, "bridge")
        self._has_table = not goes_without_bridge_rules()
        self._senders: dict[str, frozenset[Sender]] = {}  # by container
        self.containers: Mapping[str, Attachment] = {}  # the bound ones, by id; replaced, never changed
        self._foreign: frozenset[str] = frozenset()  # the ports of other bridges
        self._pinned: set[tuple[str, str]] = set()  # (port, MAC address)
        self._namespaces: dict[str, int] = {}  # by port
        self._lookup: Call[_Bindings] | None = None  # until its answer is taken
        self._has_taken_over = False  # the table from an earlier worker
        self._bound_interfaces: frozenset[tuple[int, str]] = frozenset()

    @property
    def is_written(self) -> bool:
        """Whether the table has the plan of the last update()."""
        return self._table.is_written or not self._has_table

    def is_current(self) -> bool:
        """Whether no container came or went since the last update(). Costs little."""
        return frozenset(socket.if_nameindex()) == self._bound_interfaces

    def update(self, plan: NetworkPlan, *, full: bool) -> None:
        """Bind the ports of new containers, and forget those that are gone. Raises NetworkError."""
        interfaces = frozenset(socket.if_nameindex())
        names = {name for _, name in interfaces}
        self._forget_all_but(names)
        try:
            if self._lookup and self._take_lookup(names) and self._has_taken_over:
                self._write(plan, verify=False)  # the next lookup may take long
            is_complete = not self._lookup and self._bind(names, full=full)
        except NetworkError:
            if self._has_taken_over:  # else the table of an earlier worker knows more
                self._write(plan, verify=full)
            raise
        self._write(plan, verify=full)
        if is_complete:  # else the engine is still starting a container: look again soon
            self._bound_interfaces = interfaces

    def _write(self, plan: NetworkPlan, *, verify: bool) -> None:
        senders = frozenset(sender for found in self._senders.values() for sender in found)
        subnets = (subnet for network in plan.networks.values() for subnet in (network.subnet, network.ipv6_subnet))
        unbound = unbound_addresses(plan, {sender.address for sender in senders})
        rules = Senders(senders, frozenset(filter(None, subnets)), unbound, self._foreign)
        if self._has_table:
            self._table.apply(rules, verify=verify)
        self._has_taken_over = True
        if new := {(sender.port, sender.mac) for sender in senders} - self._pinned:
            from swarm_worker.net.kernel.bridge_ports import pin

            pin(new)  # the bridge may have learned them from another port while they were unbound
        self._pinned = {(sender.port, sender.mac) for sender in senders}

    def _forget_all_but(self, ports: set[str]) -> None:
        self._senders = {key: found for key, found in self._senders.items() if ports.issuperset(s.port for s in found)}
        self.containers = {key: self.containers[key] for key in self._senders}

    def _bound_ports(self) -> set[str]:
        return {sender.port for found in self._senders.values() for sender in found}

    def _bind(self, interfaces: set[str], *, full: bool) -> bool:
        """Find the containers behind new ports; whether every port of an overlay network has one now."""
        new = {name for name in interfaces - self._bound_ports() if name.startswith(PORT_PREFIX)}
        self._foreign &= new
        if not full:  # the engine never moves a port to another bridge
            new -= self._foreign
        if not new:
            return True
        from swarm_worker.net.kernel.bridge_ports import places_of

        places = places_of(new)
        self._namespaces = {port: namespace for port, namespace in self._namespaces.items() if port in interfaces}
        self._namespaces |= {port: namespace for port, (_, namespace) in places.items()}
        grown = {namespace for bridge, namespace in places.values() if bridge.startswith(naming.BRIDGE_PREFIX)}
        # A container with a new port is bound again with all of them: it has joined a further network while it runs,
        # or the engine had made only some of its ports when these were listed.
        again = {
            key
            for key, senders in self._senders.items()
            if any(self._namespaces.get(sender.port) in grown for sender in senders)
        }
        if again:
            places |= places_of({sender.port for key in again for sender in self._senders[key]})
        ports = {place: port for port, place in places.items() if place[0].startswith(naming.BRIDGE_PREFIX)}
        self._foreign = (self._foreign - new) | {port for port, place in places.items() if place not in ports}
        if new.intersection(ports.values()):
            self._lookup = self._driver.look_up(partial(_bindings, ports, self.containers.keys() - again))
            if not self._take_lookup(interfaces):
                return False
        return self._bound_ports().issuperset(ports.values())

    def _take_lookup(self, interfaces: set[str]) -> bool:
        """Bind what the last lookup has found; False while it runs.

        Its answer may be late, because it names ports: unlike the id of a process, a port's name is not used again.
        """
        if self._lookup is None:
            return True
        if not self._has_taken_over:  # the first table replaces that of an earlier worker, and must have all containers
            self._driver.wait(self._lookup)
        if not self._driver.is_answered(self._lookup):
            return False
        lookup, self._lookup = self._lookup, None
        for container, senders in lookup.future.result():
            if interfaces.issuperset(sender.port for sender in senders):
                self._senders[container.container_id] = senders
                self.containers = {**self.containers, container.container_id: container}
        return True

    def remove(self) -> None:
        """Remove the table, if it exists. Raises CommandError."""
        self._senders.clear()
        self.containers = {}
        self._lookup = None
        self._has_taken_over = False
        self._bound_interfaces = frozenset()
        self._table.remove()


def _bindings(ports: _Places, known: Collection[str], driver: NetworkDriver) -> _Bindings:
    """The containers behind these ports, except the `known` ones, with what each may send. Raises NetworkError."""
    from swarm_worker.net.kernel.bridge_ports import namespaces_of

    containers = driver.attachments(known)
    namespaces = namespaces_of(container.pid for container in containers)
    return [(one, senders) for one in containers if (senders := _senders(one, namespaces.get(one.pid), ports))]


def _senders(container: Attachment, namespace: int | None, ports: _Places) -> frozenset[Sender]:
    """Every port may send under all addresses of its container: an answer may take another way than the question."""
    if namespace is None:
        return frozenset()
    addresses = [
        address for one in container.interfaces.values() for address in (one.address, one.ipv6_address) if address
    ]
    senders: set[Sender] = set()
    for network_id, interface in container.interfaces.items():
        if port := ports.get((naming.bridge_name(network_id), namespace)):
            link_local = [_link_local(interface.first_mac or interface.mac)] if interface.ipv6_address else []
            senders.update(Sender(port, interface.mac, address) for address in (*addresses, *link_local))
    return frozenset(senders)


def _link_local(mac: str) -> str:
    """The IPv6 address that the kernel gives to an interface, and under which it probes neighbours (RFC 4291, A)."""
    octets = bytes.fromhex(mac.replace(":", ""))
    return str(IPv6Address(b"\xfe\x80" + bytes(6) + bytes([octets[0] ^ 2]) + octets[1:3] + b"\xff\xfe" + octets[3:]))

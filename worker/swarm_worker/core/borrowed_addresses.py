"""Lets a program listen on the name of its own service.

That name means a virtual IP, or any of the tasks, and a lookup does not tell whether the program will bind or connect.
So the answer stays as it is, and a task may bind to addresses that it lacks. When it has *borrowed* one from its
networks, what arrives for that port at its own address is passed on. Its calls to the borrowed address still leave it.

The engine lets nobody prepare a container's network before its program starts. So a task starts with a sysctl that
allows any address. The node's first look lends it the addresses of its own names, and clears the sysctl: programs such
as Java's RMI registry take a client for local if they can bind to its address.
"""

from collections.abc import Collection, Iterable, Mapping
from ipaddress import ip_address, ip_network
from typing import NamedTuple

from swarm_api.dispatcher_pb2 import Assignment, NetworkAssignment
from swarm_api.dual_stack import DualStack
from swarm_api.objects_pb2 import Task

from swarm_worker.core.grouped_assignments import Members, decoded
from swarm_worker.core.listeners import Listener
from swarm_worker.core.port_history import PLAIN_RUNTIMES, reports_sockets

_IPV4_SYSCTL, _IPV6_SYSCTL = "net.ipv4.ip_nonlocal_bind", "net.ipv6.ip_nonlocal_bind"


class Borrowing(NamedTuple):
    """What arrives for a port at the task's address `own` belongs to a socket that is bound to `borrowed`."""

    protocol: str
    port: int
    own: str
    borrowed: str


def borrowing_sysctls(task: Task) -> dict[str, str]:
    """Return the settings that let a task borrow. A service that names one of them takes care of its addresses."""
    spec = task.spec.container
    is_named = _IPV4_SYSCTL in spec.sysctls or _IPV6_SYSCTL in spec.sysctls
    has_own_network = bool(task.networks) and not task.shares_network_of and spec.runtime in PLAIN_RUNTIMES
    if is_named or not has_own_network or not reports_sockets(task):
        return {}
    if any(joined.ipv6_address for joined in task.networks):
        return {_IPV4_SYSCTL: "1", _IPV6_SYSCTL: "1"}
    return {_IPV4_SYSCTL: "1"}


def addresses_of_names(task: Task, network: NetworkAssignment, members: Members) -> set[str]:
    """Return what the task's service name and aliases can mean in a network, other than the task itself."""
    services = [item.service for item in _of_kind(members, "service/")]
    own = next((service for service in services if service.service_id == task.service_id), None)
    if own is None:
        return set()
    names = {own.name, *own.aliases}
    namesakes = [one for one in services if one.stack == own.stack and not names.isdisjoint([one.name, *one.aliases])]
    round_robin = {service.service_id for service in namesakes if not service.virtual_ip}
    found = {service.virtual_ip for service in namesakes if service.virtual_ip}
    if round_robin:
        endpoints = (item.endpoint for item in _of_kind(members, "endpoint/"))
        found |= {endpoint.address for endpoint in endpoints if endpoint.service_id in round_robin}
    found -= {joined.address for joined in task.networks}
    if network.ipv6_subnet:
        subnets = DualStack(network.subnet, network.ipv6_subnet, network.fixed_ipv6)
        found |= {str(ip_address(subnets.ipv6(address))) for address in found}
    return found


def _of_kind(members: Members, prefix: str) -> Iterable[Assignment]:
    return decoded(encoded for key, encoded in members.items() if key.startswith(prefix))


def sets_own_routes(task: Task) -> bool:
    """Say whether the task may add routing rules. Those of a VPN would land in front of ours, and cut it off."""
    spec = task.spec.container
    added = {name.upper().removeprefix("CAP_") for name in spec.cap_add}
    return spec.privileged or not added.isdisjoint({"NET_ADMIN", "ALL"})


def borrowings(
    task: Task,
    networks: Mapping[str, NetworkAssignment],
    bound: Mapping[str, Collection[Listener]],
    foreign_hosts: Collection[str],
) -> set[Borrowing]:
    """Return what to pass on. `bound` has the sockets by protocol; the task lacks the addresses `foreign_hosts`."""
    return {
        Borrowing(protocol, port, own, host)
        for protocol, listeners in bound.items()
        for host, port in listeners
        if host in foreign_hosts
        for own in _stands_for(host, task, networks)
        if (own, port) not in listeners
    }


def _stands_for(host: str, task: Task, networks: Mapping[str, NetworkAssignment]) -> Iterable[str]:
    """Return the task's addresses in the network of `host` and in the ingress network, which proxies use."""
    inside, ingress = [], []
    for joined in task.networks:
        network = networks.get(joined.network_id)
        own = joined.ipv6_address if ":" in host else joined.address
        if network is None or network.macvlan or not own:
            continue
        if network.ingress:
            ingress.append(own)
        elif host != network.gateway and _is_host_in(host, network.ipv6_subnet if ":" in host else network.subnet):
            inside.append(own)
    return inside + ingress if inside else ()


def _is_host_in(host: str, cidr: str) -> bool:
    if not cidr:
        return False
    address, subnet = ip_address(host), ip_network(cidr)
    return address in subnet and address not in (subnet.network_address, subnet.broadcast_address)

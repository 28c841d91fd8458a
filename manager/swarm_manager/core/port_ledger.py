"""Which ports of the nodes services may not publish, and who has them.

The cluster's own ports, and ssh's, are never free: without them a fault could not be repaired.  Those of other programs
are free to a service that insists on them (`PortConfig.force`): only the workers know of them, and one that lies must
not keep a port from everyone.
"""

from collections.abc import Mapping
from ipaddress import IPv4Network, IPv6Address, ip_address

from swarm_api.addresses import AddressError, is_ip, split_address
from swarm_api.defaults import API_PORT, RAFT_PORT_OFFSET, TRANSFER_PORT, VXLAN_PORT, WIREGUARD_PORT
from swarm_api.objects_pb2 import Node, Service
from swarm_api.spec.web import web_port
from swarm_api.types_pb2 import PortConfig

from swarm_manager.core.state.objects import port_key
from swarm_manager.core.state.snapshot import View

FOR_WEB_PAGE = "for the managers' web page"
FOR_DOCKER_API = "for Docker's API on the managers"
_SSH_PORT, _DNS_PORT = 22, 53


def vxlan_port(view: View) -> int:
    """The UDP port of the overlay networks."""
    return (view.cluster.spec.vxlan_port if view.cluster is not None else 0) or VXLAN_PORT


def cluster_ports(view: View) -> dict[str, str]:
    """The ports that no service may publish, by `port_key`, and what each is for."""
    found = {f"tcp/{_SSH_PORT}": "for ssh"}
    found |= {f"{protocol}/{_DNS_PORT}": "for the DNS queries of containers" for protocol in ("tcp", "udp")}
    managers = (node for node in view.nodes.values() if node.manager_address)
    for port in {API_PORT, *map(_api_port, managers)}:
        found[f"tcp/{port}"] = "for the managers' API"
        found[f"tcp/{port + RAFT_PORT_OFFSET}"] = "for Raft between the managers"
    found[f"tcp/{TRANSFER_PORT}"] = "for images and volumes between the nodes"
    found[f"udp/{vxlan_port(view)}"] = found[f"udp/{WIREGUARD_PORT}"] = "for the overlay networks"
    if view.cluster is not None and (port := web_port(view.cluster.spec.web)):
        found.setdefault(f"tcp/{port}", FOR_WEB_PAGE)
    if view.cluster is not None and (port := view.cluster.spec.docker_port):
        found.setdefault(f"tcp/{port}", FOR_DOCKER_API)
    return found


def _api_port(node: Node) -> int:
    try:
        return split_address(node.manager_address)[1]
    except AddressError:
        return API_PORT


def purpose(view: View, port: PortConfig, of_cluster: Mapping[str, str]) -> str:
    """What the cluster needs the port for, of `cluster_ports`; empty if a service may publish it.

    The resolvers listen on the gateways of the overlay networks only, and nodes publish port 53 next to them.
    """
    if port.published_port == _DNS_PORT and not _is_in_overlay(view, port.host_ip):
        return ""
    return of_cluster.get(port_key(port), "")


def _is_in_overlay(view: View, host_ip: str) -> bool:
    """Return whether this address may be a gateway, to which containers send their queries."""
    if not is_ip(host_ip):
        return False
    address = ip_address(host_ip)
    if isinstance(address, IPv6Address) and address.ipv4_mapped:
        address = address.ipv4_mapped
    subnets = (IPv4Network(network.subnet) for network in view.networks.values() if network.subnet)
    return any(address in subnet for subnet in subnets)


def listening_node(view: View, port: PortConfig) -> Node | None:
    """A node with a program that would lose this port, which a service publishes on every node."""
    key = port_key(port)
    return next((facts.node for facts in view.facts.values() if key in facts.listening), None)


def ports_in_use(view: View) -> frozenset[str]:
    """The ports that programs on any node listen on, by `port_key`."""
    return frozenset().union(*(facts.listening for facts in view.facts.values()))


def host_port_owners(view: View, except_id: str) -> dict[str, Service]:
    """By `port_key`, another service that publishes the port on the nodes of its tasks: the first by name."""
    owners: dict[str, Service] = {}
    for service in (view.services[key] for key in frozenset().union(*view.services_by_port.values())):
        if service.id == except_id:
            continue
        for port in service.spec.endpoint.ports:
            if port.publish_mode == PortConfig.PUBLISH_MODE_HOST and port.published_port:
                key = port_key(port)
                owners[key] = min(owners.get(key, service), service, key=lambda one: one.spec.annotations.name)
    return owners

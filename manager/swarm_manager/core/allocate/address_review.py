"""What a change of services means for the addresses of their networks."""

from collections.abc import Iterator
from ipaddress import ip_address, ip_network

from swarm_api.addresses import is_ip
from swarm_api.dual_stack import DualStack
from swarm_api.kinds import NETWORK, name_of
from swarm_api.objects_pb2 import Network, Service
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.networks import ipv4_config, ipv6_config, is_macvlan
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import is_at_rest, is_standalone
from swarm_api.types_pb2 import EndpointSpec

from swarm_manager.core.allocate.addresses import usable_range
from swarm_manager.core.allocate.fixed_addresses import (
    chosen_addresses,
    given_away,
    needs_its_addresses,
    services_with_addresses,
)
from swarm_manager.core.allocate.subnets import free_subnet
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def address_refusals(view: View, network: Network, services: list[Service]) -> Iterator[str]:
    """Say why these services cannot have the addresses that they name in the network."""
    choosing = [service for service in services if any(chosen_addresses(service.spec.task, network.id))]
    if not choosing:
        return
    subnets = _subnets(network)
    for service in choosing:
        for address, subnet in zip(chosen_addresses(service.spec.task, network.id), subnets, strict=True):
            if address and (reason := _why_unusable(network, address, subnet)):
                yield f"Service {name_of(service)} cannot have the address {address} in {name_of(network)}: {reason}."
                return
    naming: dict[str, list[Service]] = {}
    for service in services_with_addresses(view, network.id):
        ipv4, ipv6 = chosen_addresses(service.spec.task, network.id)
        for address in filter(None, (ipv4, ipv6 or (DualStack(*subnets).ipv6(ipv4) if all(subnets) else ""))):
            naming.setdefault(address, []).append(service)
    started = {service.id for service in choosing if not is_at_rest(service)}
    for address, rivals in naming.items():
        if len(rivals) == 1:
            continue
        running = {rival.id for rival in rivals if needs_its_addresses(view, rival)}
        if not _can_take_turns(network, rivals):
            yield f"Two services would have the address {address} in {name_of(network)}; choose another for one."
        elif len(running) > 1 and running & started:
            yield (
                f"Address already in use: a running container has {address} in {name_of(network)}; stop that one, or "
                "choose another address."
            )


def _can_take_turns(network: Network, rivals: list[Service]) -> bool:
    """Say whether all are containers with the same addresses: nodes know one IPv6 address for each IPv4 address."""
    choices = {chosen_addresses(rival.spec.task, network.id) for rival in rivals}
    return len(choices) == 1 and all(map(is_standalone, rivals))


def without_unusable_addresses(view: View, spec: ServiceSpec) -> tuple[ServiceSpec, list[str]]:
    """Return a copy of the spec without the addresses that its networks cannot give, and a warning for each."""
    usable, warnings = copy_of(spec), []
    for attachment in usable.task.networks:
        if (network := view.named(NETWORK, attachment.target)) is None:
            continue
        ipv4_subnet, ipv6_subnet = _subnets(network)
        for address in list(attachment.addresses):
            subnet = ipv6_subnet if ":" in address else ipv4_subnet
            if is_ip(address) and (reason := _why_unusable(network, address, subnet)):
                attachment.addresses.remove(address)
                warnings.append(
                    f"Service {spec.annotations.name} gets another address than {address} in {name_of(network)}: "
                    f"{reason}."
                )
    return usable, warnings


def _subnets(network: Network) -> tuple[str, str]:
    return (
        network.subnet or ipv4_config(network.spec).subnet,
        network.ipv6_subnet or ipv6_config(network.spec).subnet,
    )


def _why_unusable(network: Network, text: str, subnet: str) -> str | None:
    if not subnet:
        return "the network names no subnet for it; add one to its 'ipam'"
    address, whole = ip_address(text), ip_network(subnet, strict=False)
    if address not in whole or address in (whole[0], whole[-1]):
        return f"it is not a host's address of {subnet}; choose one that is"
    is_reserved = any(text in (ipam.gateway, *ipam.reserved.values()) for ipam in network.spec.ipam)
    if is_reserved and not _is_unused_gateway(network, text):
        return "the network reserves it; choose another"
    if any(address in ip_network(part) for part in network.attachable_ranges.values()):
        return "a node keeps it for plain containers; choose one in the lower half of the subnet"
    return None


def _is_unused_gateway(network: Network, address: str) -> bool:
    """Say whether a client of Docker's API named this gateway for an overlay, where each node has its own."""
    return not is_macvlan(network.spec) and any(pool.gateway == address for pool in network.spec.written.pools)


def address_warnings(view: View, network: Network, services: list[Service]) -> Iterator[str]:
    """Say which named addresses are in use, and whether the network will be full."""
    for service in services:
        ipv4, _ = chosen_addresses(service.spec.task, network.id)
        if ipv4 and _is_unused_gateway(network, ipv4):
            yield (
                f"The address {ipv4} of {name_of(service)} is also named as the gateway of {name_of(network)}, but "
                "nothing is routed through it: each node has its own gateway."
            )
        if network.subnet and given_away(view, network, service):
            yield (
                f"The address that {name_of(service)} names in {name_of(network)} is in use, so its task gets another; "
                "choose a free one, or remove the network and deploy again."
            )
    if subnet := network.subnet or free_subnet(view, network):
        available, needed = len(usable_range(Network(spec=network.spec, subnet=subnet))), _needed(view, network)
        if needed > available:
            yield (
                f"The network {name_of(network)} will be full: its tasks, services and nodes need up to {needed} "
                f"addresses, and {subnet} has {available}, so tasks will wait; use a new network with a larger subnet."
            )


def _needed(view: View, network: Network) -> int:
    tasks = virtual_ips = 0
    for service_id in view.services_in_network(network.id):
        service = view.services[service_id]
        if service.pending_delete:
            continue
        spec = service.spec
        virtual_ips += spec.endpoint.mode != EndpointSpec.RESOLUTION_MODE_DNSRR
        replicas = spec.replicated.replicas or spec.replicated_job.max_concurrent
        tasks += len(view.nodes) if is_on_every_node(spec) else replicas
    return tasks if is_macvlan(network.spec) else tasks + virtual_ips + min(tasks, len(view.nodes))

"""Short ways to write a node's assignments."""

from __future__ import annotations

from collections.abc import Sequence

from swarm_api.dispatcher_pb2 import (
    Assignment,
    EndpointAssignment,
    GatewayAssignment,
    NetworkAssignment,
    PortAssignment,
    ServiceAssignment,
)
from swarm_api.objects_pb2 import NetworkAttachment, Task
from swarm_api.text.enums import from_label
from swarm_api.types_pb2 import PortConfig
from swarm_worker.net.plan import NetworkPlan, make_plan

ME, OTHER = "node1", "node2"
NODE_ADDRESS = {ME: "192.0.2.1", OTHER: "192.0.2.2", "node3": "192.0.2.3"}


def network(key: str, subnet: int, *, ingress: bool = False, **fields: object) -> Assignment:
    """Network `key` with the subnet 10.128.<subnet>.0/24, gateway .1."""
    item = NetworkAssignment(
        network_id=key,
        name=key,
        vni=4096 + subnet,
        subnet=f"10.128.{subnet}.0/24",
        gateway=f"10.128.{subnet}.1",
        ingress=ingress,
        vxlan_port=4790,
        **fields,  # type: ignore[arg-type]
    )
    return Assignment(key=f"network/{key}", network=item)


def gateway(key: str, address: str, node: str = OTHER, **fields: object) -> Assignment:
    item = GatewayAssignment(
        network_id=key,
        node_id=node,
        address=address,
        node_address=NODE_ADDRESS[node],
        **fields,  # type: ignore[arg-type]
    )
    return Assignment(key=f"gateway/{key}/{node}", gateway=item)


def endpoint(
    key: str,
    service: str,
    slot: int,
    address: str,
    node: str = ME,
    *,
    serving: bool = True,
    task: str = "",
    hostname: str = "",
) -> Assignment:
    item = EndpointAssignment(
        task_id=task or f"{service}{slot}",
        network_id=key,
        address=address,
        node_id=node,
        node_address=NODE_ADDRESS[node],
        service_id=service,
        serving=serving,
        slot=slot,
        hostname=hostname,
    )
    return Assignment(key=f"endpoint/{key}/{item.task_id}", endpoint=item)


def service(key: str, name: str, virtual_ip: str = "", *aliases: str, stack: str = "") -> Assignment:
    item = ServiceAssignment(
        service_id=name, network_id=key, name=name, aliases=aliases, virtual_ip=virtual_ip, stack=stack
    )
    return Assignment(key=f"service/{key}/{name}", service=item)


def task(key: str, *addresses: tuple[str, str], dns: Sequence[str] = ()) -> Assignment:
    """A task of this node, with its (network, address) pairs."""
    item = Task(id=key, networks=[NetworkAttachment(network_id=net, address=address) for net, address in addresses])
    item.spec.container.dns_config.nameservers.extend(dns)
    return Assignment(key=f"task/{key}", task=item)


def port(
    key: str,
    service: str,
    published: int,
    target: int,
    protocol: str = "TCP",
    mode: str = "INGRESS",
    *,
    local: str = "off",
) -> Assignment:
    config = PortConfig(
        protocol=from_label(PortConfig.Protocol, protocol),
        published_port=published,
        target_port=target,
        publish_mode=from_label(PortConfig.PublishMode, mode),
        local=from_label(PortConfig.Local, local),
    )
    item = PortAssignment(service_id=service, network_id=key, port=config)
    return Assignment(key=f"port/{protocol.lower()}/{published}", port=item)


def plan(*assignments: Assignment) -> NetworkPlan:
    return make_plan(assignments, ME)

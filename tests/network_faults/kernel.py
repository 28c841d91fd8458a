"""Whether a node's devices, addresses, routes, FDB, neighbours and nftables are exactly what the managers' state says.

Both sides become sets of facts.  The worker's code has no part in either.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network

from swarm_api import naming
from swarm_api.client.client import Client
from swarm_api.objects_pb2 import Cluster, Network, Node, Service, Task
from swarm_api.spec.validation_network import is_encrypted
from swarm_api.types_pb2 import NODE_STATE_READY, TASK_STATE_RUNNING

from testbed.host import Host

_LISTINGS = "ip -j addr && ip -j -4 route && ip -j -4 neigh && bridge -j fdb && nft list ruleset"
_TABLES = ("sw_guard", "sw_ports", "sw_forward", "sw_vip", "sw_ing", "sw_return")
_ADDRESS = r"\d+\.\d+\.\d+\.\d+"
_OURS = (naming.BRIDGE_PREFIX, naming.VXLAN_PREFIX)


@dataclass(frozen=True)
class State:
    cluster: Cluster
    nodes: dict[str, Node]  # that are ready, by id
    networks: Sequence[Network]
    services: Sequence[Service]
    tasks: Sequence[Task]  # on these nodes, that have not ended

    @staticmethod
    def read(client: Client) -> State:
        nodes = {node.id: node for node in client.nodes.list() if node.status.state == NODE_STATE_READY}
        tasks = [t for t in client.tasks.list() if t.node_id in nodes and t.status.state <= TASK_STATE_RUNNING]
        return State(client.cluster(), nodes, client.networks.list(), client.services.list(), tasks)


def differences(state: State, host: Host) -> list[str]:
    """What the host has too much and too little; nothing, once the cluster is at rest."""
    node = next((node for node in state.nodes.values() if node.description.hostname == host.name), None)
    if node is None:
        return [f"{host.name} is not ready"]
    wanted = {f"table {name}" for name in _TABLES}
    wanted.update(fact for network in state.networks for fact in _wanted(state, network, node.id))
    found = set(_found(host))
    return [
        *(f"{host.name} lacks: {fact}" for fact in sorted(wanted - found)),
        *(f"{host.name} should not have: {fact}" for fact in sorted(found - wanted)),
    ]


def _wanted(state: State, network: Network, node_id: str) -> Iterator[str]:
    tasks = {a.address: task for task in state.tasks for a in task.networks if a.network_id == network.id}
    own = {address: task for address, task in tasks.items() if task.node_id == node_id}
    if node_id not in network.gateways or not (own or network.spec.ingress):
        return
    bridge, device = naming.bridge_name(network.id), naming.vxlan_name(network.id)
    yield from (f"device {bridge}", f"device {device}", f"{device} is a port of {bridge}")
    yield from (f"route {network.subnet} by {bridge}", f"address {network.gateways[node_id]} on {bridge}")
    yield from (f"sender {_mac(address)}" for address, task in own.items() if _runs(task))
    if network.spec.ingress:
        hop = str(IPv4Network(network.subnet)[3])
        yield from (f"neighbour {hop} is {_mac(hop)} on {device}", f"FDB {_mac(hop)} on {device} to {bridge}")
    encrypted = is_encrypted(state.cluster, network)
    if encrypted:
        yield from (f"device {naming.WIREGUARD_DEVICE}", f"route 240.0.0.0/4 by {naming.WIREGUARD_DEVICE}")
        yield f"address {_tunnel(network.gateways[node_id])} on {naming.WIREGUARD_DEVICE}"
    places = {address: node for node, address in network.gateways.items() if node in state.nodes}
    places |= {address: task.node_id for address, task in tasks.items()}
    for address, other in places.items():
        if other != node_id and other in network.gateways:
            carrier = _tunnel(network.gateways[other]) if encrypted else state.nodes[other].status.address
            yield f"neighbour {address} is {_mac(address)} on {device}"
            yield from (f"FDB {_mac(address)} on {device} to {target}" for target in (carrier, bridge))
    for service in state.services:
        serving = [address for address, task in tasks.items() if task.service_id == service.id and _runs(task)]
        chains = [f"port_tcp_{port.published_port}" for port in service.endpoint.ports if network.spec.ingress]
        for virtual_ip in service.endpoint.virtual_ips:
            if virtual_ip.network_id == network.id:
                yield f"address {virtual_ip.address} on {bridge}"
                chains.append(f"vip_{virtual_ip.address.replace('.', '_')}")
        yield from (f"chain {chain} leads to {sorted(serving)}" for chain in chains if serving)


def _found(host: Host) -> Iterator[str]:
    *listings, rules = host.run(["sh", "-c", _LISTINGS]).stdout.split("\n", 4)
    links, routes, neighbours, fdb = map(json.loads, listings)
    for link in links:
        if (name := link["ifname"]).startswith(_OURS):
            yield f"device {name}" if "UP" in link["flags"] else f"device {name}, down"
            yield from (f"address {a['local']} on {name}" for a in link["addr_info"] if a["family"] == "inet")
            if "master" in link:
                yield f"{name} is a port of {link['master']}"
    yield from (f"route {r['dst']} by {r['dev']}" for r in routes if r.get("dev", "").startswith(_OURS))
    for entry in neighbours:
        if entry["dev"].startswith(naming.VXLAN_PREFIX):
            yield f"neighbour {entry['dst']} is {entry.get('lladdr')} on {entry['dev']}"
    for entry in fdb:  # but for the device's own address
        if entry["ifname"].startswith(naming.VXLAN_PREFIX) and ("dst" in entry or entry["state"] != "permanent"):
            yield f"FDB {entry['mac']} on {entry['ifname']} to {entry.get('dst') or entry['master']}"
    yield from (f"table {name}" for name in re.findall(r"^table \w+ (\w+)", rules, re.MULTILINE) if name in _TABLES)
    yield from (f"sender {mac}" for mac in re.findall(r'"veth\w+" \. (02:42:[0-9a-f:]+)', rules))
    for chain, body in re.findall(r"\tchain ((?:vip|port_tcp)_[\d_]+) \{(.*?)\n\t\}", rules, re.DOTALL):
        yield f"chain {chain} leads to {sorted(set(re.findall(_ADDRESS, body)))}"


def _runs(task: Task) -> bool:
    return task.status.state == TASK_STATE_RUNNING


def _mac(address: str) -> str:
    return f"02:42:{IPv4Address(address).packed.hex(':')}"


def _tunnel(gateway: str) -> str:
    return str(IPv4Address(int(IPv4Address(gateway)) | 0xF0000000))

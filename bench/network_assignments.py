"""The assignments of a node in a cluster of any size, all of whose tasks run on other nodes."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address

from swarm_api.dispatcher_pb2 import Assignment

OWN_ADDRESS, OWN_PREFIX_LENGTH = "198.18.0.1", 22
_INGRESS = 0
_OWN_GATEWAY, _FIRST_GATEWAY, _FIRST_VIRTUAL_IP, _FIRST_TASK = 4, 5, 1_000, 3_000  # in each subnet


@dataclass(frozen=True)
class Cluster:
    """How many of each there are. The first services have the ports and the routes."""

    nodes: int
    networks: int  # besides the ingress network
    services: int
    tasks: int
    ports: int
    routes: int

    def assignments(self) -> Iterator[Assignment]:
        """Yield the complete set."""
        for network in range(self.networks + 1):
            yield _network(network)
        members = {(self._network_of(task % self.services), self._node_of(task)) for task in range(self.tasks)}
        members |= {(_INGRESS, node) for node in range(self.nodes)}
        for network, node in sorted(members):
            yield _gateway(network, node)
        for service in range(self.services):
            yield _service(self._network_of(service), service)
        yield from map(_port, range(self.ports))
        yield from map(_route, range(self.routes))
        if self.routes:
            yield _proxy()
        for task in range(self.tasks):
            yield from self.endpoints(task, serving=True)

    def endpoints(self, task: int, *, serving: bool = False, unready: bool = False) -> list[Assignment]:
        """Return a task's endpoints. The task with the number `tasks + n` takes the slot of the task `n`."""
        service, node = task % self.services, self._node_of(task % self.tasks)
        networks = [self._network_of(service)]
        if service < max(self.ports, self.routes):
            networks.append(_INGRESS)
        found = []
        for network in networks:
            item = Assignment(key=f"endpoint/{_id('network', network)}/{_id('task', task)}")
            endpoint = item.endpoint
            endpoint.network_id, endpoint.address = _id("network", network), _address(network, _FIRST_TASK + task)
            endpoint.task_id, endpoint.hostname = _id("task", task), _id("host", task)[:12]
            endpoint.node_id, endpoint.node_address = _id("node", node), _node_address(node)
            endpoint.service_id, endpoint.slot = _id("service", service), 1 + task % self.tasks // self.services
            endpoint.serving, endpoint.unready = serving, unready
            found.append(item)
        return found

    def _network_of(self, service: int) -> int:
        return 1 + service % self.networks

    def _node_of(self, task: int) -> int:
        return int(_id("task", task), 16) % self.nodes


def _network(network: int) -> Assignment:
    item = Assignment(key=f"network/{_id('network', network)}")
    item.network.network_id, item.network.name = _id("network", network), f"net{network}"
    item.network.subnet, item.network.gateway = f"{_address(network, 0)}/18", _address(network, _OWN_GATEWAY)
    item.network.vni, item.network.vxlan_port, item.network.ingress = 5000 + network, 4790, network == _INGRESS
    return item


def _gateway(network: int, node: int) -> Assignment:
    item = Assignment(key=f"gateway/{_id('network', network)}/{_id('node', node)}")
    item.gateway.network_id, item.gateway.address = _id("network", network), _address(network, _FIRST_GATEWAY + node)
    item.gateway.node_id, item.gateway.node_address = _id("node", node), _node_address(node)
    return item


def _service(network: int, service: int) -> Assignment:
    item = Assignment(key=f"service/{_id('network', network)}/{_id('service', service)}")
    item.service.network_id, item.service.service_id = _id("network", network), _id("service", service)
    item.service.stack, item.service.name = f"stack{network}", f"stack{network}_s{service}"
    item.service.virtual_ip = _address(network, _FIRST_VIRTUAL_IP + service)
    return item


def _port(service: int) -> Assignment:
    item = Assignment(key=f"port/{service}")
    item.port.network_id, item.port.service_id = _id("network", _INGRESS), _id("service", service)
    item.port.port.published_port, item.port.port.target_port = 20_000 + service, 80
    return item


def _route(service: int) -> Assignment:
    item = Assignment(key=f"route/r{service}")
    item.route.id, item.route.service_id, item.route.service = f"r{service}", _id("service", service), f"s{service}"
    item.route.route.hosts.append(f"s{service}.test")
    item.route.route.port = 80
    return item


def _proxy() -> Assignment:
    item = Assignment(key="proxy")
    item.proxy.config.http_port, item.proxy.config.https_port = 80, 443
    item.proxy.cluster_id, item.proxy.cookie_key = "bench", "ab" * 32
    return item


def _id(kind: str, number: int) -> str:
    return hashlib.sha256(f"{kind} {number}".encode()).hexdigest()[:25]


def _address(network: int, number: int) -> str:
    return str(IPv4Address("10.128.0.0") + network * 2**14 + number)


def _node_address(node: int) -> str:
    return str(IPv4Address(OWN_ADDRESS) + 1 + node)

"""The cluster's state as a trace may use it.

Only this module reads the state, and it leaves out what the caller may not see.  The address of such an object is like
any address outside of the cluster: the trace says how it answers, which the container can find out by itself.
"""

from dataclasses import dataclass
from ipaddress import IPv6Address, ip_address, ip_network

from swarm_api.addresses import is_ipv6
from swarm_api.defaults import WIREGUARD_PORT
from swarm_api.kinds import SERVICE
from swarm_api.naming import task_name
from swarm_api.objects_pb2 import Network, NetworkAttachment, Service, Task
from swarm_api.spec.networks import is_macvlan
from swarm_api.spec.validation_network import is_encrypted
from swarm_api.trace_pb2 import PathEnd

from swarm_manager.control.permitted import described, may_change, sees, visible
from swarm_manager.core.allocate.fixed_addresses import dual_stack
from swarm_manager.core.dispatch.network_part import aliases_of
from swarm_manager.core.port_ledger import vxlan_port
from swarm_manager.core.state.objects import is_serving, stack_of
from swarm_manager.core.state.snapshot import View


@dataclass(frozen=True)
class Owner:
    """What has an address in an overlay network: a service, whose virtual IP it is, or a task."""

    network: Network
    holder: Service | Task


class Scope:
    """What the caller of the current RPC may know around the task `source`, in one IP version."""

    def __init__(self, view: View, source: Task, *, ipv6: bool) -> None:
        self.source = source
        self.ipv6 = ipv6
        self._view = view
        self._sees = sees(view)

    # -- services and tasks

    def service_names(self) -> list[str]:
        """The full names of all services."""
        return [service.spec.annotations.name for service in visible(self._view, SERVICE)]

    def services_meant(self, name: str) -> list[Service]:
        """The services that someone may mean by a name without an answer; those of the source's stack if it has any."""
        labels = name.lower().rstrip(".").split(".")
        meant = {".".join(labels), ".".join(label for label in labels if label != "tasks" and not label.isdecimal())}
        found = [service for service in self._view.services.values() if meant & _names(service) and self._open(service)]
        own = self._view.services.get(self.source.service_id)
        return [service for service in found if own and stack_of(service) == stack_of(own)] or found

    def tasks(self, service: Service) -> list[Task]:
        """The tasks of a service that this scope has named, ended ones too, by slot."""
        return sorted(self._view.tasks_of_service(service.id).values(), key=lambda task: (task.slot, task.node_id))

    def serves(self, task: Task) -> bool:
        """Whether the task should receive traffic."""
        return is_serving(task) and not self.is_down(task)

    def task(self, task: Task) -> str:
        """A task for people: `web.2 on n4`."""
        name = task_name(task, self.node(task)) if task.slot else task.service_annotations.name
        return f"{name} on {self.node(task)}" if task.node_id else name

    def _open(self, service: Service) -> bool:
        return self._sees(service) and all(map(self._sees, self._view.tasks_of_service(service.id).values()))

    # -- nodes

    def node(self, task: Task) -> str:
        """The name of a task's node, or its id."""
        node = self._view.nodes.get(task.node_id)
        return self._view.name_of_node(node.id) if node and self._sees(node) else task.node_id

    def is_down(self, task: Task) -> bool:
        """Whether the task has a node that is down."""
        return bool(task.node_id) and self._view.node_is_gone(task.node_id)

    def operates_node(self, task: Task) -> bool:
        """Whether the caller may learn how the machine of this task is set up."""
        return may_change(self._view)(self._view.nodes[task.node_id])

    # -- networks

    def network(self, network: Network) -> str:
        """A network for people: `network front`."""
        return described(self._view, network)

    def networks(self, service: Service) -> list[Network]:
        """The networks in which a service has its name."""
        return [self._view.networks[a.target] for a in service.spec.task.networks if a.target in self._view.networks]

    def nameable(self, networks: list[Network]) -> list[str]:
        """The names of those networks that the caller may see."""
        return [network.spec.annotations.name for network in networks if self._sees(network)]

    def is_joined(self, network: Network) -> bool:
        """Whether the source is in this network."""
        return bool(self._attachment(self.source, network).address)

    def is_own_node_by_macvlan(self, address: str) -> bool:
        """Whether this is the address of the source's node, in a macvlan network of the source."""
        node = self._view.nodes.get(self.source.node_id)
        if node is None or not self._sees(node) or node.status.address != address:
            return False
        joined = (one for one in self._view.networks.values() if is_macvlan(one.spec) and self.is_joined(one))
        return any(ip_address(address) in ip_network(network.subnet) for network in joined)

    def is_encrypted(self, network: Network) -> bool:
        """Whether the network's tunnels run in WireGuard."""
        return is_encrypted(self._view.cluster, network)

    def tunnel_port(self, network: Network) -> int:
        """The UDP port that carries the network between nodes."""
        if self.is_encrypted(network):
            return WIREGUARD_PORT
        return vxlan_port(self._view)

    def owner(self, address: str) -> Owner | None:
        """What has this address in an overlay network other than ingress."""
        for network in self._view.networks.values():
            if is_macvlan(network.spec) or network.spec.ingress:
                continue
            allocated = address
            if is_ipv6(address) and network.ipv6_subnet:
                allocated = dual_stack(network).ipv4(IPv6Address(address))
            holder_id = self._view.used_addresses(network.id).get(allocated, "").partition("/")[2]
            if (task := self._view.tasks.get(holder_id)) and self._sees(task):
                return Owner(network, task)
            if (service := self._view.services.get(holder_id)) and self._open(service):
                return Owner(network, service)
        return None

    def address(self, task: Task, network: Network) -> str:
        """A task's address in a network; empty if it has none."""
        attachment = self._attachment(task, network)
        return attachment.ipv6_address if self.ipv6 else attachment.address

    def end(self, task: Task, network: Network) -> PathEnd:
        """A task with a node, as an end of a path."""
        return PathEnd(
            task_id=task.id,
            address=self.address(task, network),
            ipv4_address=self._attachment(task, network).address,
            gateway=network.gateways.get(task.node_id, ""),
            node_address=self._view.nodes[task.node_id].status.address,
        )

    def _attachment(self, task: Task, network: Network) -> NetworkAttachment:
        attachments = self._view.tasks.get(task.shares_network_of, task).networks
        return next((a for a in attachments if a.network_id == network.id), NetworkAttachment())


def _names(service: Service) -> set[str]:
    name, stack = service.spec.annotations.name, stack_of(service)
    aliases = {alias for attachment in service.spec.task.networks for alias in aliases_of(service, attachment.target)}
    return {one.lower() for one in (name, *aliases, *(f"{alias}.{stack}" for alias in aliases))}

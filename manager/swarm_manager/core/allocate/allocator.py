"""Allocates what networks, services and tasks need before they can be used.

Level-triggered: each function adds what is missing and keeps what exists. What is not available now is allocated by a
later plan, after something was freed; a task that waits for it says so in its status.
"""

from collections.abc import Iterable, Iterator

from swarm_api.defaults import PUBLISHED_PORTS
from swarm_api.naming import INGRESS_NETWORK
from swarm_api.objects_pb2 import (
    OBJECT_KIND_NETWORK,
    OBJECT_KIND_SERVICE,
    OBJECT_KIND_TASK,
    Endpoint,
    Network,
    NetworkAttachment,
    Service,
    Task,
    TaskStatus,
    VirtualIp,
)
from swarm_api.spec.networks import OVERLAY, is_macvlan
from swarm_api.spec.port_reach import ports_to_publish
from swarm_api.states import is_at_rest, is_standalone
from swarm_api.types_pb2 import TASK_STATE_PENDING, TASK_STATE_RUNNING, EndpointSpec, PortConfig

from swarm_manager.core.allocate.addresses import free_address, free_count, pool_of
from swarm_manager.core.allocate.fixed_addresses import (
    dual_stack,
    fixed_address_of,
    reserve_fixed_addresses,
    take_over,
)
from swarm_manager.core.allocate.gateways import kept_for_gateways, release_idle_gateways
from swarm_manager.core.allocate.subnets import free_subnet, free_vni, ipv6_subnet_for
from swarm_manager.core.port_ledger import cluster_ports, host_port_owners, ports_in_use
from swarm_manager.core.routes.declared import is_routed, may_borrow_hosts
from swarm_manager.core.state.objects import copy_of, networks_of_service, port_key
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.transaction import ADDRESS_REST_NS

#: A virtual IP leaves room for one task and the gateway of its node: DNS answers for a service without one, too.
_KEPT_FOR_TASKS = 2
#: Smaller ones that workers report are not believed.
_MIN_PATH_MTU = 1200

# Networks


def allocate_network(txn: PlanningTransaction, network: Network) -> Network:
    """The network with its subnets and a VXLAN id, if they are available."""
    if (network.subnet and network.vni) or network.pending_delete:
        return network
    new = copy_of(network)
    new.subnet = network.subnet or free_subnet(txn, network) or ""
    if new.subnet and not network.subnet:
        new.ipv6_subnet = ipv6_subnet_for(network)
        new.path_mtu = _path_mtu(txn)
    if not is_macvlan(network.spec):
        new.vni = network.vni or free_vni(txn) or 0
    if new != network:
        txn.put(OBJECT_KIND_NETWORK, new)
    return new


def _path_mtu(view: View) -> int:
    """The largest packet between any two nodes; 0 if none has said. Engines cannot change a network's MTU later."""
    reported = (node.description.path_mtu for node in view.nodes.values() if not view.node_is_gone(node.id))
    return min((max(mtu, _MIN_PATH_MTU) for mtu in reported if mtu), default=0)


# Services


def allocate_fixed_addresses(txn: PlanningTransaction, service_ids: Iterable[str]) -> None:
    """Reserve the addresses that these services name, and release those given up. Call it before other allocations."""
    concerned = set()
    for service in filter(None, map(txn.services.get, service_ids)):
        for attachment in service.spec.task.networks:
            network = txn.networks.get(attachment.target)
            if network is not None and (attachment.addresses or network.fixed_addresses):
                concerned.add(network.id)
    for network_id in sorted(concerned):
        reserve_fixed_addresses(txn, allocate_network(txn, txn.networks[network_id]))


def allocate_service(txn: PlanningTransaction, service: Service) -> Service:
    """The service with its published ports and virtual IPs. Allocates its networks first."""
    if joins_ingress(txn, service):
        _ensure_ingress_network(txn)
    for attachment in service.spec.task.networks:
        if (network := txn.networks.get(attachment.target)) is not None:
            allocate_network(txn, network)
    endpoint = Endpoint(spec=service.spec.endpoint if service.spec.HasField("endpoint") else None)
    endpoint.ports.extend(allocated_ports(txn, service))
    endpoint.virtual_ips.extend(_virtual_ips(txn, service))
    if endpoint == service.endpoint:
        return service
    new = copy_of(service)
    new.endpoint.CopyFrom(endpoint)
    txn.put(OBJECT_KIND_SERVICE, new)
    return new


def has_ingress_ports(service: Service) -> bool:
    """Whether the service publishes a port on every node."""
    ports = ports_to_publish(service.spec.endpoint)
    return any(port.publish_mode == PortConfig.PUBLISH_MODE_INGRESS for port in ports)


def joins_ingress(view: View, service: Service) -> bool:
    """Return whether the service's tasks are in the ingress network, for published ports or for routes."""
    return has_ingress_ports(service) or is_routed(view, service) or may_borrow_hosts(view, service)


def new_ingress_network(network_id: str, *, ipv6: bool = False) -> Network:
    """The ingress network, before a subnet is allocated to it."""
    network = Network(id=network_id)
    network.spec.annotations.name = INGRESS_NETWORK
    network.spec.driver = OVERLAY
    network.spec.ingress = True
    network.spec.ipv6 = ipv6
    return network


def _ensure_ingress_network(txn: PlanningTransaction) -> None:
    network = txn.ingress_network()
    if network is None:
        network = new_ingress_network(next(txn.fresh_ids))
        network.meta.created_at.CopyFrom(txn.now)
        txn.put(OBJECT_KIND_NETWORK, network)
    allocate_network(txn, network)


def allocated_ports(view: View, service: Service) -> list[PortConfig]:
    """The service's ports with a published port each; earlier choices are kept.

    A port that programs on nodes listen on is chosen only when no other is left: workers alone report this.

    Ports are left out if none is free. For host-mode ports without a number the engine chooses one.

    A standalone container has its ports only while it is started, and not those that it shares (shared_ports.py).
    """
    if is_at_rest(service):
        return []
    if service.retiring.pruned:
        return list(service.endpoint.ports)
    taken = {port_key(port) for port in service.spec.endpoint.ports}
    allocated = []
    for port in ports_to_publish(service.spec.endpoint):
        is_on_host = port.publish_mode == PortConfig.PUBLISH_MODE_HOST
        if is_standalone(service) and not is_on_host and view.published.get(port_key(port), service.id) != service.id:
            continue
        if port.published_port or is_on_host:
            allocated.append(port)
            continue
        for candidate in _port_candidates(view, service, port):
            key = port_key(candidate)
            if key not in taken and view.published.get(key, service.id) == service.id:
                taken.add(key)
                allocated.append(candidate)
                break
    return allocated


def _port_candidates(view: View, service: Service, port: PortConfig) -> Iterator[PortConfig]:
    def candidate(number: int) -> PortConfig:
        new = copy_of(port)
        new.published_port = number
        return new

    for earlier in service.endpoint.ports:
        if (earlier.target_port, earlier.protocol) == (port.target_port, port.protocol) and earlier.published_port:
            yield candidate(earlier.published_port)
    reserved, in_use = {*cluster_ports(view), *host_port_owners(view, service.id)}, ports_in_use(view)
    for is_last_resort in (False, True):
        for new in map(candidate, range(PUBLISHED_PORTS[0], PUBLISHED_PORTS[1] + 1)):
            key = port_key(new)
            if key not in reserved and (key in in_use) == is_last_resort:
                yield new


def _virtual_ips(txn: PlanningTransaction, service: Service) -> list[VirtualIp]:
    if service.spec.endpoint.mode == EndpointSpec.RESOLUTION_MODE_DNSRR:
        return []
    existing = {vip.network_id: vip.address for vip in service.endpoint.virtual_ips}
    virtual_ips = []
    for network_id in sorted(networks_of_service(service)):
        network = txn.networks.get(network_id)
        if network is None or network.spec.ingress or is_macvlan(network.spec):
            continue
        if address := existing.get(network_id) or _rested_address(txn, network, _KEPT_FOR_TASKS):
            virtual_ips.append(VirtualIp(network_id=network_id, address=address))
    return virtual_ips


# Tasks


def allocate_task(txn: PlanningTransaction, task: Task, full: set[str]) -> Task | None:
    """The task with an address in each of its networks, ready to be scheduled.

    None if an address is missing; the task's status says why. `full`: the networks without a free address; updated.
    """
    if task.status.state >= TASK_STATE_PENDING and all(attachment.address for attachment in task.networks):
        return task
    new = txn.copy_task(task)
    for attachment in new.networks:
        if not attachment.address and (reason := allocate_attachment(txn, task, attachment, full)):
            txn.set_waiting(task, TaskStatus.WAITING_FOR_ADDRESS, reason)
            return None
    new.status.state = TASK_STATE_PENDING
    new.status.message = ""
    new.status.waiting_for = TaskStatus.WAITING_FOR_NODE
    new.status.err = ""
    new.status.timestamp.CopyFrom(txn.now)
    txn.put(OBJECT_KIND_TASK, new)
    return new


def allocate_attachment(txn: PlanningTransaction, task: Task, attachment: NetworkAttachment, full: set[str]) -> str:
    """Write addresses for the task into the attachment. Return what it has to wait for, if anything."""
    attachment.address, reason = _address_or_reason(txn, task, attachment.network_id, full)
    attachment.unclaimed = attachment.address in txn.used_addresses(attachment.network_id)
    if not reason and (network := txn.networks[attachment.network_id]).ipv6_subnet:
        attachment.ipv6_address = dual_stack(network).ipv6(attachment.address)
    return reason


def needs_address_of(view: View, task: Task, other: Task) -> bool:
    """Whether the task waits for addresses in full networks, in each of which the other one has one."""
    if task.status.waiting_for != TaskStatus.WAITING_FOR_ADDRESS:
        return False
    wanted = {attachment.network_id for attachment in task.networks}
    full = {key for key in wanted if key not in view.networks or not free_count(view, view.networks[key])}
    return bool(full) and full <= {attachment.network_id for attachment in other.networks if attachment.address}


def _address_or_reason(txn: PlanningTransaction, task: Task, network_id: str, full: set[str]) -> tuple[str, str]:
    network = txn.networks.get(network_id)
    if network is None or network.pending_delete:
        return "", f"The network {network_id} was removed."
    name = network.spec.annotations.name
    network = allocate_network(txn, network)
    if not network.subnet:
        reason = (
            "the cluster's address pools are used up, or the subnet in its spec overlaps that of another network, "
            "perhaps a removed one that a node still has"
        )
        return "", f"Network {name} has no subnet: {reason}."
    if fixed := fixed_address_of(network, task):
        awaits_turn = task.turn and task.desired_state < TASK_STATE_RUNNING
        claims_at_start = awaits_turn or (is_at_rest(task) and is_standalone(task))
        if claims_at_start or take_over(txn, network, fixed.address):
            return fixed.address, ""
        return "", f"Its address {fixed.address} in network {name} is still in use by another task."
    if network_id not in full and (address := _address_for_task(txn, network, task)) is not None:
        return address, ""
    full.add(network_id)
    return "", f"Network {name} is full: no address of {pool_of(network)} is free."


def _address_for_task(txn: PlanningTransaction, network: Network, task: Task) -> str | None:
    address = _rested_address(txn, network, kept_for_gateways(txn, network, task))
    if address is None:
        release_idle_gateways(txn, network)
        network = txn.networks[network.id]
        address = _rested_address(txn, network, kept_for_gateways(txn, network, task))
    return address


def _rested_address(txn: PlanningTransaction, network: Network, keep_free: int) -> str | None:
    """A free address that no task had a moment ago. Without one, the network is planned again when one has rested."""
    rested_since_ns = txn.now_ns - ADDRESS_REST_NS
    address = free_address(txn, network, keep_free, rested_since_ns)
    freed = txn.freed_addresses.get(network.id)
    if address is None and freed:
        resting = (at_ns for at_ns in freed.values() if at_ns > rested_since_ns)
        if (first_ns := min(resting, default=None)) is not None:
            txn.wake(network.id, first_ns + ADDRESS_REST_NS)
    return address

"""Addresses that a service with one task has chosen for it.

The network lists them, so that nothing else gets one between two tasks.  A task takes the address from its predecessor
when that has ended, or when its node is down.

Several standalone containers may name one address, as compose's old and new one do. All are created with it, and one
has the claim; the attachments of the others are `unclaimed`. A start takes the claim from one that does not run.
"""

from ipaddress import IPv6Address

from swarm_api.dual_stack import DualStack
from swarm_api.objects_pb2 import OBJECT_KIND_NETWORK, OBJECT_KIND_TASK, FixedAddress, Network, Service, Task
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.states import has_ended, is_at_rest, is_standalone
from swarm_api.types_pb2 import TASK_STATE_SHUTDOWN

from swarm_manager.core.allocate.addresses import free_address
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View


def chosen_addresses(spec: TaskSpec, network_id: str) -> tuple[str, str]:
    """Return the IPv4 and the IPv6 address that the spec names in the network. Either may be empty."""
    chosen = [address for joined in spec.networks if joined.target == network_id for address in joined.addresses]
    ipv4 = next((address for address in chosen if ":" not in address), "")
    return ipv4, next((str(IPv6Address(address)) for address in chosen if ":" in address), "")


def services_with_addresses(view: View, network_id: str) -> list[Service]:
    """Return the services that name an address in the network, without removed ones."""
    members = (view.services[service_id] for service_id in sorted(view.services_in_network(network_id)))
    return [s for s in members if not s.pending_delete and any(chosen_addresses(s.spec.task, network_id))]


def given_away(view: View, network: Network, service: Service) -> list[str]:
    """Return those of the service's addresses that something else got before the service named them."""
    ipv4, ipv6 = chosen_addresses(service.spec.task, network.id)
    needed = {ipv4: ipv4, ipv6: _ipv4_counterpart(network, ipv6)}
    used = view.used_addresses(network.id)
    return [named for named, address in needed.items() if address in used and not _is_passed_on(view, network, address)]


def _is_passed_on(view: View, network: Network, address: str) -> bool:
    """Say whether a task has the address, and the next task of its service takes a chosen one."""
    if (holder := _task_with(view, network, address)) is None:
        return False
    specs = (holder.spec, view.services.get(holder.service_id, Service()).spec.task)
    return any(any(chosen_addresses(spec, network.id)) for spec in specs)


def reserve_fixed_addresses(txn: PlanningTransaction, network: Network) -> None:
    """Bring the network's list up to date with the specs of its services."""
    if not network.subnet:
        return
    new = copy_of(network)
    new.ClearField("fixed_addresses")
    for service in services_with_addresses(txn, network.id):
        if not given_away(txn, network, service):
            ipv4, ipv6 = chosen_addresses(service.spec.task, network.id)
            displaced = _ipv4_counterpart(network, ipv6)
            new.fixed_addresses.add(service_id=service.id, address=ipv4, ipv6_address=ipv6, displaced=displaced)
    named = {fixed.address for fixed in new.fixed_addresses}
    earlier = {fixed.service_id: fixed.address for fixed in network.fixed_addresses if fixed.address not in named}
    for fixed in sorted(new.fixed_addresses, key=lambda fixed: fixed.service_id not in earlier):
        if not fixed.address:
            twins = (other.address for other in new.fixed_addresses if other.ipv6_address == fixed.ipv6_address)
            fixed.address = earlier.get(fixed.service_id) or max(twins) or free_address(txn, new) or ""
    if new != network:
        txn.put(OBJECT_KIND_NETWORK, new)


def fixed_address_of(network: Network, task: Task) -> FixedAddress | None:
    """Return what the network keeps for the task's service."""
    return next((f for f in network.fixed_addresses if f.service_id == task.service_id and f.address), None)


def needs_its_addresses(view: View, service: Service) -> bool:
    """Say whether a standalone container runs, or is about to."""
    tasks = [task for task in view.tasks_of_service(service.id).values() if is_live(task)]
    has_exited = any(has_ended(task.status.container.run, service.run.number) for task in tasks)
    return not (is_at_rest(service) or has_exited) or not all(_is_idle(view, task) for task in tasks)


def _is_idle(view: View, task: Task) -> bool:
    if not task.run.number or has_ended(task.status.container.run, task.run.number):
        return True
    return task.run.stopped and (not is_assigned(task) or view.node_is_gone(task.node_id))


def claim_addresses(txn: PlanningTransaction, task: Task) -> bool:
    """Give this copy of a task its addresses that are free or, for a start, can be freed. Return whether it has all."""
    for attachment in task.networks:
        if not attachment.unclaimed:
            continue
        if is_at_rest(task):
            attachment.unclaimed = attachment.address in txn.used_addresses(attachment.network_id)
        else:
            attachment.unclaimed = not take_over(txn, txn.networks[attachment.network_id], attachment.address)
    return not any(attachment.unclaimed for attachment in task.networks)


def take_over(txn: PlanningTransaction, network: Network, address: str) -> bool:
    """Take the address from a container that does not run, or a task whose node is down. Return whether it is free."""
    holder = _task_with(txn, network, address)
    if holder is None:
        return address not in txn.used_addresses(network.id)
    if is_standalone(holder) and _is_idle(txn, holder):
        yielding = copy_of(holder)
        for attachment in yielding.networks:
            attachment.unclaimed |= attachment.network_id == network.id
        txn.put(OBJECT_KIND_TASK, yielding)
        return True
    is_lost = bool(holder.node_id) and txn.node_is_gone(holder.node_id)
    if is_lost:  # its end will not be reported, and other nodes no longer send to it
        if holder.desired_state < TASK_STATE_SHUTDOWN:
            txn.set_desired(holder, TASK_STATE_SHUTDOWN)
        detach(txn, txn.tasks[holder.id], network.id)
    return is_lost


def detach(txn: PlanningTransaction, task: Task, network_id: str) -> None:
    """Free the address that a task has in a network, without waiting for its node."""
    detached = copy_of(task)
    detached.ClearField("networks")
    detached.networks.extend(joined for joined in task.networks if joined.network_id != network_id)
    txn.put(OBJECT_KIND_TASK, detached)


def dual_stack(network: Network) -> DualStack:
    """Return how the addresses of a network with IPv6 go together."""
    return DualStack(network.subnet, network.ipv6_subnet, fixed_ipv6(network))


def fixed_ipv6(network: Network) -> dict[str, str]:
    """Return the chosen IPv6 addresses by their IPv4 addresses."""
    return {f.address: f.ipv6_address for f in network.fixed_addresses if f.address and f.ipv6_address}


def _ipv4_counterpart(network: Network, ipv6: str) -> str:
    if not (ipv6 and network.ipv6_subnet):
        return ""
    return DualStack(network.subnet, network.ipv6_subnet).ipv4(IPv6Address(ipv6))


def _task_with(view: View, network: Network, address: str) -> Task | None:
    return view.tasks.get(view.used_addresses(network.id).get(address, "").removeprefix("task/"))

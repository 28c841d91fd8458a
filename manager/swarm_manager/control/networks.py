"""Networks.  The allocator chooses their subnets; one that a user chooses must not overlap what nodes have already."""

import ipaddress
from collections.abc import Callable

from swarm_api.control_pb2 import (
    CreateNetworkRequest,
    CreateNetworkResponse,
    GetNetworkResponse,
    GetRequest,
    ListNetworksResponse,
    ListRequest,
    RemoveRequest,
    RemoveResponse,
)
from swarm_api.ids import new_id
from swarm_api.kinds import NETWORK
from swarm_api.naming import node_name, task_name
from swarm_api.objects_pb2 import Network, NetworkEndpoint, Node, Task
from swarm_api.spec.networks import ipv4_config, ipv6_config, is_macvlan, lost_restriction
from swarm_api.spec.validation_network import ipv4_network
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_RESTRICTED, NetworkSpec
from swarm_api.tunnel_addresses import tunnel_subnet
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.permitted import described, find, may_be_privileged, namespace_to_allow, sees
from swarm_manager.control.pruning import refuse_needed_network
from swarm_manager.control.references import CHANGE_SERVICES, refuse_in_use, refuse_taken_name, users_of
from swarm_manager.control.resource import ResourceServicer, leaving
from swarm_manager.control.subnet_waits import refuse_without_subnet, wait_for_removed_subnet
from swarm_manager.core.access.teams import policy_for
from swarm_manager.core.allocate.addresses import free_count, pool_of
from swarm_manager.core.allocate.closed_ports import closes_by_default
from swarm_manager.core.allocate.subnets import address_pools, foreign_subnet, routed_ipv6_subnets, routed_subnets
from swarm_manager.core.state.objects import copy_of, is_serving
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.errors import BadRequestError, RefusedError
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.change_sets import ChangeSetBuilder


class NetworkRpcs(ResourceServicer):
    """ListNetworks, GetNetwork, CreateNetwork, RemoveNetwork."""

    async def ListNetworks(self, request: ListRequest) -> ListNetworksResponse:
        """All networks that pass the filter."""
        return await self._list(NETWORK, request, ListNetworksResponse)

    async def GetNetwork(self, request: GetRequest) -> GetNetworkResponse:
        """One network, and the tasks in it that the caller may see, by node."""
        view = await self._view(stale=request.stale)
        network = copy_of(find(view, NETWORK, request.id))
        may_see = sees(view)
        tasks = filter(may_see, view.tasks_in_network(network.id).values())
        endpoints = [endpoint for task in tasks if (endpoint := _endpoint(view, network, task, may_see)).address]
        network.endpoints.extend(sorted(endpoints, key=lambda endpoint: (endpoint.node, endpoint.name)))
        return GetNetworkResponse(network=network)

    async def CreateNetwork(self, request: CreateNetworkRequest) -> CreateNetworkResponse:
        """Create a network; a node sets it up when it runs the first task in it."""
        if not request.needs_subnet:
            return await self._create(NETWORK, request, CreateNetworkResponse, new_network)
        await wait_for_removed_subnet(self._store, lambda view: new_network(view, request.spec))
        return await self._create(NETWORK, request, CreateNetworkResponse, _new_usable_network)

    async def RemoveNetwork(self, request: RemoveRequest) -> RemoveResponse:
        """Remove a network that no service uses; it is deleted when the last address in it is free."""
        return await self._remove(NETWORK, request, _prune if request.prune else _remove_unused)


def _endpoint(view: View, network: Network, task: Task, may_see: Callable[[Node], bool]) -> NetworkEndpoint:
    node = view.nodes.get(task.node_id)
    shown_node = node_name(node) if node is not None and may_see(node) else task.node_id
    return NetworkEndpoint(
        address=next((a.address for a in task.networks if a.network_id == network.id), ""),
        ipv6_address=next((a.ipv6_address for a in task.networks if a.network_id == network.id), ""),
        task_id=task.id,
        name=task_name(task, shown_node),
        node_id=task.node_id,
        node=shown_node,
        state=task.status.state,
        serving=is_serving(task) and not view.node_is_gone(task.node_id),
    )


def new_network(view: View, spec: NetworkSpec) -> Network:
    """The network of this spec, if it can be created in the present state."""
    check_spec(spec)
    name = spec.annotations.name
    refuse_taken_name(view, NETWORK, name)
    if spec.ingress:
        raise BadRequestError("The cluster makes its ingress network by itself; there is only one.")
    _refuse_foreign_subnet(view, spec)
    if ipv4_config(spec).subnet:
        _refuse_unusable_range(view, spec)
        _refuse_overlap(view, spec)
    if is_macvlan(spec):
        _refuse_addresses_of_nodes(view, ipaddress.IPv4Network(ipv4_config(spec).ip_range))
    if ipv6_config(spec).subnet:
        _refuse_ipv6_overlap(view, spec)
    return Network(id=new_id(), spec=spec)


def _new_usable_network(view: View, spec: NetworkSpec) -> Network:
    for option, value in spec.written.options.items() if closes_by_default(view) else ():
        if loss := lost_restriction(option, value, is_internal=spec.internal):
            raise BadRequestError(f"The option {option} has no effect here, so {loss}, and remove the option.")
    network = new_network(view, spec)
    refuse_without_subnet(view, network)
    return network


def _refuse_foreign_subnet(view: View, spec: NetworkSpec) -> None:
    """Nodes send their own traffic for a subnet into its network, so a restricted user gets only the cluster's."""
    name = spec.annotations.name
    if policy_for(view, grants(view), name)[0] != PRIVILEGE_POLICY_RESTRICTED or may_be_privileged(view, name):
        return
    if foreign := foreign_subnet(view, spec):
        raise RefusedError(
            f"Network {name} asks for the subnet {foreign}, and the policy restricted allows only "
            f"{', '.join(map(str, address_pools(view)))}",
            Remedy(
                action="Choose one there, or name none and let the cluster choose.",
                cli="choose one there, or name none and let the cluster choose; or ask an admin: 'swarm-cli cluster "
                f"update --policy baseline --namespace {namespace_to_allow(view, name)}' allows it",
            ),
        )


def _refuse_unusable_range(view: View, spec: NetworkSpec) -> None:
    network = Network(spec=spec, subnet=ipv4_config(spec).subnet)
    needed, purpose = (1, "a task") if is_macvlan(spec) else (2, "a task and its node's gateway")
    if free_count(view, network) < needed:
        own = "the first address" if is_macvlan(spec) else "the first four addresses"
        raise BadRequestError(
            f"Network {spec.annotations.name} has no room for {purpose} in {pool_of(network)}, because {own} of a "
            "subnet, its last one and those that you reserve are left out; choose a larger range, or reserve fewer."
        )


def _refuse_addresses_of_nodes(view: View, ip_range: ipaddress.IPv4Network) -> None:
    for node in view.nodes.values():
        if (address := ipv4_network(node.status.address)) is not None and address.subnet_of(ip_range):
            raise RefusedError(
                f"The address range {ip_range} contains the address of {described(view, node)}; choose a range that no "
                "machine uses."
            )


def _refuse_overlap(view: View, spec: NetworkSpec) -> None:
    name, wanted = spec.annotations.name, ipaddress.IPv4Network(ipv4_config(spec).subnet)
    subnets = ((n.subnet or ipv4_config(n.spec).subnet, n) for n in view.networks.values() if not n.pending_delete)
    taken: list[tuple[ipaddress.IPv4Network, Network | Node]] = [
        *((ipaddress.IPv4Network(subnet), network) for subnet, network in subnets if subnet),
        *(() if is_macvlan(spec) else routed_subnets(view).items()),
    ]
    for subnet, owner in taken:
        if subnet.overlaps(wanted):
            raise _overlap_error(view, spec, str(wanted), str(subnet), owner)
        if isinstance(owner, Network) and tunnel_subnet(subnet).overlaps(tunnel_subnet(wanted)):
            raise RefusedError(
                f"Subnet {wanted} of network {name} cannot be used next to {subnet} of {described(view, owner)}: where "
                "networks are encrypted, the nodes could not tell them apart; choose another, or name none and let the "
                "cluster choose."
            )


def _refuse_ipv6_overlap(view: View, spec: NetworkSpec) -> None:
    wanted = ipv6_config(spec).subnet
    for other in view.networks.values():
        taken = other.ipv6_subnet or ipv6_config(other.spec).subnet
        if taken and not other.pending_delete and ipaddress.IPv6Network(taken).overlaps(ipaddress.IPv6Network(wanted)):
            raise _overlap_error(view, spec, wanted, taken, other)
    for subnet, node in routed_ipv6_subnets(view).items():
        if subnet.overlaps(ipaddress.IPv6Network(wanted)):
            raise _overlap_error(view, spec, wanted, str(subnet), node)


def _overlap_error(view: View, spec: NetworkSpec, wanted: str, taken: str, owner: Network | Node) -> RefusedError:
    whose, remedy = f" of {described(view, owner)}", "choose another, or name none and let the cluster choose"
    if isinstance(owner, Node):
        whose = f", to which {described(view, owner)} has a route of its own"
    elif is_macvlan(spec):  # its subnet is not a matter of choice
        remedy = "a subnet has one network: use that one (in a compose file, with 'external: true'), or remove it"
    return RefusedError(f"Subnet {wanted} of network {spec.annotations.name} overlaps {taken}{whose}; {remedy}.")


def _prune(snapshot: Snapshot, changes: ChangeSetBuilder, network: Network) -> None:
    refuse_needed_network(snapshot, network)
    _remove_unused(snapshot, changes, network)


def _remove_unused(snapshot: Snapshot, changes: ChangeSetBuilder, network: Network) -> None:
    if network.spec.ingress:
        raise RefusedError("The ingress network carries all published ports; it cannot be removed.")
    refuse_in_use(snapshot, network, users_of(snapshot, network.id), CHANGE_SERVICES)
    if not network.pending_delete:
        changes.update(leaving(network))

"""From a node's network plan to the zones that its resolver serves."""

from collections.abc import Sequence
from ipaddress import IPv4Network

from swarm_api.naming import name_in_file

from swarm_worker.net.dns.service_names import Service
from swarm_worker.net.dns.zones import Client, NetworkZone, Zones, is_in
from swarm_worker.net.plan import EndpointView, NetworkPlan, NetworkView, ServiceView, TaskView, kept_with_view


def zones_of(plan: NetworkPlan) -> Zones:
    """The zones of all networks of a node."""
    networks = {key: _zone(view, plan.is_rehearsal) for key, view in plan.networks.items()}
    clients = {address: _client(plan, task) for task in plan.tasks for _, address in task.addresses}
    return Zones(networks, clients)


def _client(plan: NetworkPlan, task: TaskView) -> Client:
    networks = plan.networks
    joined = [network_id for network_id, _ in task.addresses if network_id not in task.inbound_only]
    servers: Sequence[str] = task.name_servers
    is_internal = not task.macvlans and all(networks[network_id].internal for network_id in joined)
    if is_internal or plan.is_rehearsal:
        # Its own servers are asked from the node: without this, an internal network would have a way out.
        subnets = [IPv4Network(networks[network_id].subnet) for network_id in joined]
        servers = [server for server in servers if is_in(server, subnets)]
    aliases = {alias.lower(): name.lower() for alias, name in task.aliases}
    return Client([*joined, *task.macvlans], list(servers) or None, aliases)


@kept_with_view
def _zone(network: NetworkView, is_rehearsal: bool) -> NetworkZone:
    unready: dict[str, list[EndpointView]] = {}
    for endpoint in network.endpoints:
        if endpoint.unready:
            unready.setdefault(endpoint.service_id, []).append(endpoint)
    services = [_service(network, service, unready.get(service.service_id, ())) for service in network.services]
    names = {service.service_id: service.name.lower() for service in network.services}
    owners = {
        endpoint.address: f"{names[endpoint.service_id]}.{endpoint.slot or endpoint.node_id}"
        for endpoint in sorted(network.endpoints, key=lambda endpoint: endpoint.serving)  # one that serves comes last
        if endpoint.service_id in names
    }
    owners |= {service.virtual_ip: service.name for service in services if service.virtual_ip}
    plain: dict[str, list[str]] = {}
    for address, plain_names in network.plain_names:
        owners[address] = plain_names[0]
        for name in plain_names:
            plain.setdefault(name, []).append(address)
    return NetworkZone(
        network.gateway,
        network.subnet,
        network.internal or is_rehearsal,
        services,
        owners,
        network.attachable_range,
        network.ipv6_subnet,
        plain,
        network.fixed_ipv6,
    )


def _service(network: NetworkView, service: ServiceView, unready: Sequence[EndpointView]) -> Service:
    name = service.name.lower()
    # Without a stack, a service belongs to the namespace of its name; only stacks shorten names.
    stack = service.stack.lower() or name.partition("_")[0] * ("_" in name)
    endpoints = network.serving_endpoints(service.service_id)
    return Service(
        name=name,
        stack=stack,
        local_name=name_in_file(stack, name) if service.stack else name,
        aliases=sorted({alias.lower() for alias in service.aliases}),
        virtual_ip=service.virtual_ip,
        tasks=_slots(endpoints),
        hosts=_hosts(name, endpoints),
        unready_tasks=_slots(unready),
        unproven_tasks=_slots([endpoint for endpoint in unready if endpoint.unproven]),
        unready_hosts=_hosts(name, unready),
        ports={f"_{port_name.lower()}._{protocol}": port for port_name, protocol, port in service.ports},
        leaving=service.leaving,
    )


def _slots(endpoints: Sequence[EndpointView]) -> dict[str, str]:
    return {endpoint.address: str(endpoint.slot or endpoint.node_id) for endpoint in endpoints}


def _hosts(name: str, endpoints: Sequence[EndpointView]) -> dict[str, list[str]]:
    hosts: dict[str, list[str]] = {}
    for endpoint in endpoints:
        container = f"{name}.{endpoint.slot or endpoint.node_id}.{endpoint.task_id}"  # what Docker calls it
        for host in {endpoint.hostname, container} - {""}:
            hosts.setdefault(host.lower(), []).append(endpoint.address)
    return hosts

"""What all nodes of a network are sent about it: gateways, endpoints, and services or published ports.

A part remembers the objects that it was computed from, so the next one computes only what changed objects give.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from swarm_api.dispatcher_pb2 import (
    Assignment,
    EndpointAssignment,
    GatewayAssignment,
    ServiceAssignment,
)
from swarm_api.kinds import SERVICE
from swarm_api.naming import (
    name_in_file,
    shortened,
)
from swarm_api.node_claims import machine_hostname
from swarm_api.objects_pb2 import Network, Node, PlainContainer, Service, Task
from swarm_api.spec.templates import TemplateError, Values, expand, values_of
from swarm_api.spec.validation_network import is_encrypted
from swarm_api.types_pb2 import (
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
)

from swarm_manager.core.dispatch.assignment_set import (
    NO_PART,
    Part,
)
from swarm_manager.core.dispatch.ports import had_other_ports, port_assignment, port_keys
from swarm_manager.core.state.objects import (
    has_started,
    is_assigned,
    is_serving,
    is_withheld,
    named_attachments,
    stack_of,
)
from swarm_manager.core.state.retiring import retiring_services
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.trail import differing_keys

_SHORT_ID = re.compile("[0-9a-f]{12}")

#: Assignments by key. None: the part has no such assignment.
_Items = Iterator[tuple[str, Assignment | None]]


@dataclass(frozen=True, slots=True, eq=False)
class NetworkPart:
    """A network's part, and all of the state that it was computed from."""

    network: Network
    is_encrypted: bool
    part: Part = NO_PART
    nodes: Mapping[str, Node] = field(default_factory=dict)
    tasks: Mapping[str, Task] = field(default_factory=dict)
    services: Mapping[str, Service] = field(default_factory=dict)
    removed_services: frozenset[str] = frozenset()  # their tasks and successors decide whether they keep their names


def network_part(view: View, network: Network, before: NetworkPart | None) -> NetworkPart:
    """Compute the network's part, with the help of that of any other snapshot."""
    encrypted = is_encrypted(view.cluster, network)
    if before is None or before.network is not network or before.is_encrypted != encrypted:
        before = NetworkPart(network, encrypted)
    services = _services_of(view, network)
    changed = differing_keys(before.services, services) | before.removed_services
    return NetworkPart(
        network,
        encrypted,
        part=before.part.updated(dict(_changes(view, before, changed))),
        nodes=view.nodes,
        tasks=view.tasks_in_network(network.id),
        services=services,
        removed_services=frozenset(key for key in changed if key in services and services[key].pending_delete),
    )


def _services_of(view: View, network: Network) -> dict[str, Service]:
    """Return the services that the part may tell of, by id."""
    if network.spec.ingress:
        service_ids = frozenset(view.published.values()).union(*view.services_by_port.values())
        service_ids |= {service.id for service in retiring_services(view)}
    else:
        service_ids = view.services_in_network(network.id)
    return {service_id: view.services[service_id] for service_id in service_ids}


def _changes(view: View, before: NetworkPart, changed_services: set[str]) -> _Items:
    """Yield the assignments that may differ from those `before`."""
    network = before.network
    tasks = view.tasks_in_network(network.id)
    changed_nodes = differing_keys(before.nodes, view.nodes)
    changed_tasks = differing_keys(before.tasks, tasks)
    if before.tasks:  # else all have changed
        changed_tasks |= {key for node_id in changed_nodes for key in view.tasks_on_node(node_id) if key in tasks}
    for node_id in filter(network.gateways.__contains__, changed_nodes):
        yield gateway_key(network.id, node_id), _gateway(view, network, node_id)
    for task_id in changed_tasks:
        yield f"endpoint/{network.id}/{task_id}", _endpoint(view, network, task_id)
    if network.spec.ingress:
        owners = {(tasks.get(task_id) or before.tasks[task_id]).service_id for task_id in changed_tasks}
        retargeted = {key for key in owners if key in view.services and had_other_ports(view.services[key])}
        yield from _changed_ports(view, before, changed_services | retargeted)
    else:
        for service_id in changed_services:
            yield f"service/{network.id}/{service_id}", _service(view, network, service_id)


def _gateway(view: View, network: Network, node_id: str) -> Assignment | None:
    if view.node_is_gone(node_id):
        return None
    node = view.nodes[node_id]
    item = GatewayAssignment(
        network_id=network.id,
        node_id=node_id,
        address=network.gateways[node_id],
        node_address=node.status.address,
        overlay_key=node.description.overlay_key if is_encrypted(view.cluster, network) else b"",
        attachable_range=network.attachable_ranges.get(node_id, ""),
        plain_containers=plain_containers(node, network),
        lacks_return_path=network.spec.ingress and bool(node.description.return_path_error),
    )
    return Assignment(gateway=item)


def plain_containers(node: Node, network: Network) -> list[PlainContainer]:
    """Return the node's containers that have joined the network without being tasks."""
    return [one for one in node.description.plain_containers if one.network_id == network.id]


def gateway_key(network_id: str, node_id: str) -> str:
    """Return the key of a node's gateway, which is sent to all nodes but that one."""
    return f"gateway/{network_id}/{node_id}"


def has_names(task: Task) -> bool:
    """Say whether a live task is found by its slot and host name: from just before its start until it has ended."""
    if task.of_job or task.run.stopped or task.status.container.exited:
        return False
    return task.desired_state == TASK_STATE_RUNNING or task.status.state >= TASK_STATE_STARTING


def is_unproven_member(task: Task) -> bool:
    """Say whether only its proof keeps traffic from the task. It may not listen until its fellows have found it."""
    return is_withheld(task) and task.status.state == task.desired_state == TASK_STATE_RUNNING and has_names(task)


def default_hostname(task: Task) -> str:
    """Return the host name of a task whose spec has none: its slot's, or once it has started that which Docker gave."""
    if task.hostname:
        return task.hostname
    if task.spec.container.hostname or not has_started(task):
        return ""
    short_id = _SHORT_ID.match(task.status.container.container_id)
    return short_id[0] if short_id else ""


def _endpoint(view: View, network: Network, task_id: str) -> Assignment | None:
    task = view.tasks_in_network(network.id).get(task_id)
    if task is None or not is_assigned(task) or view.node_is_gone(task.node_id):
        return None
    joined = next(attachment for attachment in task.networks if attachment.network_id == network.id)
    if joined.unclaimed:
        return None
    item = EndpointAssignment(
        task_id=task.id,
        network_id=network.id,
        address=joined.address,
        node_id=task.node_id,
        node_address=view.nodes[task.node_id].status.address,
        service_id=task.service_id,
        serving=is_serving(task),
        slot=task.slot,
    )
    if not network.spec.ingress:
        item.unready = not item.serving and has_names(task)
        if is_unproven_member(task):
            item.unready = item.unproven = True
    if item.serving or item.unready:
        item.hostname = _hostname_of(view, task)
    return Assignment(endpoint=item)


def _hostname_of(view: View, task: Task) -> str:
    """What the container calls itself; without a host name in the spec, Docker gives it the beginning of its id.

    A node that lies about either could take any name in the eyes of the other nodes' containers.
    """
    wanted, node = task.spec.container.hostname, view.nodes[task.node_id]
    if not wanted:
        return default_hostname(task)
    try:
        values = values_of(task, task.node_id, node.description)
        hostname = machine_hostname(node)
        return expand(wanted, Values({**values.fields, ".Node.Hostname": hostname}, values.labels))
    except TemplateError:  # its container was refused
        return ""


def _changed_ports(view: View, before: NetworkPart, service_ids: set[str]) -> _Items:
    """Yield the ports that these services hold or share, now or before."""
    versions = filter(None, [*map(before.services.get, service_ids), *map(view.services.get, service_ids)])
    for key in {key for service in versions for key in port_keys(service)}:
        item = port_assignment(view, before.network.id, key)
        yield f"port/{key}", None if item is None else Assignment(port=item)


def _service(view: View, network: Network, service_id: str) -> Assignment | None:
    if service_id not in view.services_in_network(network.id):
        return None
    service = view.services[service_id]
    if service.pending_delete and not _keeps_its_name(view, service, network):
        return None
    item = ServiceAssignment(
        service_id=service_id,
        network_id=network.id,
        name=shortened(service.spec.annotations.name),  # a container's may be too long for DNS
        aliases=aliases_of(service, network.id),
        stack=stack_of(service),
        ports=[port for port in service.spec.endpoint.ports if port.name],
        virtual_ip=next((v.address for v in service.endpoint.virtual_ips if v.network_id == network.id), ""),
        session_affinity=service.spec.endpoint.session_affinity,
        leaving=all(joined.target != network.id for joined in service.spec.task.networks),
    )
    return Assignment(service=item)


def _keeps_its_name(view: View, removed: Service, network: Network) -> bool:
    """Whether a removed service still serves its dependents in a network where no successor has taken its name."""
    if view.id_of_name(SERVICE.number, removed.spec.annotations.name) in view.services_in_network(network.id):
        return False
    members = view.tasks_in_network(network.id)
    return any(is_serving(task) and task.id in members for task in view.tasks_of_service(removed.id).values())


def aliases_of(service: Service, network_id: str) -> list[str]:
    """A service's further names in a network: the one within its stack, and those its attachment gives it."""
    name, stack = service.spec.annotations.name, stack_of(service)
    names = {alias for a in named_attachments(service) if a.target == network_id for alias in a.aliases}
    if stack:
        names.add(name_in_file(stack, name))
    return sorted(names - {name, ""})

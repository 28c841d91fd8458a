"""The nodes that a commit concerns: those whose assignments may differ after it."""

from collections.abc import Iterable, Sequence
from itertools import filterfalse
from typing import NamedTuple

from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.images.registry_logins import REGISTRY_LABEL
from swarm_api.node_claims import machine_hostname
from swarm_api.objects_pb2 import Cluster, Config, Network, Node, Secret, Service, Task
from swarm_api.spec.validation_network import is_encrypted
from swarm_api.types_pb2 import TASK_STATE_STARTING

from swarm_manager.core.allocate.gateways import is_on_every_node
from swarm_manager.core.dispatch.assignments import kept_logs_assignments
from swarm_manager.core.dispatch.log_drain import log_drain_assignments
from swarm_manager.core.dispatch.network_part import (
    default_hostname,
    has_names,
    is_unproven_member,
)
from swarm_manager.core.dispatch.ports import had_other_ports, port_keys
from swarm_manager.core.dispatch.routes import nodes_with_other_routing, withdrawal_assignments
from swarm_manager.core.dispatch.task_part import as_sent, is_kept
from swarm_manager.core.floating.holders import floating_addresses
from swarm_manager.core.rehearsal import is_rehearsal
from swarm_manager.core.routes.nodes import is_routing
from swarm_manager.core.routes.targets import host_endpoints
from swarm_manager.core.state.diff import Event
from swarm_manager.core.state.objects import (
    data_references,
    is_assigned,
    is_live,
    is_serving,
    networks_of_service,
    node_ports,
    published_ports,
)
from swarm_manager.core.state.snapshot import View


class Audience(NamedTuple):
    """The nodes whose assignments may differ between two snapshots, by how much their news matters.

    All nodes share the ingress network and the routes, so news of these costs the most. No start waits for it, because
    a task only answers there. A stop waits for all that was sent before, so it needs no earlier confirmation.
    """

    urgent: set[str]  # a task leaves their load balancing
    awaited: set[str]  # a task may wait until they confirm
    unawaited: set[str]
    minor: set[str]  # a task that gets no traffic enters or leaves the ingress network


def affected_nodes(old: View, new: View, events: Iterable[Event]) -> set[str]:
    """The nodes whose assignments may differ between two snapshots; some of them may turn out the same."""
    return set().union(*audience_of(old, new, list(events)))


def audience_of(old: View, new: View, events: Sequence[Event]) -> Audience:
    """Return the nodes that these events concern. A node may be in several groups."""
    nodes, networks = _concerned(old, new, filterfalse(_is_out_of_traffic, events))
    idle_nodes, idle_networks = _concerned(old, new, filter(_is_out_of_traffic, events))
    ingress = _ingress_ids(new)
    stopping_nodes, stopping_networks = _concerned(old, new, filter(stops_serving, events))
    urgent = stopping_nodes | _recipients_of(old, new, stopping_networks)
    routing = nodes_with_other_routing(old, new)
    if routing and (urgent or host_endpoints(old) != host_endpoints(new)):
        urgent |= routing
    return Audience(
        urgent,
        awaited=nodes | idle_nodes | _recipients_of(old, new, (networks | idle_networks) - ingress),
        unawaited=routing | _recipients_of(old, new, networks & ingress),
        minor=_recipients_of(old, new, idle_networks & ingress),
    )


def _is_out_of_traffic(event: Event) -> bool:
    """Say whether the event is about a task that serves neither before nor after it."""
    tasks = [task for task in (event.old, event.new) if isinstance(task, Task)]
    return bool(tasks) and not any(map(is_serving, tasks))


def _ingress_ids(view: View) -> set[str]:
    ingress = view.ingress_network()
    return set() if ingress is None else {ingress.id}


def _recipients_of(old: View, new: View, network_ids: set[str]) -> set[str]:
    return set().union(*(_recipients(view, key) for key in network_ids for view in (old, new))) - {""}


def _concerned(old: View, new: View, events: Iterable[Event]) -> tuple[set[str], set[str]]:
    """Return the nodes whose own assignments the events may change, and the networks."""
    nodes: set[str] = set()
    networks: set[str] = set()
    files: set[str] = set()
    for event in events:
        before, after = event.old, event.new
        obj = after or before
        if _about_registries(before) != _about_registries(after):
            nodes.update(new.nodes)
        if isinstance(obj, Task):
            nodes |= _nodes_of_task(before, after)  # type: ignore[arg-type]  # both are tasks or None
            networks |= _networks_of_task(new, before, after)  # type: ignore[arg-type]
        elif isinstance(obj, Node):
            networks |= _networks_of_node(old, new, before, after)  # type: ignore[arg-type]  # both are nodes or None
            if before and after and _about_node(old, event.id) != _about_node(new, event.id):
                nodes.add(event.id)
        elif isinstance(obj, Service):
            networks |= _networks_of_service(new, before, after)  # type: ignore[arg-type]  # both are services or None
        elif isinstance(obj, Cluster):
            networks |= _networks_with_new_encryption(old, new)
            nodes |= _nodes_with_other_log_drain(old, new)
            if kept_logs_assignments(old) != kept_logs_assignments(new) or is_rehearsal(old) != is_rehearsal(new):
                nodes.update(new.nodes)
            if floating_addresses(old) or floating_addresses(new):
                nodes.update(new.nodes)
        elif isinstance(obj, Network):
            networks.add(event.id)
        elif isinstance(before, Secret | Config):  # no earlier task can name one that is new
            files.add(event.id)
    if files:
        nodes |= _nodes_with_files(new, files)
    nodes.discard("")
    return nodes, networks


def stops_serving(event: Event) -> bool:
    """Whether a task that received traffic receives none from now on: it will be stopped soon."""
    old, new = event.old, event.new
    if not isinstance(old, Task) or not old.networks or not is_serving(old):
        return False
    return not isinstance(new, Task) or not is_serving(new)


def nodes_awaited_by_starts(view: View, node_id: str) -> set[str]:
    """The nodes that must know of a node's new tasks before these start: itself, and those that they may connect to.

    In the ingress network a task only answers, and no node sends to it without knowing it.
    """
    new = (task for task in view.tasks_on_node(node_id).values() if task.status.state < TASK_STATE_STARTING)
    networks = map(view.networks.get, {attachment.network_id for task in new for attachment in task.networks})
    return {node_id}.union(*(_members(view, one.id) for one in networks if one is not None and not one.spec.ingress))


def nodes_in(view: View, network_ids: Iterable[str]) -> set[str]:
    """Return the nodes that take part in any of these networks."""
    return {node_id for network_id in set(network_ids) for node_id in _members(view, network_id) if node_id}


def _about_node(view: View, node_id: str) -> object:
    """Return what a node's own assignments take from its record."""
    return (
        is_routing(view, node_id),
        withdrawal_assignments(view, node_id),
        machine_hostname(view.nodes.get(node_id, Node())),
        log_drain_assignments(view, node_id),
    )


def _nodes_with_other_log_drain(old: View, new: View) -> set[str]:
    is_same = log_drain_assignments(old, "") == log_drain_assignments(new, "")
    return set() if is_same else set(new.nodes)


def _about_registries(obj: object) -> object:
    """What an object says about how images are pulled."""
    if isinstance(obj, Cluster):
        return [*obj.spec.registry_mirrors, *obj.spec.insecure_registries] or None
    if isinstance(obj, StackFollow):
        return obj.preview.of or None
    return obj.spec if isinstance(obj, Secret) and REGISTRY_LABEL in obj.spec.annotations.labels else None


def _nodes_of_task(before: Task | None, after: Task | None) -> set[str]:
    """The task's node, if it is sent something new; a change that the node itself reported is not."""

    def sent(task: Task) -> Task | None:
        return as_sent(task) if is_assigned(task) and (is_live(task) or is_kept(task)) else None

    if before is not None and after is not None and sent(before) == sent(after):
        return set()
    return {task.node_id for task in (before, after) if task is not None}


def _networks_of_task(view: View, before: Task | None, after: Task | None) -> set[str]:
    """The networks in which other nodes see a difference."""

    def endpoint(task: Task | None) -> object:
        if task is None or not is_live(task) or not is_assigned(task):
            return None
        service = view.services.get(task.service_id)
        sockets = task.status.container.sockets if service and service.kept_targets else None
        return task.node_id, is_serving(task), sockets, [(a.network_id, a.address, a.unclaimed) for a in task.networks]

    if not (before and before.networks) and not (after and after.networks):
        return set()
    if endpoint(before) == endpoint(after):
        return _networks_with_other_names(view, before, after) if before and after else set()
    return {a.network_id for task in (before, after) if task is not None for a in task.networks}


def _networks_with_other_names(view: View, before: Task, after: Task) -> set[str]:
    """Return the task's networks if its names have changed. The ingress network, which all nodes share, has none."""
    if all(fact(before) == fact(after) for fact in (has_names, default_hostname, is_unproven_member)):
        return set()
    networks = (view.networks.get(attachment.network_id) for attachment in after.networks)
    return {network.id for network in networks if network and not network.spec.ingress}


def _networks_with_new_encryption(old: View, new: View) -> set[str]:
    return {n.id for n in new.networks.values() if is_encrypted(old.cluster, n) != is_encrypted(new.cluster, n)}


def _networks_of_node(old: View, new: View, before: Node | None, after: Node | None) -> set[str]:
    def as_known(node: Node) -> object:
        return (
            node.status.address,
            node.status.state,
            node.description.overlay_key,
            node.description.return_path_error,
            list(node.description.plain_containers),
        )

    if before is not None and after is not None and as_known(before) == as_known(after):
        return set()
    node_id = (after or before).id  # type: ignore[union-attr]  # one of them is set
    return {n.id for view in (old, new) for n in view.networks.values() if node_id in n.gateways}


def _networks_of_service(new: View, before: Service | None, after: Service | None) -> set[str]:
    def as_known(service: Service) -> object:
        return (
            service.pending_delete,
            service.spec.annotations,
            service.spec.endpoint,
            list(service.spec.task.networks),
            list(service.endpoint.virtual_ips),
            published_ports(service),
            service.retiring,
            dict(service.kept_targets),
            service.spec_version if had_other_ports(service) else None,
            node_ports(service),
            service.keeps_client_addresses,
            service.spec.task.container.runtime,
        )

    if before is not None and after is not None and as_known(before) == as_known(after):
        return set()
    services = [service for service in (before, after) if service is not None]
    networks = {network_id for service in services for network_id in networks_of_service(service)}
    ingress = new.ingress_network()
    if ingress is not None and any(map(port_keys, services)):
        networks.add(ingress.id)
    return networks


def _nodes_with_files(view: View, file_ids: set[str]) -> set[str]:
    live = filter(is_live, view.tasks.values())
    return {task.node_id for task in live if not file_ids.isdisjoint(data_references(task.spec.container))}


def _recipients(view: View, network_id: str) -> set[str]:
    """Return at least the nodes that are sent a network: by its gateways if they are fewer than its tasks."""
    network = view.networks.get(network_id)
    if network is not None and 0 < len(network.gateways) < len(view.tasks_in_network(network_id)):
        return set(network.gateways)
    return _members(view, network_id)


def _members(view: View, network_id: str) -> set[str]:
    """The nodes that take part in a network."""
    network = view.networks.get(network_id)
    if network is not None and is_on_every_node(network):
        return set(network.gateways)
    return {task.node_id for task in view.tasks_in_network(network_id).values()}

"""What each node is sent: its tasks, and what it needs to know about networks, services, secrets and configs.

A node takes part in a network while it has a live task in it, and always in ingress and attachable ones.  It is sent
the addresses of all tasks and gateways of each of its networks, and the names and virtual addresses of all services
there; that part is the same for all nodes, so `Assignments` computes it once per network (see assignment_set.py).

A task is sent without its observed state, so that what a worker reports is not sent back to it.  Of a task that has
ended the node is only sent that it keeps the container, until the task is forgotten
(docs/internals/design.md#stopped-containers).
"""

import re
from collections.abc import Iterator, Mapping
from functools import cache, cached_property, partial

from swarm_api.dispatcher_pb2 import (
    Assignment,
    ConfigAssignment,
    EndpointAssignment,
    GatewayAssignment,
    NetworkAssignment,
    PortAssignment,
    SecretAssignment,
    ServiceAssignment,
)
from swarm_api.kinds import SERVICE
from swarm_api.naming import (
    CONFIG_KEY,
    KEPT_LOGS_KEY,
    OWN_PART,
    REGISTRY_KEY,
    SECRET_KEY,
    TASK_KEY,
    name_in_file,
    shortened,
)
from swarm_api.node_claims import machine_hostname
from swarm_api.objects_pb2 import Network, Node, PlainContainer, Service, Task, TaskStatus
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.networks import ipv4_config, is_macvlan
from swarm_api.spec.templates import TemplateError, Values, expand, values_of
from swarm_api.spec.validation_network import is_encrypted
from swarm_api.specs_pb2 import ClusterSpec, ContainerSpec
from swarm_api.types_pb2 import (
    TASK_STATE_ORPHANED,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
)

from swarm_manager.core.access.registries import sources_of
from swarm_manager.core.allocate.fixed_addresses import fixed_ipv6
from swarm_manager.core.allocate.gateways import networks_on_every_node
from swarm_manager.core.allocate.shared_ports import sharers
from swarm_manager.core.dispatch.assignment_set import NO_PART, NOTHING, Differences, NodeAssignments, Part, piece_of
from swarm_manager.core.dispatch.floating import floating_assignments
from swarm_manager.core.dispatch.log_drain import log_drain_assignments
from swarm_manager.core.dispatch.routes import routing_parts, withdrawal_assignments
from swarm_manager.core.port_ledger import vxlan_port
from swarm_manager.core.releases import serving_port
from swarm_manager.core.routes.nodes import is_routing
from swarm_manager.core.state.objects import (
    copy_of,
    has_started,
    is_assigned,
    is_live,
    is_serving,
    port_key,
    published_ports,
    stack_of,
)
from swarm_manager.core.state.snapshot import View

__all__ = ["Assignments", "aliases_of", "as_sent", "assignments_for", "is_kept", "is_serving", "needs_of", "stack_of"]

_SHORT_ID = re.compile("[0-9a-f]{12}")


def assignments_for(view: View, node_id: str) -> NodeAssignments:
    """All that a node is sent."""
    return Assignments(view).for_node(node_id)


class Assignments:
    """The assignments of any number of nodes at one snapshot; what nodes share is computed once.

    `before`: those of an earlier snapshot, whose shared parts are reused where their inputs are the same.
    """

    def __init__(self, view: View, before: "Assignments | None" = None) -> None:
        self._view = view
        self._shared: dict[str, Part] = {}
        self._reusable: dict[str, Part] = {}
        self._at_first_return: dict[str, Part] = {}
        if before is not None:
            parts = {**before._reusable, **before._shared}
            self._reusable = {network_id: part for network_id, part in parts.items() if network_id in view.networks}
            self._at_first_return = {n: part for n, part in before._at_first_return.items() if n in view.networks}
        self._routing: dict[str, Part] = routing_parts(view, {} if before is None else before._routing)
        self.differences = Differences()

    def for_node(self, node_id: str, before: NodeAssignments = NOTHING) -> NodeAssignments:
        """All that the node is sent. `before`: what it was sent last, reused where it is the same."""
        view = self._view
        if node_id not in view.nodes:
            return NOTHING
        assigned = [task for task in view.tasks_on_node(node_id).values() if is_assigned(task)]
        tasks = [task for task in assigned if is_live(task)]
        keyed_tasks = {TASK_KEY + task.id: task for task in assigned if is_live(task) or is_kept(task)}
        hostname = machine_hostname(view.nodes[node_id])
        reusable = before.tasks if before.hostname == hostname else {}
        own = {key: before.own.pieces[key] for key, t in keyed_tasks.items() if reusable.get(key) is t}
        items = [
            Assignment(key=key, task=as_sent(task, hostname)) for key, task in keyed_tasks.items() if key not in own
        ]
        items += _files(view, tasks)
        items += floating_assignments(view, node_id)
        items += log_drain_assignments(view, node_id)
        items += withdrawal_assignments(view, node_id)
        items += kept_logs_assignments(view)
        items += _registries(view, tasks)
        network_ids = {attachment.network_id for task in tasks for attachment in task.networks} | self._on_every_node
        shared = {}
        for network_id in sorted(network_ids):
            network = view.networks.get(network_id)
            if network is not None and is_macvlan(network.spec):
                items.append(_macvlan(network))
            elif network is not None and node_id in network.gateways:
                items.append(_network(view, network, node_id))
                shared[network_id] = self._shared_by_all(network)
        own.update((item.key, piece_of(item)) for item in items)
        excluded = frozenset(_gateway_key(network_id, node_id) for network_id in shared)
        routing = {name: part for name, part in self._routing.items() if part.pieces}
        if routing and is_routing(view, node_id):
            shared.update(routing)
        return NodeAssignments(Part(own), shared, keyed_tasks, excluded, hostname)

    def recognized(self, wanted: NodeAssignments, digests: Mapping[str, bytes]) -> NodeAssignments:
        """What a returning node holds of the parts that it should have, as far as its digests tell.

        Networks change while the nodes return, not least because the last leader's machine is gone.  So each is also
        recognized as it was when the first node came back.
        """
        shared = {}
        for network_id in wanted.shared.keys() & digests.keys():
            current = wanted.shared[network_id]
            for part in (self._at_first_return.setdefault(network_id, current), current):
                if part.digest == digests[network_id]:
                    shared[network_id] = part
        own = wanted.own if wanted.own.digest == digests.get(OWN_PART) else NO_PART
        return NodeAssignments(own, shared, {}, wanted.excluded)

    @cached_property
    def _on_every_node(self) -> frozenset[str]:
        return frozenset(network.id for network in networks_on_every_node(self._view))

    def _shared_by_all(self, network: Network) -> Part:
        if (part := self._shared.get(network.id)) is None:
            inputs = _inputs(self._view, network)
            part = self._reusable.get(network.id)
            if part is None or not part.is_current(inputs):
                part = Part({item.key: piece_of(item) for item in _about_network(self._view, network)}, inputs)
            self._shared[network.id] = part
        return part


def as_sent(task: Task, hostname: str = "") -> Task:
    """The task as its node is sent it, without `status` and `meta`; of one that has ended, only that."""
    if not is_live(task):
        return Task(id=task.id, desired_state=TASK_STATE_SHUTDOWN, status=TaskStatus(state=task.status.state))
    sent = copy_of(task)
    sent.ClearField("status")
    sent.ClearField("meta")
    sent.node_hostname = hostname
    return sent


def is_kept(task: Task) -> bool:
    """Whether the node keeps the container of a task that has ended: people read its log."""
    had_container = bool(task.status.container.container_id)
    return had_container and task.status.state != TASK_STATE_ORPHANED and task.desired_state < TASK_STATE_REMOVE


# The node's own


def kept_logs_assignments(view: View) -> list[Assignment]:
    """Return the bounds of kept logs, if they were set: nodes know the defaults."""
    if view.cluster is None or not view.cluster.spec.HasField("kept_logs"):
        return []
    return [Assignment(key=KEPT_LOGS_KEY, kept_logs=view.cluster.spec.kept_logs)]


def needs_of(view: View, task: Task) -> list[Assignment]:
    """Return the secrets, configs and logins of one task."""
    return [*_files(view, [task]), *_registries(view, [task])]


def _files(view: View, tasks: list[Task]) -> Iterator[Assignment]:
    """The secrets and configs that the tasks use."""
    containers = [task.spec.container for task in tasks]
    for secret_id in {reference.secret_id for container in containers for reference in container.secrets}:
        if (secret := view.secrets.get(secret_id)) is not None:
            item = SecretAssignment(id=secret_id, name=secret.spec.annotations.name)
            item.data, item.templating = secret.spec.data, secret.spec.templating
            yield Assignment(key=SECRET_KEY + secret_id, secret=item)
    for config_id in {reference.config_id for container in containers for reference in container.configs}:
        if (config := view.configs.get(config_id)) is not None:
            file = ConfigAssignment(id=config_id, name=config.spec.annotations.name)
            file.data, file.templating = config.spec.data, config.spec.templating
            yield Assignment(key=CONFIG_KEY + config_id, config=file)


def _registries(view: View, tasks: list[Task]) -> Iterator[Assignment]:
    """How the tasks' images are pulled.  Specs hold no login, so a task that moves has the latest one."""
    settings = view.cluster.spec if view.cluster else ClusterSpec()
    if not (view.secrets or settings.registry_mirrors or settings.insecure_registries):
        return
    sources = cache(partial(sources_of, view))
    for task in tasks:
        if task.spec.container.pull_policy != ContainerSpec.PULL_POLICY_NEVER:
            found = sources(task.service_annotations.name, task.spec.container.image)
            if len(found.sources) > 1 or found.sources[0].username or found.sources[0].insecure:
                yield Assignment(key=REGISTRY_KEY + task.id, registry=found)


def _network(view: View, network: Network, node_id: str) -> Assignment:
    item = NetworkAssignment(
        network_id=network.id,
        name=network.spec.annotations.name,
        vni=network.vni,
        subnet=network.subnet,
        ipv6_subnet=network.ipv6_subnet,
        fixed_ipv6=fixed_ipv6(network),
        path_mtu=network.path_mtu,
        gateway=network.gateways[node_id],
        internal=network.spec.internal,
        ingress=network.spec.ingress,
        vxlan_port=vxlan_port(view),
        driver_opts=network.spec.driver_opts,
    )
    if is_encrypted(view.cluster, network):
        item.encrypted, item.overlay_key = True, view.nodes[node_id].description.overlay_key
    if network.spec.attachable:
        item.attachable, item.attachable_range = True, network.attachable_ranges.get(node_id, "")
        item.plain_containers.extend(_plain_containers(view.nodes[node_id], network))
    return Assignment(key=f"network/{network.id}", network=item)


def _macvlan(network: Network) -> Assignment:
    item = NetworkAssignment(
        network_id=network.id,
        name=network.spec.annotations.name,
        macvlan=True,
        subnet=network.subnet,
        gateway=ipv4_config(network.spec).gateway,
        driver_opts=network.spec.driver_opts,
    )
    return Assignment(key=f"network/{network.id}", network=item)


# What all nodes of a network share


def _inputs(view: View, network: Network) -> tuple[object, ...]:
    """All of the state that `_about_network` reads: from the same objects it computes the same."""
    return (
        network,
        view.tasks_by_network.get(network.id),
        view.nodes,
        view.services,
        view.services_by_network.get(network.id),
        view.published,
        is_encrypted(view.cluster, network),
        names_unready_tasks(view),
    )


def _about_network(view: View, network: Network) -> Iterator[Assignment]:
    yield from _gateways(view, network)
    yield from _endpoints(view, network)
    if network.spec.ingress:
        yield from _ports(view, network)
    else:
        yield from _services(view, network)


def _gateways(view: View, network: Network) -> Iterator[Assignment]:
    """All gateways; each node is sent those of the others."""
    encrypted = is_encrypted(view.cluster, network)
    for node_id, address in network.gateways.items():
        if not view.node_is_gone(node_id):
            node = view.nodes[node_id]
            item = GatewayAssignment(
                network_id=network.id,
                node_id=node_id,
                address=address,
                node_address=node.status.address,
                overlay_key=node.description.overlay_key if encrypted else b"",
                attachable_range=network.attachable_ranges.get(node_id, ""),
                plain_containers=_plain_containers(node, network),
            )
            yield Assignment(key=_gateway_key(network.id, node_id), gateway=item)


def _plain_containers(node: Node, network: Network) -> list[PlainContainer]:
    return [one for one in node.description.plain_containers if one.network_id == network.id]


def _gateway_key(network_id: str, node_id: str) -> str:
    return f"gateway/{network_id}/{node_id}"


def names_unready_tasks(view: View) -> bool:
    """Say whether all nodes can answer for tasks that do not serve, so that a container's two resolvers agree."""
    return cluster_version(view.cluster) >= Release(0, 4)


def has_names(task: Task) -> bool:
    """Say whether a live task is found by its slot and host name: from just before its start until it has ended."""
    if task.of_job or task.run.stopped or task.status.container.exited:
        return False
    return task.desired_state == TASK_STATE_RUNNING or task.status.state >= TASK_STATE_STARTING


def default_hostname(task: Task) -> str:
    """Return the host name that Docker gave a started container without one: the beginning of its id."""
    if task.spec.container.hostname or not has_started(task):
        return ""
    short_id = _SHORT_ID.match(task.status.container.container_id)
    return short_id[0] if short_id else ""


def _endpoints(view: View, network: Network) -> Iterator[Assignment]:
    names_unready = names_unready_tasks(view) and not network.spec.ingress
    for task in view.tasks_in_network(network.id).values():
        joined = next(attachment for attachment in task.networks if attachment.network_id == network.id)
        if is_assigned(task) and not view.node_is_gone(task.node_id) and not joined.unclaimed:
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
            item.unready = names_unready and not item.serving and has_names(task)
            if item.serving or item.unready:
                item.hostname = _hostname_of(view, task)
            yield Assignment(key=f"endpoint/{network.id}/{task.id}", endpoint=item)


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


def _ports(view: View, network: Network) -> Iterator[Assignment]:
    for service_id in frozenset(view.published.values()):
        service = view.services[service_id]
        for port in published_ports(service).values():
            if port.published_port:
                item = PortAssignment(service_id=service_id, network_id=network.id, port=serving_port(service, port))
                item.session_affinity = service.spec.endpoint.session_affinity
                item.shared_with.extend(other.id for other in sharers(view, service, port))
                yield Assignment(key=f"port/{port_key(port)}", port=item)


def _services(view: View, network: Network) -> Iterator[Assignment]:
    for service_id in view.services_in_network(network.id):
        service = view.services[service_id]
        if not service.pending_delete or _keeps_its_name(view, service, network):
            item = ServiceAssignment(
                service_id=service_id,
                network_id=network.id,
                name=shortened(service.spec.annotations.name),  # a container's may be too long for DNS
                aliases=aliases_of(service, network.id),
                stack=stack_of(service),
                ports=[port for port in service.spec.endpoint.ports if port.name],
                virtual_ip=next((v.address for v in service.endpoint.virtual_ips if v.network_id == network.id), ""),
                session_affinity=service.spec.endpoint.session_affinity,
            )
            yield Assignment(key=f"service/{network.id}/{service_id}", service=item)


def _keeps_its_name(view: View, removed: Service, network: Network) -> bool:
    """Whether a removed service still serves its dependents in a network where no successor has taken its name."""
    if view.id_of_name(SERVICE.number, removed.spec.annotations.name) in view.services_in_network(network.id):
        return False
    members = view.tasks_in_network(network.id)
    return any(is_serving(task) and task.id in members for task in view.tasks_of_service(removed.id).values())


def aliases_of(service: Service, network_id: str) -> list[str]:
    """A service's further names in a network: the one within its stack, and those its attachment gives it."""
    name, stack = service.spec.annotations.name, stack_of(service)
    names = {alias for a in service.spec.task.networks if a.target == network_id for alias in a.aliases}
    if stack:
        names.add(name_in_file(stack, name))
    return sorted(names - {name, ""})

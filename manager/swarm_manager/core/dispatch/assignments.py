"""What each node is sent: its tasks, and what it needs to know about networks, services, secrets and configs.

A node takes part in a network while it has a live task in it, and always in ingress and attachable ones.  It is sent
the addresses of all tasks and gateways of each of its networks, and the names and virtual addresses of all services
there; that part is the same for all nodes, so `Assignments` computes it once per network (see network_part.py).
"""

from collections.abc import Mapping

from swarm_api.dispatcher_pb2 import (
    Assignment,
    NetworkAssignment,
)
from swarm_api.images.registry_logins import REGISTRY_LABEL
from swarm_api.naming import (
    KEPT_LOGS_KEY,
    OWN_PART,
)
from swarm_api.objects_pb2 import Network
from swarm_api.spec.networks import ipv4_config, is_macvlan
from swarm_api.spec.validation_network import is_encrypted

from swarm_manager.core.allocate.fixed_addresses import fixed_ipv6
from swarm_manager.core.allocate.gateways import networks_on_every_node
from swarm_manager.core.dispatch.assignment_set import (
    NO_PART,
    NOTHING,
    Differences,
    Memberships,
    NodeAssignments,
    Part,
    piece_of,
)
from swarm_manager.core.dispatch.floating import floating_assignments
from swarm_manager.core.dispatch.log_drain import log_drain_assignments
from swarm_manager.core.dispatch.network_part import (
    NetworkPart,
    gateway_key,
    network_part,
    plain_containers,
)
from swarm_manager.core.dispatch.ports import port_keys
from swarm_manager.core.dispatch.routes import routing_parts, withdrawal_assignments
from swarm_manager.core.dispatch.task_part import task_part
from swarm_manager.core.port_ledger import vxlan_port
from swarm_manager.core.rehearsal import rehearsal_assignments
from swarm_manager.core.routes.nodes import is_routing
from swarm_manager.core.state.derived import are_same, changed_ids
from swarm_manager.core.state.objects import (
    networks_of_service,
)
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.trail import differing_keys


def assignments_for(view: View, node_id: str) -> NodeAssignments:
    """All that a node is sent."""
    return Assignments(view).for_node(node_id)


class Assignments:
    """The assignments of any number of nodes at one snapshot; what nodes share is computed once.

    `before`: those of an earlier snapshot, whose shared parts are reused where their inputs are the same.
    """

    def __init__(self, view: View, before: "Assignments | None" = None) -> None:
        self._view = view
        self._shared: dict[str, Part] = {} if before is None else _still_valid(before._shared, before._view, view)
        self._latest: dict[str, NetworkPart] = {} if before is None else before._latest
        self._at_first_return: dict[str, Part] = {} if before is None else before._at_first_return
        if before is not None and before._view.networks is view.networks:
            self._on_every_node: frozenset[str] = before._on_every_node
        else:
            self._on_every_node = frozenset(network.id for network in networks_on_every_node(view))
            self._latest = {key: part for key, part in self._latest.items() if key in view.networks}
            self._at_first_return = {key: part for key, part in self._at_first_return.items() if key in view.networks}
        self._data_version: object = before._data_version if before and _has_same_data(before._view, view) else object()
        self._routing: dict[str, Part] = routing_parts(view, {} if before is None else before._routing)
        self.differences = Differences()

    def for_node(self, node_id: str, before: NodeAssignments = NOTHING) -> NodeAssignments:
        """All that the node is sent. `before`: what it was sent last, reused where it is the same."""
        view = self._view
        if node_id not in view.nodes:
            return NOTHING
        tasks = task_part(view, node_id, before.tasks, self._data_version)
        items = list(floating_assignments(view, node_id))
        items += log_drain_assignments(view, node_id)
        items += withdrawal_assignments(view, node_id)
        items += kept_logs_assignments(view)
        items += rehearsal_assignments(view)
        joined = _memberships(view, node_id, self._on_every_node.union(tasks.networks), before.memberships)
        for network_id in joined.gateway_keys.keys() - self._shared.keys():
            self._latest[network_id] = network_part(view, view.networks[network_id], self._latest.get(network_id))
            self._shared[network_id] = self._latest[network_id].part
        shared = {network_id: self._shared[network_id] for network_id in joined.gateway_keys}
        pieces = {**tasks.part.pieces, **joined.part.pieces, **{item.key: piece_of(item) for item in items}}
        own = before.own if pieces and pieces == before.own.pieces else Part(pieces)  # it keeps its digest
        routing = {name: part for name, part in self._routing.items() if part.pieces}
        if routing and is_routing(view, node_id):
            shared.update(routing)
        return NodeAssignments(own, shared, frozenset(joined.gateway_keys.values()), tasks, joined)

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
        return NodeAssignments(own, shared, wanted.excluded)


def _still_valid(parts: Mapping[str, Part], old: View, new: View) -> dict[str, Part]:
    """Return the parts of the networks that nothing between the two snapshots concerns."""
    if old.nodes is not new.nodes or old.cluster is not new.cluster:
        return {}
    stale = changed_ids(old, new, "networks") | differing_keys(old.tasks_by_network, new.tasks_by_network)
    ingress = new.ingress_network()
    for service_id in changed_ids(old, new, "services"):
        for service in filter(None, (old.services.get(service_id), new.services.get(service_id))):
            stale |= networks_of_service(service)
            if ingress is not None and port_keys(service):
                stale.add(ingress.id)
    return {network_id: part for network_id, part in parts.items() if network_id not in stale}


def _has_same_data(old: View, new: View) -> bool:
    """Say whether the old tasks get the same files and logins. None of them names a file that is new."""
    secrets, configs = changed_ids(old, new, "secrets"), changed_ids(old, new, "configs")
    if any(key in old.secrets for key in secrets) or any(key in old.configs for key in configs):
        return False
    has_new_login = any(REGISTRY_LABEL in new.secrets[key].spec.annotations.labels for key in secrets)
    has_other_previews = old.stack_follows is not new.stack_follows and _previews(old) != _previews(new)
    return old.cluster is new.cluster and not has_new_login and not has_other_previews


def _previews(view: View) -> set[str]:
    """Return the ids of the follows whose stacks have only the logins of previews."""
    return {follow.id for follow in view.stack_follows.values() if follow.HasField("preview")}


def _memberships(view: View, node_id: str, network_ids: frozenset[str], before: Memberships) -> Memberships:
    """Compute the node's own assignment for each of these networks, unless it is the same as `before`."""
    settings = (view.nodes[node_id], view.cluster)
    if not are_same(before.settings, settings):
        before = Memberships()
    networks = {key: view.networks[key] for key in network_ids if key in view.networks}
    changed = differing_keys(before.networks, networks)
    if before.settings and not changed:
        return before
    items: dict[str, Assignment | None] = {}
    gateway_keys = {network_id: key for network_id, key in before.gateway_keys.items() if network_id not in changed}
    for network_id in changed:
        network, item = networks.get(network_id), None
        if network is not None and is_macvlan(network.spec):
            item = _macvlan(network)
        elif network is not None and node_id in network.gateways:
            item = _network(view, network, node_id)
            gateway_keys[network_id] = gateway_key(network_id, node_id)
        items[f"network/{network_id}"] = item
    return Memberships(before.part.updated(items), settings, networks, gateway_keys)


def kept_logs_assignments(view: View) -> list[Assignment]:
    """Return the bounds of kept logs, if they were set: nodes know the defaults."""
    if view.cluster is None or not view.cluster.spec.HasField("kept_logs"):
        return []
    return [Assignment(key=KEPT_LOGS_KEY, kept_logs=view.cluster.spec.kept_logs)]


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
        item.plain_containers.extend(plain_containers(view.nodes[node_id], network))
    return Assignment(network=item)


def _macvlan(network: Network) -> Assignment:
    item = NetworkAssignment(
        network_id=network.id,
        name=network.spec.annotations.name,
        macvlan=True,
        subnet=network.subnet,
        gateway=ipv4_config(network.spec).gateway,
        driver_opts=network.spec.driver_opts,
    )
    return Assignment(network=item)

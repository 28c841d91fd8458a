"""What all routing nodes are sent, and no other node: one shared part for each kind of assignment."""

import hmac
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.objects_pb2 import NodeReboot
from swarm_api.releases import Release, cluster_version
from swarm_api.routing_pb2 import CertificateAssignment, ProxyAssignment, RouteAssignment
from swarm_api.spec.modes import is_scaled_to_zero, is_stopped
from swarm_api.spec.networks import HOST_NETWORK

from swarm_manager.core.certificates.needs import host_of, hosts_without_acme, shown_key
from swarm_manager.core.dispatch.assignment_set import Part, piece_of
from swarm_manager.core.routes.memo import Memo
from swarm_manager.core.routes.nodes import routing_config, routing_nodes
from swarm_manager.core.routes.pauses import rules_of
from swarm_manager.core.routes.table import WEB_ROUTE, route_table
from swarm_manager.core.routes.targets import USUAL, host_endpoints, special_targets
from swarm_manager.core.routes.web_page import PROOF_HEADER, managers_ca_pem, proxy_proof
from swarm_manager.core.state.derived import are_same
from swarm_manager.core.state.snapshot import View


class Source(NamedTuple):
    """How a part is computed. Equal inputs must give the same items; they are asked for at every commit."""

    inputs: Callable[[View], tuple[object, ...]]
    items: Callable[[View], Iterable[Assignment]]


_stopped: Memo[frozenset[str]] = Memo()


def _stopped_services(view: View) -> frozenset[str]:
    """Return the ids of the routed services that are to have no task, so that no request should wait for one."""
    if cluster_version(view.cluster) < Release(0, 8):
        return frozenset()

    def find() -> frozenset[str]:
        specs = ((key, view.services[key].spec) for key in view.route_services)
        return frozenset(key for key, spec in specs if is_stopped(spec) or is_scaled_to_zero(spec))

    return _stopped.get((view.route_services,), find)


def _route_inputs(view: View) -> tuple[object, ...]:
    of_web_page = proxy_proof(view.cluster), managers_ca_pem(view.cluster)
    return route_table(view).routes, special_targets(view), view.route_pauses, _stopped_services(view), of_web_page


def _routes(view: View) -> Iterator[Assignment]:
    special, stopped = special_targets(view), _stopped_services(view)
    for route in route_table(view).routes.values():
        targets = special.get(route.id, USUAL)
        item = RouteAssignment(
            weights=targets.weights,
            ports=targets.ports,
            addresses=sorted(targets.managers.values()),
            pauses=rules_of(view, route),
        )
        item.MergeFrom(route.assignment())
        if stopped.issuperset(route.service_ids):
            item.route.hold.FromSeconds(0)
        if route.id == WEB_ROUTE:
            item.route.request_headers[PROOF_HEADER] = proxy_proof(view.cluster)
            item.route.sticky_cookie = targets.sticky_cookie
            item.targets_ca_pem = managers_ca_pem(view.cluster)
        yield Assignment(key=f"route/{route.id}", route=item)


def _host_endpoints(view: View) -> Iterator[Assignment]:
    for task_id, endpoint in host_endpoints(view).items():
        yield Assignment(key=f"endpoint/{HOST_NETWORK}/{task_id}", endpoint=endpoint)


def _certificates(view: View) -> Iterator[Assignment]:
    for stored in view.certificates.values():
        if stored.shown:
            key = shown_key(stored)
            item = CertificateAssignment(id=stored.id, hosts=[host_of(stored)], pem=key.chain_pem + key.key_pem)
            yield Assignment(key=f"certificate/{stored.id}", certificate=item)


def _proxy(view: View) -> Iterator[Assignment]:
    table = route_table(view)
    if table.routes and view.cluster is not None:
        item = ProxyAssignment(config=table.config, cluster_id=view.cluster.id)
        item.acme_thumbprint = view.cluster.acme.thumbprint
        if item.acme_thumbprint:
            item.hosts_without_acme.extend(hosts_without_acme(view))
        # The cluster's id is public, the nanosecond of its creation is not, and neither ever changes.
        item.cookie_key = hmac.digest(view.cluster.meta.created_at.SerializeToString(), b"cookies", "sha256").hex()
        yield Assignment(key="proxy", proxy=item)


#: By the name of the field of `Assignment` that the items have, or their network: a worker finds their part by it.
SHARED = {
    "route": Source(_route_inputs, _routes),
    HOST_NETWORK: Source(lambda view: (host_endpoints(view),), _host_endpoints),
    "certificate": Source(lambda view: (view.certificates,), _certificates),
    "proxy": Source(lambda view: tuple(_proxy(view)), _proxy),
}


def _sources_in(view: View) -> tuple[object, ...]:
    """Return all objects that any of these parts is computed from."""
    of_routes = view.secrets, view.certificates, view.route_pauses
    return view.cluster, view.nodes, view.services, view.tasks, view.networks, *of_routes


def routing_parts(view: View, earlier: Mapping[str, Part]) -> dict[str, Part]:
    """Return all parts by name, including empty ones. `earlier` ones are kept if their inputs are equal."""
    parts = {}
    for name, source in SHARED.items():
        inputs, part = source.inputs(view), earlier.get(name)
        if part is None or part.inputs != inputs:
            part = Part({item.key: piece_of(item) for item in source.items(view)}, inputs)
        parts[name] = part
    return parts


def withdrawal_assignments(view: View, node_id: str) -> list[Assignment]:
    """Return the item that makes a node's health URL fail, if the node is about to reboot."""
    node = view.nodes.get(node_id)
    is_withdrawn = node is not None and node.reboot.stage in (NodeReboot.STAGE_WITHDRAWN, NodeReboot.STAGE_BOOTING)
    return [Assignment(key="withdrawn", withdrawn=True)] if is_withdrawn else []


def nodes_with_other_routing(old: View, new: View) -> set[str]:
    """Return the nodes that may be sent something else because a part or the constraints have changed."""
    if are_same(_sources_in(old), _sources_in(new)):
        return set()
    is_same = all(source.inputs(old) == source.inputs(new) for source in SHARED.values())
    if is_same and routing_config(old).constraints == routing_config(new).constraints:
        return set()
    return {*routing_nodes(old), *routing_nodes(new)}

"""Refuses writes that would take a host name or a port from its owner.

It compares the route table before and after the whole write. So it covers every way to change a service, and a deploy
may move a host name from one service to another.
"""

from collections.abc import Iterator

from google.protobuf.message import Message
from swarm_api.control_pb2 import CreateServiceResponse, DeployStackResponse, UpdateServiceResponse
from swarm_api.kinds import CLUSTER, SERVICE, name_of
from swarm_api.releases import Release, cluster_version
from swarm_api.routing._auth_address import parse_auth_address
from swarm_api.routing.hosts import wildcard_of
from swarm_api.routing.labels import has_router_labels
from swarm_api.routing.labels._forward_auth import auth_hosts
from swarm_api.store_pb2 import Change, ChangeSet
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.checks.follow_checks import calling_follow
from swarm_manager.control.checks.preview_checks import refuse_other_hosts
from swarm_manager.control.permitted import described, may_change
from swarm_manager.control.route_warnings import route_warnings
from swarm_manager.core.access.changes import state_after
from swarm_manager.core.access.container_names import are_old_and_new
from swarm_manager.core.port_ledger import cluster_ports
from swarm_manager.core.routes.own_router import own_router, reads_labels, routing_ports
from swarm_manager.core.routes.ownership import Conflict
from swarm_manager.core.routes.replicas import replica_group
from swarm_manager.core.routes.table import EffectiveRoute, route_table
from swarm_manager.core.routes.unenabled import WHAT_TO_WRITE, enabled_service, traefik_hosts, unenabled_hosts
from swarm_manager.core.state.objects import mentions_routes, stack_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import DeniedError, RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder

_MOVE_ROUTES = "move the routes with 'swarm-cli route config --http-port N --https-port N'"


def review(view: View, changes: ChangeSetBuilder, reply: Message) -> None:
    """Check any write, and add the warnings about routes to its reply."""
    change_set = changes.change_set
    if not (view.route_services or route_table(view).routes or any(map(_may_add_routes, change_set.changes))):
        return
    _let_routes_add_to_labels(view, change_set)
    after = state_after(view, change_set)
    if route_table(after) is not route_table(view):
        if (follow := calling_follow(view)) is not None and follow.HasField("preview"):
            refuse_other_hosts(after, follow)  # first, since the remedies of a conflict do not work for a preview
        _refuse_shared_ports(view, after)
        _refuse_stopping_others(view, after)
        _refuse_new_conflicts(view, after)
        _refuse_joining_others(view, after)
        _refuse_guarding_others(view, after)
        _refuse_stand_ins(view, after)
    if after.cluster is not view.cluster:
        _refuse_cluster_ports(view, after)
    service_ids = []
    if isinstance(reply, DeployStackResponse):
        service_ids = [change.id for change in reply.changes if change.kind == SERVICE.number]
    if cluster_version(view.cluster) >= Release(0, 8):
        _refuse_unenabled(view, after, set() if changes.is_rollback else {*service_ids, *_updated(view, change_set)})
    if isinstance(reply, DeployStackResponse):
        reply.warnings.extend(route_warnings(view, after, service_ids))
    elif isinstance(reply, CreateServiceResponse | UpdateServiceResponse):
        reply.warnings.extend(route_warnings(view, after, [reply.service.id]))


def _may_add_routes(change: Change) -> bool:
    return change.kind == CLUSTER.number or (change.kind == SERVICE.number and mentions_routes(change.object.service))


def _let_routes_add_to_labels(view: View, change_set: ChangeSet) -> None:
    """Let only new or changed routes add to labels: beside a stored route that replaces them, they may be stale."""
    for change in change_set.changes:
        old, new = view.services.get(change.id), change.object.service
        if not (new.spec.routes and has_router_labels(new.spec)):
            continue
        if old is None or old.spec.routes != new.spec.routes or not has_router_labels(old.spec):
            new.routes_add_to_labels = True


def _updated(view: View, change_set: ChangeSet) -> Iterator[str]:
    """Yield the ids of the services that get other containers. Scaling and restarts are no deploys."""
    for change in change_set.changes:
        old = view.route_services.get(change.id)
        if old is not None and old.spec.task.container != change.object.service.spec.task.container:
            yield change.id


def _refuse_unenabled(before: View, after: View, deployed_ids: set[str]) -> None:
    """Refuse to deploy or to open a rule that the cluster's former Traefik has probably ignored."""
    has_other_routes = route_table(after) is not route_table(before)
    for service in after.route_services.values():
        is_deployed = service.id in deployed_ids
        if not (is_deployed or has_other_routes) or not (hosts := unenabled_hosts(after, service)):
            continue
        if not is_deployed and set(hosts) <= set(traefik_hosts(before, service.id)):
            continue
        if (enabled := enabled_service(after)) is None:
            return
        raise RefusedError(
            f"The Traefik rule of {described(after, service)} may not be meant to be public, because it lacks "
            f"traefik.enable, unlike {described(after, enabled)}; {WHAT_TO_WRITE}."
        )


def _refuse_shared_ports(before: View, after: View) -> None:
    known = {route.id for route in route_table(before).suspended}
    route = next((route for route in route_table(after).suspended if route.id not in known), None)
    if route is None or (router := own_router(after)) is None:
        return
    port = next(port for port in routing_ports(after) if router.id in after.services_by_port.get(port, ()))
    raise RefusedError(
        f"Port {port.removeprefix('tcp/')} cannot both be published by {described(after, router)} and serve the routes "
        f"of {_owner(after, route)}",
        Remedy(
            action="Replace the published port with a route, publish another port, or serve routes on other ports.",
            cli=f"replace the published port with a route, publish another port, or {_MOVE_ROUTES}",
        ),
    )


def _refuse_stopping_others(before: View, after: View) -> None:
    """A router on the routes' port stops all routes from labels, which amounts to a change of their services."""
    if (router := own_router(after)) is None:
        return
    is_allowed = may_change(before)
    for route in route_table(before).routes.values():
        if route.is_from_label and not is_allowed(before.services[route.service_id]):
            raise DeniedError(
                f"The port that {described(after, router)} publishes would stop the routes of {_owner(before, route)}, "
                "which you may not update; replace the published port with a route, or publish another port."
            )


def _refuse_joining_others(before: View, after: View) -> None:
    """A new route on a host takes requests from the services that are there, which amounts to a change of them.

    The names alone do not settle this: the service `shop_eu` is in the namespace `shop`, and in `shop_eu`.
    """
    known = _hosts_of_services(before)
    claims = _hosts_of_services(after)
    gained = {host for _, host in claims - known}
    overlapping = gained | set(map(wildcard_of, gained))
    is_allowed = may_change(before)
    for service_id, host in sorted(known & claims):
        is_shared = host in overlapping or wildcard_of(host) in gained
        if service_id and is_shared and not is_allowed(holder := before.services[service_id]):
            raise DeniedError(
                f"The route would share its host name with {described(before, holder)}, which you may not update; "
                "choose another host name."
            )


def _hosts_of_services(view: View) -> set[tuple[str, str]]:
    routes = (route for route in route_table(view).routes.values() if not route.guarded_namespace)
    return {(service_id, host) for route in routes for service_id in route.service_ids for host in route.route.hosts}


def _refuse_guarding_others(before: View, after: View) -> None:
    """Anyone who takes the name of an authentication service or its middleware decides who enters its routes."""
    is_allowed = may_change(before)
    old_routes = route_table(before).routes
    for route in route_table(after).routes.values():
        old = old_routes.get(route.id)
        if old is None or old.auth_service_id == route.auth_service_id or _has_chosen(after, old, route):
            continue
        owners = (before.services[key] for key in (old.service_id, old.auth_service_id) if key)
        if not any(map(is_allowed, owners)):
            raise DeniedError(
                f"This would change which service authenticates the visitors of {_owner(before, old)}, which you may "
                "not update; give the service or its middleware another name, or have an admin deploy it."
            )


def _has_chosen(after: View, old: EffectiveRoute, new: EffectiveRoute) -> bool:
    """Say whether the route's address already had the service's own name, which only one namespace can take."""
    if not (new.auth_service_id and old.route.HasField("forward_auth")):
        return False
    asked = after.services[new.auth_service_id]
    may_be_short = old.stack and not stack_of(asked)
    return not may_be_short and parse_auth_address(old.route.forward_auth.address).host == name_of(asked)


def _refuse_stand_ins(before: View, after: View) -> None:
    """The removal of an authentication service must not leave its routes to a namesake in another stack."""
    old_routes = route_table(before).routes
    for route in route_table(after).routes.values():
        old = old_routes.get(route.id)
        if old is None or not (old.auth_service_id and route.auth_service_id):
            continue
        asked, stand_in = before.services[old.auth_service_id], after.services[route.auth_service_id]
        is_removed = asked.id not in after.services or after.services[asked.id].pending_delete
        is_unchanged = before.services[old.service_id].spec == after.services[route.service_id].spec
        if is_removed and is_unchanged and stack_of(asked) != stack_of(stand_in):
            raise RefusedError(
                f"Without {described(before, asked)}, a namesake outside its stack would authenticate the visitors of "
                f"{_owner(after, route)}; change or remove that route first."
            )


def _refuse_cluster_ports(before: View, after: View) -> None:
    old, new = cluster_ports(before), cluster_ports(after)
    for port in filter(new.__contains__, routing_ports(after)):
        if port not in routing_ports(before) or (port not in old and route_table(after).routes):
            raise RefusedError(
                f"Port {port.removeprefix('tcp/')} cannot be both for routes and {new[port]}; choose another port."
            )


def _refuse_new_conflicts(before: View, after: View) -> None:
    """Labels that begin to count may conflict with each other: that must not keep anyone from removing a router."""
    old = route_table(before)
    known = {(conflict.host, conflict.loser.id) for conflict in old.conflicts}
    labels_begin = reads_labels(after) and not reads_labels(before)
    for conflict in route_table(after).conflicts:
        loser = conflict.loser
        if loser.id in old.routes and conflict.host in old.routes[loser.id].route.hosts:
            if conflict.is_outbid:
                _require_may_displace(before, conflict)
                continue
            raise _refusal(after, Conflict(conflict.held, conflict.holder, loser))
        if _is_handed_on(before, after, conflict):
            continue
        if (conflict.host, loser.id) not in known and not (labels_begin and loser.is_from_label):
            raise _refusal(after, conflict)


def _require_may_displace(before: View, conflict: Conflict) -> None:
    if not may_change(before)(before.services[conflict.loser.service_id]):
        raise DeniedError(
            f"The host name {conflict.host} belongs to {_owner(before, conflict.loser)}, which you may not update; "
            "choose another, or have an admin deploy this."
        )


def _is_handed_on(before: View, after: View, conflict: Conflict) -> bool:
    """Say whether compose recreates the holder. The new container gets the route when the old one is removed."""
    old, new = (after.services.get(route.service_id) for route in (conflict.holder, conflict.loser))
    if old is None or new is None:
        return False
    are_replicas = "" != replica_group(old) == replica_group(new)
    return (are_replicas or are_old_and_new(old, new)) and may_change(before)(old)


def _refusal(view: View, conflict: Conflict) -> RefusedError:
    claimant, holder = _owner(view, conflict.loser), _owner(view, conflict.holder)
    if conflict.is_about_path:
        are_siblings = "" != conflict.loser.stack == conflict.holder.stack and claimant != holder
        how = " (with --remove-orphans or --prune, if the file no longer has one of the two)" if are_siblings else ""
        return RefusedError(
            f"The route {conflict.host}{conflict.loser.route.path} of {claimant} is already a route of {holder}",
            Remedy(
                action="Choose another host name or path, or remove that route or its service first.",
                cli=f"choose another host name or path, or remove that route first{how}.",
            ),
        )
    relation, way = "overlaps one of", "remove that route first"
    if conflict.held == conflict.host:
        relation = "belongs to"
        if conflict.holder.service_id and conflict.loser.service_id:
            way = "take it over with a higher priority on a route for all its paths"
    elif _is_login_path(view, conflict.loser if conflict.host.startswith("*") else conflict.holder):
        way = "name each host in place of the wildcard: an authentication service may have paths on those that ask it"
    return RefusedError(
        f"The host name {conflict.host} of {claimant} {relation} {holder}, and only the services of one stack or "
        f"namespace can share a host name; choose another, or {way}."
    )


def _is_login_path(view: View, route: EffectiveRoute) -> bool:
    service = view.services.get(route.service_id)
    return bool(service and route.route.path.strip("/") and auth_hosts(service.spec))


def _owner(view: View, route: EffectiveRoute) -> str:
    return described(view, view.services[route.service_id]) if route.service_id else "the web page"

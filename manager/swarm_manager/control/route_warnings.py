"""What a write's reply says about labels without effect, and about routes that will not answer."""

from collections.abc import Iterable, Iterator

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service

from swarm_manager.control.certificate_warnings import certificate_warnings
from swarm_manager.control.permitted import described
from swarm_manager.core.certificates.needs import SECRET, needs_of
from swarm_manager.core.routes.declared import declared, why_unreachable
from swarm_manager.core.routes.foreign_guards import foreign_guard_warnings
from swarm_manager.core.routes.nodes import routing_nodes
from swarm_manager.core.routes.own_router import own_router, reads_labels
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.routes.twin_names import twin_of
from swarm_manager.core.routes.unenabled import traefik_hosts, unenabled_hosts
from swarm_manager.core.state.snapshot import View
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.lookup import first_few

_MAX_WARNINGS = 50  # the state remembers replies


def route_warnings(before: View, after: View, service_ids: Iterable[str]) -> list[str]:
    """Return the warnings about these services, and about routes of others that the write ends."""
    services = [after.route_services[service_id] for service_id in service_ids if service_id in after.route_services]
    warnings = list(_about_cluster(before, after, services))
    warnings += dict.fromkeys(_about_takeovers(before, after))
    warnings += dict.fromkeys(_about_new_twins(before, after, {service.id for service in services}))
    for service in services:
        texts = dict.fromkeys([*_about_service(after, service), *_about_exposure(before, after, service)])
        warnings += (f"Service {name_of(service)}: {text}" for text in texts)
    if (more := len(warnings) - _MAX_WARNINGS) > 1:
        warnings[_MAX_WARNINGS:] = [
            f"There are {more} more warnings; 'swarm-cli route inspect' shows those of a route."
        ]
    return warnings


def _about_cluster(before: View, after: View, services: list[Service]) -> Iterator[str]:
    router = own_router(after)
    if router is not None and route_table(before).routes:
        yield (
            f"The cluster's proxy stops, because {described(after, router)} takes its port: the labels of all services "
            "make no routes any more."
        )
    if services and route_table(after).routes and not routing_nodes(after):
        yield "No node meets the constraints for routing nodes, so no route answers; see 'swarm-cli route config'."
    if reads_labels(after):
        return
    routes = (route for service in services for route in declared(after, service, with_labels=True).routes)
    if not (names := sorted({route.service for route in routes if route.is_from_label})):
        return
    labels = f"The router labels of {first_few(names)}"
    if router is not None:
        yield f"{labels} make no routes here: they are left to {described(after, router)}, which has the routes' port."
    else:
        yield f"{labels} make no routes, because labels are off; 'swarm-cli route config --labels on' turns them on."


def _about_takeovers(before: View, after: View) -> Iterator[str]:
    for conflict in route_table(after).conflicts:
        host, old = conflict.host, route_table(before).routes.get(conflict.loser.id)
        if not conflict.is_outbid or old is None or host not in old.route.hosts:
            continue
        yield f"{host} goes to another namespace with all its paths; the routes of {old.service} for it stand by."
        had, gets = needs_of(before).get(host), needs_of(after).get(host)
        if had and (gets is None or gets.origin not in (had.origin, SECRET)):
            yield f"{host} does not keep its certificate, because the new routes have other settings for it."


def _about_new_twins(before: View, after: View, written_ids: set[str]) -> Iterator[str]:
    if route_table(after) is route_table(before):
        return
    old_routes = route_table(before).routes
    for route in route_table(after).routes.values():
        old = old_routes.get(route.id)
        if old is None or old == route or route.service_id in written_ids or not (twin := twin_of(after, route)):
            continue
        if twin != twin_of(before, old):
            effect = "is closed" if route.closed else "gives way to guards"
            yield f"A route of {described(after, after.services[route.service_id])} {effect}: {twin.clause}."


def _about_exposure(before: View, after: View, service: Service) -> Iterator[str]:
    """Warn once of a rule that a Traefik with `exposedByDefault=false` would have ignored."""
    if (hosts := unenabled_hosts(after, service)) and not traefik_hosts(before, service.id):
        yield (
            f"Its labels make {first_few(hosts)} public, although they lack traefik.enable. If your Traefik left such "
            "services alone, set traefik.enable=false."
        )


def _about_wide_guards(view: View, service: Service) -> Iterator[str]:
    table = route_table(view)
    own = table.of_service(service.id)
    stacks: dict[str, set[str]] = {}
    for route in own:
        if route.guarded_namespace:
            effect = f"{route.source} also {'closes' if route.closed else 'guards'} {route.route.path or '/'}"
            stacks.setdefault(effect, set()).add(route.guarded_namespace)
    for effect, names in stacks.items():
        listed = f": {', '.join(sorted(names))}" if grants(view).may_all("get", SERVICE.noun) else ""
        yield f"{effect} on the hosts of other stacks{listed}."
    hosts = {host for route in own if not route.guarded_namespace for host in route.route.hosts}
    for route in table.routes.values():
        if route.guarded_namespace and (host := route.route.hosts[0]) in hosts:
            yield f"Another stack has a guard for many hosts, which takes requests for {host}{route.route.path}."


def _about_service(view: View, service: Service) -> Iterator[str]:
    table = route_table(view)
    wanted = declared(view, service, with_labels=reads_labels(view))
    yield from wanted.warnings
    of_labels = {route.closed for route in wanted.routes} - {why_unreachable(service.spec)}
    yield from foreign_guard_warnings(view, service)
    yield from _about_wide_guards(view, service)
    routes = [route for route in table.of_service(service.id) if not route.guarded_namespace]
    for route in routes:
        if not route.closed and (twin := twin_of(view, route)):
            yield f"Traefik would drop {route.source}, as {twin.clause}. Here it gives way to guards; rename one."
        is_explained = route.is_from_label and route.closed in of_labels
        if route.closed and not is_explained:
            yield f"{route.route.hosts[0]}{route.route.path} refuses all requests. {route.closed}"
    yield from certificate_warnings(view, routes)
    for conflict in table.conflicts:
        if conflict.loser.service_id == service.id:
            yield f"{conflict.host}{conflict.loser.route.path} is not routed to it, because another route has it."

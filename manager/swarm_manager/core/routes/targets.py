"""Where a route's requests go, if not in equal shares to one port of its service's tasks."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from fractions import Fraction
from itertools import chain

from swarm_api.addresses import is_ip, join_address, split_address
from swarm_api.dispatcher_pb2 import EndpointAssignment
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.releases import node_version
from swarm_api.spec.networks import HOST_NETWORK, uses_host_network
from swarm_api.spec.routing_config import HTTP_PORT
from swarm_api.spec.task_template import container_fields

from swarm_manager.core.releases import specs_of_tasks
from swarm_manager.core.routes.declared import EffectiveRoute, declared
from swarm_manager.core.routes.held_guards import place_of
from swarm_manager.core.routes.host_network import may_reach_nodes, reserved_ports
from swarm_manager.core.routes.kept_targets import target_of
from swarm_manager.core.routes.memo import KeyedMemo, Memo
from swarm_manager.core.routes.table import WEB_ROUTE, RouteTable, route_table
from swarm_manager.core.state.derived import TasksOf
from swarm_manager.core.state.objects import is_assigned, is_live, is_serving
from swarm_manager.core.state.snapshot import Tasks, View

DEFAULT_WEIGHT, _MAX_WEIGHT = 100, 256
_WEB_COOKIE = "raftswarm_manager"
_SETTLED = frozenset({UpdateStatus.STATE_COMPLETED, UpdateStatus.STATE_ROLLBACK_COMPLETED})


@dataclass(frozen=True, slots=True)
class Targets:
    """What is special about the targets of one route."""

    weights: Mapping[str, int] = field(default_factory=dict)  # by task id
    ports: Mapping[str, int] = field(default_factory=dict)  # by task id
    managers: Mapping[str, str] = field(default_factory=dict)  # IP:PORT of the web page, by node id
    sticky_cookie: str = ""  # of the web page


USUAL = Targets()
_of_images: KeyedMemo[Targets] = KeyedMemo()
_targets: Memo[dict[str, Targets]] = Memo()
_host_routes: Memo[list[EffectiveRoute]] = Memo()
_on_hosts: Memo[dict[str, EndpointAssignment]] = Memo()
_routed_tasks = TasksOf()


def routed_tasks(view: View) -> Mapping[str, Tasks]:
    """Return the tasks behind all routes, by service. It is the same object while only other tasks change."""
    return _routed_tasks.of(view, route_table(view).service_ids)


def special_targets(view: View) -> Mapping[str, Targets]:
    """Return the targets that are not `USUAL`, by the id of their route."""
    table = route_table(view)
    if not table.routes:
        return {}
    inputs = table, view.route_services, routed_tasks(view), view.nodes
    return _targets.get(inputs, lambda: dict(_special(view, table)))


def host_endpoints(view: View) -> dict[str, EndpointAssignment]:
    """Return the routed tasks in the host's network by id, each with the address of its node."""
    table = route_table(view)
    routes = _host_routes.get(
        (table, view.route_services, view.cluster),
        lambda: [route for route in table.routes.values() if may_reach_nodes(view, route)],
    )
    return _on_hosts.get((table, routes, view.tasks, view.nodes), lambda: _host_endpoints(view, routes))


def _host_endpoints(view: View, routes: list[EffectiveRoute]) -> dict[str, EndpointAssignment]:
    if not routes:  # the reserved ports take a look at every node
        return {}
    # A task may have another port than its route: that of its image, or one from before an update.
    special, reserved = special_targets(view), reserved_ports(view)
    left_out = {
        task_id
        for route in routes
        for task_id in view.tasks_of_service(route.service_id)
        if f"tcp/{special.get(route.id, USUAL).ports.get(task_id, route.route.port)}" in reserved
    }
    tasks = (task for route in routes for task in view.tasks_of_service(route.service_id).values())
    return {
        task.id: EndpointAssignment(
            task_id=task.id,
            network_id=HOST_NETWORK,
            address=view.nodes[task.node_id].status.address,
            node_id=task.node_id,
            service_id=task.service_id,
            serving=is_serving(task),
        )
        for task in tasks
        if task.id not in left_out and _is_on_host(view, task)
    }


def tasks_of_route(view: View, route: EffectiveRoute) -> list[Task]:
    """Return all tasks of the route's services."""
    return [task for service_id in route.service_ids for task in view.tasks_of_service(service_id).values()]


def canary_weights(percent: int, canaries: int, others: int) -> tuple[int, int]:
    """Return the weight of each canary and of each other task, so that the canaries get this share together."""
    canary, other = percent * others, (100 - percent) * canaries
    ratio = Fraction(min(canary, other), max(canary, other))
    low, high = max(ratio, Fraction(1, _MAX_WEIGHT)).limit_denominator(_MAX_WEIGHT).as_integer_ratio()
    return (low, high) if canary < other else (high, low)


def _special(view: View, table: RouteTable) -> Iterator[tuple[str, Targets]]:
    if (web := table.routes.get(WEB_ROUTE)) is not None and not web.closed:
        yield WEB_ROUTE, _web_targets(view, web.route.port)
    for service in view.route_services.values():
        old_tasks = _from_before_update(view, service)
        weights = _weights(view, service, old_tasks) if old_tasks else {}
        own_routes = _routes_of_tasks(view, service, with_labels=table.config.read_labels) if old_tasks else {}
        for route in table.of_service(service.id):
            targets = _image_targets(view, route) if route.takes_image_port else USUAL
            if old_tasks:
                targets = _by_release(view, route, own_routes, Targets(weights, targets.ports))
            if route.id in service.kept_targets:
                targets = _with_kept_target(view, service, route, targets)
            if targets.weights or targets.ports:
                yield route.id, targets


def _with_kept_target(view: View, service: Service, route: EffectiveRoute, usual: Targets) -> Targets:
    ports = dict(usual.ports)
    for task in filter(is_live, view.tasks_of_service(service.id).values()):
        ports[task.id] = target_of(service, route.id, task, ports.get(task.id, route.route.port))
    return Targets(usual.weights, _other_ports(route, ports))


def _image_targets(view: View, route: EffectiveRoute) -> Targets:
    inputs = route, *map(view.tasks_of_service, route.service_ids)
    return _of_images.get(
        route.id, inputs, lambda: Targets(ports=_other_ports(route, _image_ports(tasks_of_route(view, route))))
    )


def _other_ports(route: EffectiveRoute, ports: Mapping[str, int]) -> dict[str, int]:
    return {task_id: port for task_id, port in ports.items() if port != route.route.port}


def _image_ports(tasks: Sequence[Task]) -> dict[str, int]:
    """Return the port of each live task for routes that name none.

    Until a task shows which port it uses, it gets the exposed one, or 80 if other tasks with that one used 80.
    """
    reports = {task.id: task.status.container.image_port for task in tasks}
    unused = {report.exposed for report in reports.values() if report.confirmed == HTTP_PORT}
    ports = {}
    for task in filter(is_live, tasks):
        report = reports[task.id]
        port = report.confirmed or (HTTP_PORT if report.exposed in unused else report.exposed)
        ports[task.id] = port if 0 < port < 2**16 else HTTP_PORT
    return ports


def _is_on_host(view: View, task: Task) -> bool:
    has_node = is_live(task) and is_assigned(task) and not view.node_is_gone(task.node_id)
    return has_node and uses_host_network(task.spec) and is_ip(view.nodes[task.node_id].status.address)


def _web_targets(view: View, port: int) -> Targets:
    """Keep a browser with one manager while their versions differ, because each has only its own page's scripts.

    At other times a cookie would only hold a browser at a manager that hangs.
    """
    managers = _web_addresses(view, port)
    versions = {node_version(view.nodes[node_id]) for node_id in managers}
    return Targets(managers=managers, sticky_cookie=_WEB_COOKIE if len(versions) > 1 else "")


def _web_addresses(view: View, port: int) -> dict[str, str]:
    managers = (node for node in view.nodes.values() if node.manager_address and not view.node_is_gone(node.id))
    addresses = {}
    for node in managers:
        if ip := next(filter(is_ip, (split_address(node.manager_address)[0], node.status.address)), ""):
            addresses[node.id] = join_address(ip, port)
    return addresses


def _from_before_update(view: View, service: Service) -> dict[str, Task]:
    """Return the live tasks whose containers differ from the service's spec."""
    if not service.history or service.update_status.state in _SETTLED:
        return {}
    tasks = filter(is_live, view.tasks_of_service(service.id).values())
    older = [task for task in tasks if task.spec != service.spec.task]
    wanted = container_fields(service.spec.task) if older else None
    return {task.id: task for task in older if container_fields(task.spec) != wanted}


def _weights(view: View, service: Service, old_tasks: Mapping[str, Task]) -> dict[str, int]:
    """Weigh the tasks for a canary in percent. A canary of a number of tasks gets the share of these tasks anyway."""
    percent = 0 if service.canary.promoted else service.canary.share.percent
    tasks = view.tasks_of_service(service.id).values()
    serving = {task.id for task in tasks if is_serving(task) and not view.node_is_gone(task.node_id)}
    canaries = serving - old_tasks.keys()
    if not (percent and canaries and canaries < serving):
        return {}
    canary, other = canary_weights(percent, len(canaries), len(serving - canaries))
    return {task_id: canary if task_id in canaries else other for task_id in serving}


def _routes_of_tasks(view: View, service: Service, *, with_labels: bool) -> dict[str, Sequence[EffectiveRoute]]:
    """Return, by task id, the routes of each live task's own release."""
    specs = specs_of_tasks(service, list(filter(is_live, view.tasks_of_service(service.id).values())))
    return {key: declared(view, service, with_labels=with_labels, spec=spec).routes for key, spec in specs.items()}


def _by_release(
    view: View, route: EffectiveRoute, own_routes: Mapping[str, Sequence[EffectiveRoute]], usual: Targets
) -> Targets:
    """Give each task the port of its release. One whose release names none gets no requests while others serve."""
    of_images = _image_ports(tasks_of_route(view, route))
    ports = {}
    for task_id, routes in own_routes.items():
        if (own := _counterpart(route, routes)) is not None:
            ports[task_id] = of_images[task_id] if own.takes_image_port else own.route.port
    weights = dict(usual.weights)
    if any(is_serving(task) and not view.node_is_gone(task.node_id) for task in map(view.tasks.__getitem__, ports)):
        weights |= dict.fromkeys(own_routes.keys() - ports.keys(), 0)
    return Targets(weights, _other_ports(route, {**usual.ports, **ports}))


def _counterpart(route: EffectiveRoute, routes: Sequence[EffectiveRoute]) -> EffectiveRoute | None:
    """Return the route of a release that is for the same requests, or else for the same port."""
    forwarding = [other for other in routes if not other.route.HasField("redirect")]
    same = (other for other in forwarding if other.id == route.id)
    places = {place_of(host, route.route) for host in route.route.hosts}
    at_place = (other for other in forwarding if places & {place_of(host, other.route) for host in other.route.hosts})
    at_port = (other for other in forwarding if other.route.port == route.route.port)
    return next(chain(same, at_place, at_port), None)

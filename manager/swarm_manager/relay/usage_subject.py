"""Whose history of CPU and memory a caller wants and may see, which nodes have it, and what its limits are."""

from collections.abc import Sequence
from dataclasses import dataclass

from swarm_api.defaults import USAGE_POINTS, USAGE_STEP_S
from swarm_api.kinds import NODE, SERVICE, STACK, TASK
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Task
from swarm_api.readings_pb2 import WatchUsageHistoryRequest
from swarm_api.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING, Resources

from swarm_manager.control.permitted import find, require
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.routes.nodes import routing_nodes
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, NotFoundError
from swarm_manager.rpc.authorization import grants

#: The state forgets tasks that were scaled away, and only their nodes remember them. Up to so many are all asked.
MAX_NODES_ALL_ASKED = 50


@dataclass(frozen=True, slots=True)
class Subject:
    """A stack, service, task or node, as nodes are asked for it."""

    ids: frozenset[str]  # of the series to add up
    nodes: frozenset[str]  # those that are known to have a share
    limits: Resources
    other_nodes: frozenset[str] = frozenset()  # those that may have one


def subject_of(view: View, request: WatchUsageHistoryRequest, now_s: float) -> Subject:
    """Find what the request names. Raises BadRequestError, NotFoundError and DeniedError."""
    if request.node:
        node = find(view, NODE, request.node)
        return Subject(frozenset([node.id]), frozenset([node.id]), node.description.resources)
    if request.task:
        task = find(view, TASK, request.task)
        return Subject(frozenset([task.id]), frozenset([task.node_id]) - {""}, task.spec.resources.limits)
    if request.service:
        service = find(view, SERVICE, request.service)
        require(view, ["get"], "task", permission_name(service))
        return _of_services(view, [service], now_s)
    if request.route:
        return _of_route(view, request.route)
    if request.stack:
        return _of_services(view, _services_of_stack(view, request.stack), now_s)
    raise BadRequestError("whose usage? name a stack, a service, a task or a node")


def _of_route(view: View, route_id: str) -> Subject:
    route = route_table(view).routes.get(route_id)
    if route is None or not grants(view).may("get", "service", route.service):
        raise NotFoundError("There is no route with this id.")
    require(view, ["get"], "task", route.service)
    return Subject(frozenset([route_id]), frozenset(routing_nodes(view)), Resources())


def _services_of_stack(view: View, stack: str) -> list[Service]:
    allowed = grants(view)
    services = [
        service
        for service in view.services.values()
        if service.spec.annotations.labels.get(STACK_LABEL) == stack
        and allowed.may("get", "task", permission_name(service))
    ]
    if not services:
        find(view, STACK, stack)  # an empty stack has an empty history, and an unknown one is refused
    return services


def _of_services(view: View, services: Sequence[Service], now_s: float) -> Subject:
    tasks = [task for service in services for task in view.tasks_of_service(service.id).values()]
    started = [task for task in tasks if task.node_id and task.status.state >= TASK_STATE_STARTING]
    running = [task for task in started if task.status.state <= TASK_STATE_RUNNING]
    recent = [task for task in started if task.status.timestamp.seconds > now_s - USAGE_POINTS * USAGE_STEP_S]
    return Subject(
        ids=frozenset(service.id for service in services),
        nodes=frozenset(task.node_id for task in (*running, *recent)),
        limits=_total_limits([task for task in running if not view.node_is_gone(task.node_id)]),
        other_nodes=frozenset(view.nodes if len(view.nodes) <= MAX_NODES_ALL_ASKED else ()),
    )


def _total_limits(tasks: Sequence[Task]) -> Resources:
    limits = [task.spec.resources.limits for task in tasks]
    return Resources(
        nano_cpus=_total([limit.nano_cpus for limit in limits]),
        memory_bytes=_total([limit.memory_bytes for limit in limits]),
    )


def _total(limits: Sequence[int]) -> int:
    """Add up limits. One task without a limit leaves the whole without one."""
    return min(sum(limits), 2**63 - 1) if all(limits) else 0

"""The condition that a route has no task. The overview shows only its cause, as a problem of the service or a node."""

from collections.abc import Iterator
from itertools import chain

from swarm_api.alert_state_pb2 import RouteFault
from swarm_api.overview_pb2 import SEVERITY_BUSY, SEVERITY_NONE
from swarm_api.states import is_wanted

from swarm_manager.core.orchestrate.volumes.volume_moves import awaits_move
from swarm_manager.core.overview.picture import Picture
from swarm_manager.core.overview.problems import Finding
from swarm_manager.core.overview.route_faults import SLOW_START_NS, UNREACHABLE
from swarm_manager.core.overview.route_problems import fault_finding
from swarm_manager.core.overview.route_status import without_targets
from swarm_manager.core.routes.hidden import hidden_by
from swarm_manager.core.routes.pauses import is_paused
from swarm_manager.core.routes.table import EffectiveRoute, route_table
from swarm_manager.core.routes.targets import tasks_of_route
from swarm_manager.core.state.objects import is_serving
from swarm_manager.core.state.times import SECOND_NS, ns

_RECOVERED_NS = 30 * SECOND_NS  # a task that crashes in a loop serves for moments


def routes_without_tasks(picture: Picture) -> Iterator[Finding]:
    """Yield one finding for a service, with its shortest URL: `/admin is down` would hide that the whole site is."""
    longest_first = sorted(_of_each_route(picture), key=lambda finding: -len(finding.problem.title))
    yield from {finding.problem.id: finding for finding in longest_first}.values()


def _of_each_route(picture: Picture) -> Iterator[Finding]:
    """Yield a finding for each route without a ready task, unless its service is stopped, moving or still starting."""
    table = route_table(picture.moment.view)
    hidden = hidden_by(table)
    for route in chain.from_iterable(map(table.of_service, picture.unquiet)):
        needs_task = route.service_id and not (route.closed or route.route.HasField("redirect") or route.id in hidden)
        if needs_task and (fault := _lack_of_tasks(picture, route)) is not None:
            yield fault_finding(picture.moment.view, route, fault)


def _lack_of_tasks(picture: Picture, route: EffectiveRoute) -> RouteFault | None:
    view, now_ns = picture.moment.view, picture.moment.now_ns
    problems = {problem.kind for problem, _ in picture.services[route.service_id].findings}
    tasks = list(filter(is_wanted, tasks_of_route(view, route)))
    ready = [task for task in tasks if is_serving(task) and not view.node_is_gone(task.node_id)]
    if "task_failing" in problems:
        ready = [task for task in ready if now_ns - ns(task.status.running_since) >= _RECOVERED_NS]
    if ready or is_paused(view, route) or any(awaits_move(view, task) for task in tasks):
        return None
    judgement, remedy = without_targets(view, route, now_ns)
    is_young = all(now_ns - ns(task.meta.created_at) < SLOW_START_NS for task in tasks)
    is_starting = judgement.severity == SEVERITY_BUSY and is_young and not problems
    if judgement.severity == SEVERITY_NONE or is_starting:
        return None
    return RouteFault(state=UNREACHABLE, reason=judgement.reason, remedy=remedy)

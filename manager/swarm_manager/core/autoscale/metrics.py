"""Which readings the nodes are asked for, and the metrics that their answers amount to."""

from collections.abc import Mapping, Sequence
from statistics import fmean
from typing import NamedTuple

from swarm_api.defaults import LISTEN_TIMEOUT_S, USAGE_STEP_S
from swarm_api.node_readings_pb2 import FollowReadingsRequest, ReadingsPart
from swarm_api.objects_pb2 import Service, Task
from swarm_api.types_pb2 import PortConfig

from swarm_manager.core.autoscale.rules import Metric
from swarm_manager.core.routes.nodes import routing_nodes
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import proven_since_ns
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns, seconds_ns

_STEPS = 3  # a metric is the mean of so many of the latest points
_LATE_STEPS = 2
_STEP_NS = seconds_ns(USAGE_STEP_S)


class Survey(NamedTuple):
    """The questions for one metric."""

    questions: Mapping[str, FollowReadingsRequest]  # by node
    blank: Metric  # without any answer
    steps: int = _STEPS


def surveys(view: View, service: Service, now_ns: int) -> list[Survey]:
    """Return a survey for each target of the service; none while no task is ready, for more would not help."""
    ready = list(filter(view.is_ready, view.tasks_of_service(service.id).values()))
    found = []
    if ready and service.spec.autoscale.nano_cpus:
        found.append(_of_cpu(view, service, ready, now_ns))
    if ready and service.spec.autoscale.requests:
        found.append(_of_requests(view, service, ready))
    return found


def _of_cpu(view: View, service: Service, ready: Sequence[Task], now_ns: int) -> Survey:
    """Count only steps that began after all of the measured tasks had started: a start takes CPU, but is no load."""
    publishes_tcp = any(port.protocol == PortConfig.PROTOCOL_TCP for port in service.spec.endpoint.ports)
    is_server = publishes_tcp or bool(route_table(view).of_service(service.id))
    whole_steps = {task.id: (now_ns - _start_ends_ns(task, is_server=is_server)) // _STEP_NS - 1 for task in ready}
    measured = [task for task in ready if whole_steps[task.id] > 0]
    questions: dict[str, FollowReadingsRequest] = {}
    for task in measured:
        questions.setdefault(task.node_id, FollowReadingsRequest()).ids.append(task.id)
    blank = Metric("cores", service.spec.autoscale.nano_cpus / 1e9, 0.0, len(measured))
    return Survey(questions, blank, min([_STEPS, *(whole_steps[task.id] for task in measured)]))


def _start_ends_ns(task: Task, *, is_server: bool) -> int:
    """Return when the task's start is over. In a first deploy, one without a health check is proven before that."""
    sockets = task.status.container.sockets
    if not sockets.decide:
        return proven_since_ns(task)
    start_s = LISTEN_TIMEOUT_S if is_server and not sockets.ports else sockets.opened_after_s
    return max(proven_since_ns(task), ns(task.status.running_since) + seconds_ns(start_s))


def _of_requests(view: View, service: Service, ready: Sequence[Task]) -> Survey:
    route_ids = [route.id for route in route_table(view).of_service(service.id)]
    question = FollowReadingsRequest(ids=route_ids, of_routes=True)
    nodes = [node_id for node_id in routing_nodes(view) if route_ids and not view.node_is_gone(node_id)]
    blank = Metric("requests a second", service.spec.autoscale.requests, 0.0, len(ready))
    return Survey(dict.fromkeys(nodes, question), blank)


def metric_of(survey: Survey, answers: Mapping[str, ReadingsPart]) -> Metric:
    """Add up the answers, which are by node. The metric has failed unless every node that was asked has a reading."""
    loads = [_load(question, answers.get(node_id), survey.steps) for node_id, question in survey.questions.items()]
    return survey.blank._replace(total=sum(filter(None, loads)), has_failed=not loads or None in loads)


def _load(question: FollowReadingsRequest, answer: ReadingsPart | None, steps: int) -> float | None:
    if answer is None or answer.now_ms // (1000 * USAGE_STEP_S) - answer.last_step > _LATE_STEPS:
        return None
    if question.of_routes:  # a route has gaps until its first request on that node
        return sum(max(count, 0) for count in answer.points.arrivals[-steps:]) / (steps * USAGE_STEP_S)
    millicpus = [point for point in answer.points.millicpus[-steps:] if point >= 0]
    return fmean(millicpus) / 1000 if millicpus else None

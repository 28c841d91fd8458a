"""The order of problems and of alerts."""

from collections.abc import Callable, Sequence
from typing import TypeVar

from swarm_api.alert_state_pb2 import Alert
from swarm_api.overview_pb2 import SEVERITY_ERROR, Problem

from swarm_manager.core.overview.problem_kinds import is_rejected_replacement

T = TypeVar("T")

#: The kinds of errors with which something does not run or answer now. Others, such as a failed backup, are risks.
_OF_MACHINES = frozenset({"node_down", "engine", "kernel", "journal", "proxy", "floating_address"})
_OF_SERVICES = frozenset(
    {"route_down", "route_failing", "route_closed"}
    | {"data_lost", "task_failed", "task_failing", "task_unhealthy", "task_unready"}
    | {"no_node", "no_address", "replicas_missing"}
)


def ranked(items: Sequence[T], problem_of: Callable[[T], Problem | Alert]) -> list[T]:
    """Put outages before other errors, those before warnings, and each consequence behind its cause."""
    in_order = sorted(items, key=lambda item: _urgency(problem_of(item)))
    places = {problem_of(item).id: place for place, item in reversed(list(enumerate(in_order)))}

    def group(item: T) -> tuple[int, bool]:
        problem = problem_of(item)
        is_consequence = bool(problem.cause_id) and problem.cause_id in places
        return places[problem.cause_id if is_consequence else problem.id], is_consequence

    return sorted(in_order, key=group)


def _urgency(problem: Problem | Alert) -> list[bool]:
    is_error = problem.is_error if isinstance(problem, Alert) else problem.severity == SEVERITY_ERROR
    marks = (
        problem.kind == "quorum_lost",
        is_error,
        isinstance(problem, Problem) and is_rejected_replacement(problem),
        problem.kind == "node_down" and bool(problem.down_services),
        problem.kind in _OF_MACHINES,
        problem.kind in _OF_SERVICES or bool(problem.down_services),
    )
    return [not mark for mark in marks]

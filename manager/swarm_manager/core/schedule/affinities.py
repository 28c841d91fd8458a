"""Affinities: rules about the tasks that a task wants, or does not want, on its own node.

Only tasks that should run count, without those that another one replaces: otherwise a replacement that starts first
could not run where the old task is.  The tasks of the service itself count as they are placed, so `service != web` on
web itself means at most one task per node.

A hard anti-affinity holds in both directions: no task is placed next to a service that refuses its company.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Task
from swarm_api.spec.affinities import AffinityError, Rule, parse_affinity

from swarm_manager.core.access.container_names import is_temporary, project_of
from swarm_manager.core.data.folders import owner_of
from swarm_manager.core.data.sharing import ANY_SLOT
from swarm_manager.core.schedule.nodes import NodeInfo, placed_tasks
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

_by_rules = Lookup(SERVICE, lambda service: ["affinities"] if service.spec.task.placement.affinities else [])


@dataclass(frozen=True, slots=True)
class AffinityMatch:
    """An affinity of the task being placed, and the number of matching tasks on each node."""

    rule: Rule
    on_node: Callable[[NodeInfo], int]
    is_first: bool  # the rule matches the service itself, which has no task yet

    def is_met(self, info: NodeInfo) -> bool:
        """Whether the node satisfies the affinity."""
        return (self.on_node(info) == 0) is self.rule.anti


def match_affinities(view: View, task: Task) -> list[AffinityMatch]:
    """The task's affinities, hard and soft. An affinity that cannot be parsed matches no node."""
    return [_match(view, task, rule) for rule in _rules(task)]


def _rules(task: Task) -> Iterator[Rule]:
    for affinity in task.spec.placement.affinities:
        if task.replaces and project_of(task.spec) and is_temporary(affinity.pattern):
            continue  # docker-compose 1 asks for the node of the old container, and then removes that
        try:
            yield parse_affinity(affinity)
        except AffinityError:
            yield Rule("an affinity that cannot be read", anti=False, soft=False, matches=lambda _: False)


def _match(view: View, task: Task, rule: Rule) -> AffinityMatch:
    counts: Counter[str] = Counter()
    matches_itself = rule.matches(_any_of_service(task))
    for service_id, tasks in view.tasks_by_service.items():
        if service_id == task.service_id and matches_itself:
            continue
        if rule.anti and _are_service_and_its_run(view, task, service_id):
            continue
        counts.update(other.node_id for other in placed_tasks(tasks.values()) if rule.matches(other))
    on_node = (lambda info: counts[info.id] + info.of_service) if matches_itself else (lambda info: counts[info.id])
    is_first = matches_itself and not counts and not any(placed_tasks(view.tasks_of_service(task.service_id).values()))
    return AffinityMatch(rule, on_node, is_first)


def _are_service_and_its_run(view: View, task: Task, service_id: str) -> bool:
    """Say whether one is a one-off job of the other. It is no replica, so what keeps replicas apart leaves it alone."""
    other = view.services.get(service_id)
    if other is None or not (task.spec.one_off or other.spec.task.one_off):
        return False
    return owner_of(task.service_annotations.name, task.spec) == owner_of(other.spec.annotations.name, other.spec.task)


def _any_of_service(task: Task) -> Task:
    sample = copy_of(task)
    sample.id, sample.slot = "", ANY_SLOT
    return sample


def services_avoiding(view: View, task: Task) -> Iterator[tuple[str, frozenset[str]]]:
    """The name and the nodes of each other service whose hard anti-affinity matches the task."""
    sample = _any_of_service(task)
    for service in sorted(_by_rules.find(view, "affinities"), key=name_of):
        if service.id == task.service_id or _are_service_and_its_run(view, task, service.id):
            continue
        rules = _rules(Task(spec=service.spec.task))
        if any(rule.anti and not rule.soft and rule.matches(sample) for rule in rules):
            tasks = view.tasks_of_service(service.id).values()
            yield service.spec.annotations.name, frozenset(other.node_id for other in placed_tasks(tasks))

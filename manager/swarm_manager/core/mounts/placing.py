"""The one choice of the node on which folders begin, for the services of a deploy and for containers."""

from collections import Counter
from collections.abc import Collection, Sequence
from copy import copy
from dataclasses import dataclass, field
from typing import NamedTuple

from swarm_api.objects_pb2 import Service, Task

from swarm_manager.core.schedule.filters import admits, filters_for, soft_rules
from swarm_manager.core.schedule.nodes import NodeInfo, demand_of
from swarm_manager.core.state.snapshot import View


@dataclass(frozen=True, slots=True)
class Pulls:
    """What draws tasks to a node. Each counts, by node id, how many reasons of its kind there are."""

    needed: Counter[str]  #: it has what they cannot do without
    related: Counter[str]  #: it has folders inside or around theirs
    running: Counter[str] = field(default_factory=Counter)
    preferred: Counter[str] = field(default_factory=Counter)  #: their new folders belong next to one of its own
    near: Counter[str] = field(default_factory=Counter)  #: it has the parents of their paths
    home: Counter[str] = field(default_factory=Counter)  #: it has their project


class _NodeRank(NamedTuple):
    """The highest is the best. Data come first, then whether the tasks can run there, then wishes, then the load."""

    needed: int
    related: int
    has_answered: bool = False
    is_open: bool = False
    running: int = 0
    fitting: int = 0
    preferred: int = 0
    granted_wishes: int = 0
    near: int = 0
    home: int = 0
    room: int = 0


class NodeChooser:
    """Ranks the nodes, and remembers the load of what was given to them."""

    def __init__(self, view: View, answered: Collection[str]) -> None:
        self._view, self._answered = view, answered
        self._infos = {key: NodeInfo(key, facts, view.load_of(key)) for key, facts in view.facts.items()}

    def ranked(self, tasks: Sequence[Task], pulls: Pulls) -> list[str]:
        """Return all nodes, the best one for these tasks together first. A removed one counts if it has their files."""
        needs = [(filters_for(self._view, task), demand_of(task)) for task in tasks]
        wishes = [wish for task in tasks for wish in soft_rules(task, ())]

        def rank(node_id: str) -> _NodeRank:
            if node_id not in self._infos:
                return _NodeRank(pulls.needed[node_id], pulls.related[node_id])
            trial, fitting = copy(self._infos[node_id]), 0
            for filters, demand in needs:
                trial.of_service = 0
                fitting += admits(trial, filters)
                trial.take(demand)
            return _NodeRank(
                needed=pulls.needed[node_id],
                related=pulls.related[node_id],
                has_answered=node_id in self._answered,
                is_open=not trial.facts.refusal,
                running=pulls.running[node_id],
                fitting=fitting,
                preferred=pulls.preferred[node_id],
                granted_wishes=sum(wish(trial) for wish in wishes),
                near=pulls.near[node_id],
                home=pulls.home[node_id],
                room=-trial.tasks,
            )

        removed = sorted(pulls.related.keys() - self._infos.keys())
        return sorted([*sorted(self._infos, key=self._view.name_of_node), *removed], key=rank, reverse=True)

    def give(self, node_id: str, task: Task) -> None:
        """Count the task on the node."""
        self._infos[node_id].take(demand_of(task))


def first_task(service: Service) -> Task:
    """Return as much of the service's first task as the scheduler's filters read."""
    task = Task(service_id=service.id, service_annotations=service.spec.annotations, spec=service.spec.task, slot=1)
    task.endpoint.spec.CopyFrom(service.spec.endpoint)
    return task

"""Which tasks to move to even out the load: computed from task counts, one move after the other.

Theory of operation
    A move must even out the first thing that it changes: the branches of the service's spread preferences, then the
    service's tasks per node, then all tasks per node.  "Even out" means that the source has at least two more than the
    target; with one more, the move would only swap them.  So each move lowers the sum of the squared counts, and the
    moves come to an end, no matter who makes them and how often a new leader starts over.

    Only tasks that should run count; a task that is being replaced counts where its replacement goes.
"""

import heapq
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from swarm_api.objects_pb2 import Node, Service, Task
from swarm_api.specs_pb2 import Placement
from swarm_api.types_pb2 import TASK_STATE_RUNNING

from swarm_manager.core.schedule.affinities import match_affinities
from swarm_manager.core.schedule.filters import admits, filters_for, soft_rules
from swarm_manager.core.schedule.nodes import NodeInfo, demand_of, placed_tasks
from swarm_manager.core.schedule.preferences import branch_of, preference_keys
from swarm_manager.core.state.snapshot import View

#: A node gets no further task while this many of its tasks do not run yet.
MAX_STARTING = 4
#: The number of the emptiest nodes that are considered for each move.
_MAX_TARGETS = 16


class Move(NamedTuple):
    """A task, and the node that its replacement is to run on."""

    task: Task
    to_node_id: str


class Balance:
    """The tasks that should run on each node, updated with each move."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._infos = {i: NodeInfo(i, facts, view.load_of(i)) for i, facts in view.facts.items()}
        #: Tasks that do not run yet, by node.
        self.starting: Counter[str] = Counter()
        tasks: Counter[str] = Counter()
        for task in placed_tasks(view.tasks.values()):
            tasks[task.node_id] += 1
            self.starting[task.node_id] += task.status.state < TASK_STATE_RUNNING
        for info in self._infos.values():
            info.tasks = tasks[info.id]

    def moves(
        self, service: Service, movable: Sequence[Task], min_gain: int, may_take: Callable[[Node], bool]
    ) -> Iterator[Move]:
        """The moves for a service, the one that gains most first.

        `min_gain`: how many more tasks in total the source must have than the target, if the service itself is spread
        evenly already. `may_take`: whether a node may get tasks now.
        """
        if not movable:
            return
        spread = _Spread(self._view, service, self._infos)
        remaining: dict[str, list[Task]] = {task.node_id: [] for task in movable}
        for task in sorted(movable, key=lambda t: t.slot):
            remaining[task.node_id].append(task)
        while found := spread.best_move([n for n, tasks in remaining.items() if tasks], min_gain, may_take):
            source, target = found
            spread.move(source, target)
            self.starting[target.id] += 1
            yield Move(remaining[source.id].pop(), target.id)


class _Spread:
    """The distribution of one service over the nodes."""

    def __init__(self, view: View, service: Service, infos: dict[str, NodeInfo]) -> None:
        sample = Task(service_id=service.id, spec=service.spec.task, service_annotations=service.spec.annotations)
        sample.endpoint.spec.CopyFrom(service.spec.endpoint)
        self._infos = infos
        self._demand = demand_of(sample)
        for info in infos.values():
            info.of_service = info.failures = 0
        for task in placed_tasks(view.tasks_of_service(service.id).values()):
            if (info_of_task := infos.get(task.node_id)) is not None:
                info_of_task.of_service += 1
        affinities = match_affinities(view, sample)
        self._filters = filters_for(view, sample, affinities)
        self._soft_rules = soft_rules(sample, affinities)
        keys = preference_keys(service.spec.task.placement)
        self._branches = {info.id: branch_of(info.facts.node, keys) for info in infos.values()} if keys else {}
        self._tasks_in: Counter[tuple[str, ...]] = Counter()
        for info in infos.values():
            self._count(info, info.of_service)

    def _count(self, info: NodeInfo, tasks: int) -> None:
        branch = self._branches.get(info.id, ())
        for depth in range(len(branch)):
            self._tasks_in[branch[: depth + 1]] += tasks

    def best_move(
        self, from_ids: Sequence[str], min_gain: int, may_take: Callable[[Node], bool]
    ) -> tuple[NodeInfo, NodeInfo] | None:
        """The fullest source and the emptiest target between which a move evens out the load; None if there is none."""
        sources = sorted((self._infos[i] for i in from_ids if i in self._infos), key=self._fullness, reverse=True)
        targets = (
            info
            for info in self._infos.values()
            if not (info.facts.refusal or info.facts.has_network_faults)
            and may_take(info.facts.node)
            and admits(info, self._filters)
        )
        for target in heapq.nsmallest(_MAX_TARGETS, targets, key=self._fullness):
            for source in sources:
                if source is not target and self._evens_out(source, target, min_gain):
                    return source, target
        return None

    def _fullness(self, info: NodeInfo) -> tuple[list[int], int, int, str]:
        branch = self._branches.get(info.id, ())
        in_branches = [self._tasks_in[branch[: depth + 1]] for depth in range(len(branch))]
        return (in_branches, info.of_service, info.tasks, info.id)

    def _evens_out(self, source: NodeInfo, target: NodeInfo, min_gain: int) -> bool:
        if sum(not is_met(target) for is_met in self._soft_rules) > sum(
            not is_met(source) for is_met in self._soft_rules
        ):
            return False
        here, there = self._branches.get(source.id, ()), self._branches.get(target.id, ())
        for depth in range(len(here)):
            if here[: depth + 1] != there[: depth + 1]:
                difference = self._tasks_in[here[: depth + 1]] - self._tasks_in[there[: depth + 1]]
                if difference != 1:
                    return difference > 1
        difference = source.of_service - target.of_service
        return difference > 1 if difference != 1 else source.tasks - target.tasks >= min_gain

    def move(self, source: NodeInfo, target: NodeInfo) -> None:
        """Count a move. The reservation stays on both nodes: the task runs on both for a while."""
        target.take(self._demand)
        source.tasks -= 1
        source.of_service -= 1
        self._count(target, 1)
        self._count(source, -1)


def is_spread(view: View, service: Service) -> bool:
    """Whether the service's strategy is spread: the others want an uneven load."""
    default = view.cluster.spec.default_strategy if view.cluster is not None else Placement.STRATEGY_SPREAD
    return (service.spec.task.placement.strategy or default or Placement.STRATEGY_SPREAD) == Placement.STRATEGY_SPREAD

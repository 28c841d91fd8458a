"""Assigns tasks to nodes: filters the nodes, ranks them, and explains why a task finds none.

Tasks made from the same spec are placed together: the nodes are filtered once, and a heap yields the best one for each.
"""

import heapq
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from swarm_api.images.image_names import listed_name, local_name
from swarm_api.objects_pb2 import OBJECT_KIND_TASK, Task, TaskStatus
from swarm_api.spec.networks import needs_no_network, uses_host_network
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_ASSIGNED,
    TASK_STATE_FAILED,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
)

from swarm_manager.core.allocate.gateways import GatewayRoom
from swarm_manager.core.data.folders import folders_to_make, tied_folders
from swarm_manager.core.data.inherited_mounts import inherits, without_deleted_volumes
from swarm_manager.core.data.pinning import pins_from_start
from swarm_manager.core.data.project_folders import begins_together, nodes_of_fellow_writers
from swarm_manager.core.data.sharing import new_volumes
from swarm_manager.core.data.takeover import Takeovers
from swarm_manager.core.data.volumes import expected_data, has_claimed_volume, node_with_folders, record_volumes
from swarm_manager.core.schedule.affinities import match_affinities
from swarm_manager.core.schedule.filters import Filter, admits, explain, filters_for, soft_rules, with_current_placement
from swarm_manager.core.schedule.first_copies import suits_other_users
from swarm_manager.core.schedule.network_faults import avoid_faults
from swarm_manager.core.schedule.nodes import Demand, NodeInfo, demand_of
from swarm_manager.core.schedule.other_slots import avoid_given_up_copies, avoid_other_slots
from swarm_manager.core.schedule.preferences import Tree, preference_keys
from swarm_manager.core.schedule.projects import preferred_node
from swarm_manager.core.schedule.strategies import FAILURES_TO_AVOID, Strategy, strategy_for, with_soft_rules
from swarm_manager.core.schedule.ways_out import way_out
from swarm_manager.core.state.node_resources import IN_MAINTENANCE, NO_LOAD, PAUSED, NodeFacts, lacks_only_networks
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns
from swarm_manager.core.state.transaction import Transaction

#: How long a task's failure counts against its node.
RECENT_NS = 300 * SECOND_NS

#: A failure says little about the node, a rejection (no such image, bad mount) a lot.
_WEIGHTS: dict[int, int] = {TASK_STATE_FAILED: 1, TASK_STATE_REJECTED: FAILURES_TO_AVOID}


def place(txn: PlanningTransaction, tasks: Iterable[Task]) -> list[Task]:
    """Assign each task to a node, or set the reason why not in its status. Return the assigned tasks."""
    groups: dict[tuple[str, int, int, str], list[Task]] = {}
    # No other may take the room of an outgoing task, or that of a slot on the node that has its data.
    for waiting in sorted(tasks, key=lambda task: (not task.turn, not has_claimed_volume(txn, task))):
        task, alone = (without_deleted_volumes(txn, waiting), waiting.id) if inherits(waiting) else (waiting, "")
        if task.turn and task.spec.placement.max_replicas:  # only its own outgoing task makes room for it
            alone = task.id
        slot = task.slot if _has_own_data(txn, task) else 0
        groups.setdefault((task.service_id, task.spec_version.index, slot, alone), []).append(task)
    if not groups:
        return []
    placer = _Placer(txn)
    for group in groups.values():
        placer.place_group(group)
    successors = [task.id for group in groups.values() for task in group if task.turn]
    return placer.assigned + [task for task_id in successors for task in _place_in_advance(txn, txn.tasks[task_id])]


def _place_in_advance(txn: PlanningTransaction, task: Task) -> list[Task]:
    """Give a task that found no node the room of the task that will stop for it."""
    old = None if is_assigned(task) else outgoing_task(txn, task)
    if old is None:
        return []
    placer = _Placer(txn)
    placer.place_instead_of(old, task)
    return placer.assigned


def outgoing_task(view: View, task: Task) -> Task | None:
    """Return the task that runs on while this one waits for its turn (orchestrate/slots/turns.py)."""
    old = view.tasks.get(task.replaces) if task.turn and task.desired_state < TASK_STATE_RUNNING else None
    return old if old is not None and is_wanted(old) else None


def waiting_successor(view: View, task: Task) -> Task | None:
    """Return the task that waits for its turn while this one runs on."""
    fellows = view.tasks_of_service(task.service_id).values()
    return next((new for new in fellows if new.replaces == task.id and outgoing_task(view, new) is not None), None)


def _has_own_data(view: View, task: Task) -> bool:
    if not task.spec.container.mounts:
        return False
    is_tied = any(tied_folders(view, task.service_annotations.name, task.spec, task.slot))
    return is_tied or pins_from_start(task.spec) or bool(node_with_folders(view, task))


def _is_open_to(task: Task, facts: NodeFacts) -> bool:
    return not facts.refusal or (lacks_only_networks(facts) and needs_no_network(task.spec))


class _Placer:
    """The nodes as they fill up during one plan. Only nodes that hold or get a task of a service are kept."""

    def __init__(self, txn: PlanningTransaction) -> None:
        self.assigned: list[Task] = []
        self._group: dict[str, dict[str, Task]] = {}  # assigned tasks of the current group, by node and id
        self._txn = txn
        self._kept: dict[str, NodeInfo] = {}
        self._gateways = GatewayRoom(txn)
        self._takeovers = Takeovers(txn)
        self._facts = txn.facts
        self._loads = txn.loads  # from before the scheduling: `NodeInfo`s count what it adds

    def place_group(self, tasks: Sequence[Task]) -> None:
        """Place tasks of one service that were made from the same spec."""
        first = with_current_placement(self._txn, tasks[0])
        self._count_service(first.service_id, {task.id for task in tasks})
        affinities = match_affinities(self._txn, first)
        filters, demand = filters_for(self._txn, first, affinities, self._gateways), demand_of(first)
        pinned: list[Task] = []
        free: list[Task] = []
        for task in tasks:
            if home := self._home(task, filters):
                self._assign(task, home, demand)
            else:
                (pinned if task.node_id else free).append(task)
        if self._group:  # affinities must see where those are
            self._finish_group(first)
            if pinned or free:
                self.place_group([*pinned, *free])
            return
        if len(free) > 1 and begins_together(self._txn, first):
            for task in (*pinned, *free):  # each follows those before it
                self.place_group([task])
            return
        if len(free) > 1 and any(affinity.is_first for affinity in affinities):
            self.place_group([*pinned, free[0]])
            self.place_group(free[1:])  # they follow the first one
            return
        for task in pinned:
            info = self._info(task.node_id)
            if info is not None and _is_open_to(task, info.facts) and admits(info, filters):
                self._assign(task, info, demand)
            else:
                self._report([task], explain([info] if info is not None else [], filters))
        if free:
            filters += self._precautions(first, filters)
            cluster = self._txn.cluster
            default = cluster.spec.default_strategy if cluster is not None else 0
            image = listed_name(local_name(first.spec.container))
            strategy = strategy_for(first.spec.placement.strategy, default, first.id, image)
            if suspects := self._txn.suspects:
                strategy = with_soft_rules(strategy, [lambda info: info.id not in suspects])
            if preferred := preferred_node(self._txn, first.spec):
                strategy = with_soft_rules(strategy, [lambda info: info.id == preferred])
            rules = soft_rules(first, affinities)
            if fellows := nodes_of_fellow_writers(self._txn, first):
                rules.append(lambda info: info.id in fellows)
            if previous := node_with_folders(self._txn, first):
                rules.append(lambda info: info.id == previous)
            strategy = with_soft_rules(strategy, rules)
            strategy = with_soft_rules(strategy, suits_other_users(self._txn, first))
            if needs_no_network(first.spec):  # a node whose kernel cannot run networks is the last resort
                strategy = with_soft_rules(strategy, [lambda info: not info.facts.refusal])
            if keys := preference_keys(first.spec.placement):
                self._place_in_branches(free, filters, demand, Tree(keys, strategy))
            else:
                self._place_free(free, filters, demand, strategy)
        self._finish_group(first)

    def place_instead_of(self, old: Task, task: Task) -> None:
        """Assign the task to the node of the old one, if it fits there once that has ended."""
        info = self._info(old.node_id)
        if info is None or (not _is_open_to(task, info.facts) and self._home_over_reboot(task) is None):
            return
        if _has_room_without(self._txn, task, old):
            self._assign(task, info, demand_of(task))
            self._finish_group(task)

    def _finish_group(self, first: Task) -> None:
        if first.spec.container.mounts:
            tasks = [task for assigned in self._group.values() for task in assigned.values()]
            record_volumes(self._txn, tasks)
            for task in tasks:
                task.data.extend(expected_data(self._txn, task))
        self._txn.assign_tasks(self._group)
        self._group = {}

    def _info(self, node_id: str | None) -> NodeInfo | None:
        """The node, kept from now on; None if it does not exist."""
        if node_id is None:
            return None
        info = self._kept.get(node_id)
        if info is None and (facts := self._facts.get(node_id)) is not None:
            info = self._kept[node_id] = NodeInfo(node_id, facts, self._loads.get(node_id, NO_LOAD))
        return info

    def _home(self, task: Task, filters: Sequence[Filter]) -> NodeInfo | None:
        """The node on which the task stays without a choice among all: for a reboot, or for its container."""
        if task.replaces and (home := self._home_over_reboot(task)) and admits(home, filters):
            return home
        owner = self._takeovers.owner_to_follow(task)
        if owner is None or (home := self._info(owner.node_id)) is None:
            return None
        if task.spec.container.mounts and any(new_volumes(self._txn, task.spec)):  # all their users have a say
            return None
        if home.facts.refusal or home.id in self._txn.suspects or not admits(home, self._precautions(task, filters)):
            return None
        return home if admits(home, filters) or _has_room_without(self._txn, task, owner) else None

    def _precautions(self, task: Task, filters: Sequence[Filter]) -> list[Filter]:
        """Further filters for a task that may choose its node: against faults, and data that are not its own."""
        further = avoid_given_up_copies(self._txn, task)
        further += avoid_faults(self._txn, task, self._all(), [*filters, *further])
        further += avoid_other_slots(self._txn, task, self._all(), [*filters, *further])
        return further

    def _home_over_reboot(self, task: Task) -> NodeInfo | None:
        """The node of the task that this one replaces, if it keeps the task over a reboot, as in maintenance."""
        old = self._txn.tasks.get(task.replaces)
        if old is None or task.node_id not in ("", old.node_id) or old.status.state == TASK_STATE_REJECTED:
            return None
        info = self._info(old.node_id)
        if info is None or info.facts.has_network_faults:
            return None
        # A rolling reboot pauses the node first, and a database that crashes meanwhile must not wait for that to end.
        reboot = self._txn.nodes[info.id].reboot
        is_before_reboot = info.facts.refusal == PAUSED and reboot.stage == reboot.STAGE_MOVING
        stays = is_before_reboot and old.service_id not in reboot.moved_service_ids
        return info if stays or info.facts.refusal == IN_MAINTENANCE else None

    def _all(self) -> Iterator[NodeInfo]:
        """Every node; those that are not kept are made on the fly."""
        kept, loads = self._kept, self._loads
        for node_id, facts in self._facts.items():
            yield kept.get(node_id) or NodeInfo(node_id, facts, loads.get(node_id, NO_LOAD))

    def _count_service(self, service_id: str, placing: set[str]) -> None:
        """Count the service's tasks and recent failures on each node; tasks that are being replaced do not count."""
        for kept in self._kept.values():
            kept.of_service = kept.failures = 0
        tasks = [task for task in self._txn.tasks_of_service(service_id).values() if task.node_id or task.replaces]
        coming = (task for task in tasks if not task.turn or is_assigned(task) or task.id in placing)
        replaced = {task.replaces for task in coming if task.desired_state <= TASK_STATE_RUNNING}
        replacements = {task.replaces: task for task in tasks if task.replaces}
        for task in tasks:
            if (info := self._info(task.node_id)) is None:
                continue
            if is_live(task):
                wanted = task.desired_state <= TASK_STATE_RUNNING and task.id not in replaced
                info.of_service += wanted and is_assigned(task)
            elif _counts_against_node(task, replacements.get(task.id), self._txn.now_ns):
                info.failures += _WEIGHTS.get(task.status.state, 0)

    def _place_in_branches(self, tasks: Sequence[Task], filters: Sequence[Filter], demand: Demand, tree: Tree) -> None:
        """Assign each task to the best node of the branch that has the fewest tasks of the service."""
        tree.count(self._kept.values())
        for candidate in self._all():
            if _is_open_to(tasks[0], candidate.facts) and admits(candidate, filters):
                tree.offer(candidate)
        dynamic = [test for test in filters if not test.is_static]
        shared = [test for test in filters if test.is_shared]
        for number, task in enumerate(tasks):
            info = self._info(tree.take())
            while info is not None and not admits(info, shared):
                info = self._info(tree.take())
            if info is None:
                self._report(tasks[number:], explain(self._all(), filters))
                return
            self._assign(task, info, demand)
            tree.add_task(info)
            if admits(info, dynamic):
                tree.offer(info)

    def _place_free(self, tasks: Sequence[Task], filters: Sequence[Filter], demand: Demand, strategy: Strategy) -> None:
        """Assign each task to the best node. A task uses up one candidate at most, so `len(tasks)` of them suffice."""
        heap = self._best(tasks, filters, strategy)
        dynamic = [test for test in filters if not test.is_static]
        shared = [test for test in filters if test.is_shared]
        for number, task in enumerate(tasks):
            if shared and heap and not admits(heap[0][-1], shared):
                heap = self._best(tasks[number:], filters, strategy)
            if not heap:
                self._report(tasks[number:], explain(self._all(), filters))
                return
            info: NodeInfo = heap[0][-1]
            self._kept[info.id] = info
            self._assign(task, info, demand)
            if not dynamic or admits(info, dynamic):
                heapq.heapreplace(heap, (*strategy(info), info.id, info))
            else:
                heapq.heappop(heap)

    def _best(self, tasks: Sequence[Task], filters: Sequence[Filter], strategy: Strategy) -> list[tuple[Any, ...]]:
        """A heap of the best nodes that may take one of the tasks; each node is the last item of its entry."""
        candidates = (
            (*strategy(info), info.id, info)
            for info in self._all()
            if _is_open_to(tasks[0], info.facts) and (not filters or admits(info, filters))
        )
        return heapq.nsmallest(len(tasks), candidates)

    def _assign(self, task: Task, info: NodeInfo, demand: Demand) -> None:
        info.take(demand)
        self._gateways.take(info.id, task.networks)
        new = self._txn.copy_task(task)
        new.node_id = info.id
        if task.spec.container.mounts:
            new.folders_to_make.extend(folders_to_make(self._txn, new))
        status = new.status
        status.state = TASK_STATE_ASSIGNED
        status.timestamp.CopyFrom(self._txn.now)
        status.message = "assigned to a node"
        status.waiting_for = TaskStatus.WAITING_FOR_NOTHING
        status.err = ""
        self._group.setdefault(info.id, {})[new.id] = new
        self.assigned.append(new)

    def _report(self, tasks: Iterable[Task], reason: str) -> None:
        for task in tasks:
            advice = way_out(self._txn, task) if task.spec.container.mounts else ""
            self._txn.set_waiting(task, TaskStatus.WAITING_FOR_NODE, f"{reason} {advice}".rstrip())


def _counts_against_node(ended: Task, replacement: Task | None, now_ns: int) -> bool:
    """Whether the task ended recently, and before it was replaced.

    A node that returns after a power cut reports all its old tasks as failed, which says nothing about new ones.
    """
    if ended.status.interrupted:
        return False
    ended_ns = ns(ended.status.timestamp)
    return ended_ns > now_ns - RECENT_NS and (replacement is None or ended_ns <= ns(replacement.meta.created_at))


def waits_for_node(task: Task) -> bool:
    """Whether the scheduler found no node for the task."""
    return task.status.state < TASK_STATE_ASSIGNED and task.status.waiting_for == TaskStatus.WAITING_FOR_NODE


def fits_without(view: View, task: Task, other: Task) -> bool:
    """Whether the node of the other task could take the task if that one had ended."""
    facts = view.facts.get(other.node_id)
    return facts is not None and _is_open_to(task, facts) and _has_room_without(view, task, other)


def _has_room_without(view: View, task: Task, other: Task) -> bool:
    if not (is_live(other) and is_assigned(other)) or task.node_id not in ("", other.node_id):
        return False
    without = Transaction(view)
    ended = copy_of(other)
    ended.status.state = TASK_STATE_SHUTDOWN
    without.put(OBJECT_KIND_TASK, ended)
    facts = view.facts[other.node_id]
    if uses_host_network(other.spec):  # the node cannot tell its ports from those of other programs
        facts = facts._replace(listening=frozenset())
    info = NodeInfo(other.node_id, facts, without.load_of(other.node_id))
    siblings = without.tasks_of_service(task.service_id).values()
    info.of_service = sum(
        1 for t in siblings if t.node_id == other.node_id and t.desired_state <= TASK_STATE_RUNNING and is_live(t)
    )
    return admits(info, filters_for(without, with_current_placement(view, task)))

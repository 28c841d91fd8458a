"""Asks the disruption budgets whether nodes may change now.

A change is refused for the tasks that it takes down and that nothing brings back: those that no other node can take,
and all on a node that goes into maintenance or is removed.  Tasks that can move are no reason to refuse, because each
waits for its turn (`orchestrate/slots/healing.py`).
"""

from collections.abc import Callable, Iterator

from swarm_api.objects_pb2 import Node, Service, Task
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_MAINTENANCE, UpdateConfig

from swarm_manager.core.node_changes.impact import NodeChanges, impact
from swarm_manager.core.node_changes.trial import reconciler_on_trial
from swarm_manager.core.orchestrate.slots.budget import Blocked, blocked, has_budget
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.slots.healing import order_of_moving
from swarm_manager.core.state.snapshot import View

_Sees = Callable[[Service], bool]


def blockers(view: View, changes: NodeChanges, sees: _Sees = lambda _: True) -> list[str]:
    """Return a sentence for each budget that forbids making these changes together."""
    disturbed = disturbed_tasks(view, changes)
    if not disturbed:
        return []
    stopping = _stopping_for_good(view, changes)
    lost = [task for task in disturbed if task.id in stopping or _takes_all(view, task.node_id, changes[task.node_id])]
    sentences = []
    for service_id in sorted({task.service_id for task in lost}):
        tasks = [task for task in (*lost, *stopping.values()) if task.service_id == service_id]
        if obstacle := blocked(view, tasks):
            sentences.append(f"{describe_blocked(obstacle, sees)}.")
    return sorted(set(sentences))


def delays(view: View, changes: NodeChanges, sees: _Sees) -> list[str]:
    """Return a sentence for each budget that is used up, so that tasks which stop before they move have to wait."""
    sentences = set()
    for task in {task.service_id: task for task in disturbed_tasks(view, changes)}.values():
        order = order_of_moving(reconciler_on_trial(view, view.services[task.service_id]), task.node_id)
        if order == UpdateConfig.ORDER_STOP_FIRST and (obstacle := blocked(view, [task])):
            sentences.add(f"{describe_blocked(obstacle, sees)}. Until that changes, its tasks stay where they are.")
    return sorted(sentences)


def disturbed_tasks(view: View, changes: NodeChanges) -> list[Task]:
    """Return the ready tasks under a budget that the changes evict, or allow to go down with their node."""
    return [
        task
        for node_id, node in changes.items()
        if node_id in view.nodes
        for task in filter(view.is_ready, _under_budget(view, node_id))
        if _takes_all(view, node_id, node) or (_keeps(view, view.nodes[node_id], task) and not _keeps(view, node, task))
    ]


def evicted_ids(view: View, node: Node) -> list[str]:
    """Return the ids of the tasks under a budget that must leave a node like this."""
    return sorted(task.id for task in _under_budget(view, node.id) if not _keeps(view, node, task))


def describe_blocked(obstacle: Blocked, sees: _Sees) -> str:
    """Word a refusal, with the names that its reader may see."""
    return str(obstacle) if sees(obstacle.service) else "The budget of a service that you may not see is used up"


def _stopping_for_good(view: View, changes: NodeChanges) -> dict[str, Task]:
    """Return the tasks that cannot move, by id. Those that an earlier change evicts may still run, and count too."""
    evicting = {node.id: node for node in view.nodes.values() if evicted_ids(view, node)}
    return {task.id: task for task in impact(view, {**evicting, **changes}).stopping}


def _under_budget(view: View, node_id: str) -> Iterator[Task]:
    for task in filter(is_wanted, view.tasks_on_node(node_id).values()):
        service = view.services.get(task.service_id)
        if service is not None and has_budget(view, service):
            yield task


def _takes_all(view: View, node_id: str, changed: Node | None) -> bool:
    """Say whether the node is removed or goes into maintenance, so that its tasks get no turns."""
    if changed is None:
        return True
    was_in_maintenance = view.nodes[node_id].spec.availability == NODE_AVAILABILITY_MAINTENANCE
    return changed.spec.availability == NODE_AVAILABILITY_MAINTENANCE and not was_in_maintenance


def _keeps(view: View, node: Node | None, task: Task) -> bool:
    if node is None or node.spec.availability == NODE_AVAILABILITY_DRAIN:
        return False
    return NodeRules(view.services[task.service_id]).keep_task(node, task)

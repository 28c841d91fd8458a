"""Keeps tasks away from nodes whose networking would not work for them, as long as another node can take them.

A fault often strikes all nodes at once, such as a firewall that is reloaded everywhere.  So it never leaves a task
without a node.
"""

from collections import Counter
from collections.abc import Iterable, Sequence

from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING, PortConfig

from swarm_manager.core.schedule.filters import Filter, admits, filters_for, with_current_placement
from swarm_manager.core.schedule.nodes import NodeInfo, placed_tasks
from swarm_manager.core.state.node_resources import NodeFacts
from swarm_manager.core.state.snapshot import View


def avoid_faults(view: View, task: Task, nodes: Iterable[NodeInfo], filters: Sequence[Filter]) -> list[Filter]:
    """A further filter against nodes with a fault; none if no other node passes the task's `filters`."""
    faulty = {key for key, facts in view.degraded.items() if _concerns(facts, task)}
    if faulty and any(info.id not in faulty and not info.facts.refusal and admits(info, filters) for info in nodes):
        words = "a network problem ('swarm-cli node ls' shows it)"
        return [Filter(lambda info: info.id not in faulty, f"has {words}", f"have {words}", is_static=True)]
    return []


def should_move(view: View, task: Task) -> bool:
    """Whether a fault of its node keeps an assigned task from working, and its replacement would get a better one."""
    facts = view.facts[task.node_id]
    if not facts.has_network_faults or task.shares_network_of or not _concerns(facts, task):
        return False
    tasks = view.tasks_of_service(task.service_id).values()
    if task.status.state >= TASK_STATE_STARTING:
        if not _has_dead_ports(facts, task):
            return False  # its container has the networks, and keeps them also while the engine is down
        if any(
            t.replaces and t.desired_state <= TASK_STATE_RUNNING and t.status.state < TASK_STATE_RUNNING for t in tasks
        ):
            return False  # one at a time: the room elsewhere may be for just one
    counts = Counter(other.node_id for other in placed_tasks(tasks))
    nodes = [NodeInfo(key, other, view.load_of(key)) for key, other in view.facts.items()]
    for info in nodes:
        info.of_service = counts[info.id]
    return bool(avoid_faults(view, task, nodes, filters_for(view, with_current_placement(view, task))))


def services_at_faults(view: View) -> set[str]:
    """The ids of the services for which `should_move` may change when another node has room."""
    faulty = ((key, facts) for key, facts in view.degraded.items() if facts.has_network_faults)
    return {
        task.service_id for key, facts in faulty for task in view.tasks_on_node(key).values() if _concerns(facts, task)
    }


def _concerns(facts: NodeFacts, task: Task) -> bool:
    failing = facts.node.description.network_faults.network_ids
    return _has_dead_ports(facts, task) or any(attachment.network_id in failing for attachment in task.networks)


def _has_dead_ports(facts: NodeFacts, task: Task) -> bool:
    has_host_ports = any(port.publish_mode == PortConfig.PUBLISH_MODE_HOST for port in task.endpoint.spec.ports)
    return has_host_ports and facts.node.description.network_faults.engine_rules_lost

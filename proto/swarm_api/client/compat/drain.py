"""Judges a drain with the RPCs of 0.2."""

import time

from swarm_api.client.channel import ManagerConnection
from swarm_api.client.resources import Nodes, Tasks
from swarm_api.control_pb2 import WaitDrainedResponse
from swarm_api.naming import node_name, task_name
from swarm_api.objects_pb2 import TaskStatus
from swarm_api.states import is_over, is_wanted


def drain_verdict(connection: ManagerConnection, name: str, after_s: float) -> WaitDrainedResponse:
    """Answer as WaitDrained does, after a pause."""
    time.sleep(after_s)
    node, tasks = Nodes(connection).get(name), Tasks(connection)
    had = {task.id: task for task in tasks.list(node_ids=[node.id])}
    others = tasks.list(service_ids=sorted({task.service_id for task in had.values()})) if had else ()
    pending = [task for task in others if task.replaces in had and is_wanted(task) and not task.node_id]
    left = [task_name(task, node_name(node)) for task in had.values() if not is_over(task)]
    if not left and not pending:
        return WaitDrainedResponse(verdict=WaitDrainedResponse.VERDICT_DRAINED)
    is_blocked = not left and any(task.status.waiting_for == TaskStatus.WAITING_FOR_NODE for task in pending)
    named = [*left, *(f"{task_name(task)} ({task.status.err.rstrip('.')})" for task in pending)]
    return WaitDrainedResponse(
        verdict=WaitDrainedResponse.VERDICT_BLOCKED if is_blocked else WaitDrainedResponse.VERDICT_WAITING,
        reason=f"{node_name(node)}: waits for {'; '.join(named)}",
    )

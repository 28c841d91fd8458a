"""Judges a drain with the RPCs of 0.2."""

import time

from swarm_api.client.channel import ManagerConnection
from swarm_api.control_pb2 import GetRequest, ListTasksRequest, WaitDrainedResponse
from swarm_api.naming import node_name, task_name
from swarm_api.objects_pb2 import TaskStatus
from swarm_api.states import is_over, is_wanted


def drain_verdict(connection: ManagerConnection, name: str, after_s: float) -> WaitDrainedResponse:
    """Answer as WaitDrained does, after a pause."""
    time.sleep(after_s)
    node = connection.call(lambda stub: stub.GetNode, GetRequest(id=name)).node
    here = connection.call(lambda stub: stub.ListTasks, ListTasksRequest(node_ids=[node.id])).tasks
    had, of_services = (
        {task.id: task for task in here},
        ListTasksRequest(service_ids={task.service_id for task in here}),
    )
    others = connection.call(lambda stub: stub.ListTasks, of_services).tasks if had else ()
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

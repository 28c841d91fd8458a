"""Asks tasks whether they still run, before another task starts because they do.

Theory of operation
    After a power loss the state says "running" of every task until its node reports, or is found to be down.  So a
    status is in doubt if it is older than its node's return, or than the loss of the task that is to be replaced:
    what took one machine may have taken others.

    The leader then writes that time into the task (`Task.roll_call_ns`).  The worker repeats it in the task's status
    once its engine says that the container runs.  Otherwise the task ends, or its node or engine is lost, so there is
    no timeout.
"""

import heapq
from collections.abc import Iterable

from swarm_api.objects_pb2 import OBJECT_KIND_TASK, Task
from swarm_api.types_pb2 import TASK_STATE_STARTING

from swarm_manager.core.data.silent_engines import has_lost_engine
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

_NODES_ASKED = 3  # one answer is enough, and a service may have thousands of tasks


class RollCall:
    """The roll call for the waiting tasks of one service."""

    def __init__(self, txn: PlanningTransaction, service_id: str) -> None:
        self._txn = txn
        waiting = (task for task in txn.tasks_of_service(service_id).values() if task.id in txn.unassigned)
        self._lost_ns = max((ns(task.meta.created_at) for task in waiting if _follows_loss(txn, task)), default=0)

    def finds_any(self, tasks: Iterable[Task]) -> bool:
        """Say whether the status of one of these live tasks is beyond doubt. If not, ask some of them."""
        in_doubt: dict[str, Task] = {}
        for task in sorted(tasks, key=lambda task: task.id):
            if not self._is_in_doubt(task):
                return True
            in_doubt[task.node_id] = task
        for node_id in heapq.nsmallest(_NODES_ASKED, in_doubt):
            ask(self._txn, in_doubt[node_id], self._doubted_ns(in_doubt[node_id]))
        return False

    def _doubted_ns(self, task: Task) -> int:
        return max(self._lost_ns, ns(self._txn.nodes[task.node_id].status.since))

    def _is_in_doubt(self, task: Task) -> bool:
        status = task.status
        if status.state < TASK_STATE_STARTING:  # it answers once it has started
            return ns(task.meta.created_at) < self._lost_ns
        if has_lost_engine(self._txn, task.node_id):  # its node cannot answer, but would report its end
            return False
        heard_ns = max(ns(status.timestamp), status.roll_call_ns)
        return status.HasField("roll_call_ns") and heard_ns < self._doubted_ns(task)


def ask(txn: PlanningTransaction, task: Task, after_ns: int) -> Task:
    """Have the task's node confirm that it runs after this time, and return the task as it is then."""
    if task.roll_call_ns >= after_ns:
        return task
    asked = txn.copy_task(task)
    asked.roll_call_ns = after_ns
    txn.put(OBJECT_KIND_TASK, asked)
    return asked


def _follows_loss(view: View, task: Task) -> bool:
    old = view.tasks.get(task.replaces)
    return old is not None and (task.stands_in or old.status.interrupted or view.node_is_gone(old.node_id))

"""One writer: a task does not start while a predecessor's container may still write its volumes or folders.

Theory of operation
    The manager orders an old task and its replacement, but only by what nodes have reported.  It gives up the tasks
    of a node that is down, and takes an unhealthy task for ended while its process still shuts down.  Only the node
    knows what runs, so every start passes this check, whatever led to it.

    A predecessor is a container that this node is stopping, and whose place the task may be taking.  The wait
    therefore ends with that container's grace period at the latest, and needs no manager.

    Only the manager knows that a service which stays has handed its data to another, so it names those predecessors.
    No manager knows a *stray*: a container from before the machine left and joined again.  The node stops one as soon
    as a task is due to write its data.

    Two tasks that the manager both wants share their data on purpose: replicas, services that mount one volume, or an
    update with `allow_overlap`.  Nor does one of them wait while the other is replaced.
"""

from collections.abc import Iterable

from swarm_api.naming import stable_task_name
from swarm_api.objects_pb2 import Task
from swarm_api.spec.written_data import common_data, describe_data

from swarm_worker.core.events import Container, Step
from swarm_worker.core.record import TaskRecord


def wait_for_predecessor(record: TaskRecord, others: Iterable[TaskRecord]) -> str:
    """Say which data the task has to wait for; empty if it may start."""
    for other in others:
        if _may_run(other) and _precedes(other, record.task) and (data := common_data(_data(record), _data(other))):
            return f"waiting for an earlier task to stop writing {describe_data(data)}"
    return ""


def strays_in_the_way(record: TaskRecord, strays: Iterable[Container]) -> list[Container]:
    """Return the strays that have to be stopped before the task starts."""
    return [stray for stray in strays if record.awaits_its_data and common_data(_data(record), stray.writes)]


def _may_run(record: TaskRecord) -> bool:
    """Count a start that the engine has not answered: it may have succeeded."""
    return record.running or record.current_step is Step.START or (record.started and record.awaits_listing)


def _precedes(old: TaskRecord, task: Task) -> bool:
    if old.task.id in task.predecessors:
        return True
    if old.container is None or (old.wanted and not old.ended):
        return False
    # The manager sends only the id of a task that has ended, so the name comes from the container.
    has_same_slot = old.container.task_name == stable_task_name(task)
    is_earlier_run = old.task.service_id == task.service_id and old.task.job_iteration != task.job_iteration
    return old.is_dropped or has_same_slot or is_earlier_run


def _data(record: TaskRecord) -> frozenset[str]:
    """Join both sources: only the engine knows a task that was dropped, and only the spec the path of a pinned bind."""
    return record.writes | record.container.writes if record.container else record.writes

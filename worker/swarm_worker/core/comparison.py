"""Whether a task of a new release has changed its local data, so that the manager knows if an earlier one may return.

Theory of operation
    The manager asks by `Task.compared_for`. The node reads the data just before the start, and again once the process
    has stopped. Until then it reports the task only as ending, so the manager never has an end without its answer.

    A task that the manager stops is not compared, because its successor waits. Only a command of `run` is: its client
    may remove it the moment that it exits.
"""

from swarm_api.types_pb2 import TASK_STATE_SHUTDOWN

from swarm_worker.core.effects import Compare
from swarm_worker.core.record import Comparison, TaskRecord


def compare_when_stopped(record: TaskRecord, *, can_wait: bool) -> None:
    """Ask for the second reading of a task that has ended, or report its end without one."""
    if record.comparison is not Comparison.DUE or not record.ended:
        return
    is_stopped_by_manager = record.state == TASK_STATE_SHUTDOWN and not record.task.spec.one_off
    is_asked = record.assigned and bool(record.task.compared_for)
    if is_stopped_by_manager or record.disconnected or not (is_asked and can_wait):
        take_answer(record, ())
    elif not (record.running or record.awaits_listing or record.current_step):
        record.comparison = Comparison.UNDER_WAY
        record.pending_effects.append(Compare(record.task.id))


def take_answer(record: TaskRecord, unchanged_mounts: tuple[str, ...]) -> None:
    """Report the task's end."""
    record.comparison = Comparison.NONE
    record.unchanged_mounts = unchanged_mounts
    record.report()

"""The node's side of `on_disconnect: stop`: a task has ended before the leader lets another take its place.

Theory of operation
    The *silence* is the time since the node sent its last heartbeat that a leader confirmed.  The task's timeout ends
    with its grace period and then a moment for SIGKILL.  That signal goes to the processes themselves, because the
    engine may hang.  A stop that has begun is finished even if a leader answers, and the task's end is reported only
    when its container has exited.  No task starts in a silence that would stop it.
"""

from math import inf

from swarm_api.spec._disconnect import disconnect_timeout_s, stops_on_disconnect
from swarm_api.types_pb2 import TaskState

from swarm_worker.core.effects import KillProcesses, Signal
from swarm_worker.core.events import Step
from swarm_worker.core.record import Stop, TaskRecord

_KILL_S = 2.0  # to notice that the time has come, and for the processes to end
_MAX_GRACE_SHARE = 1 / 3  # of the timeout: a long grace period must not make an election stop the task


def needs_leader(record: TaskRecord) -> bool:
    """Say whether the silence matters to the task."""
    return stops_on_disconnect(record.task.spec) and (record.running or not record.ended)


def is_cut_off(record: TaskRecord, silence_s: float) -> bool:
    """Say whether the silence is too long for the task to run."""
    if not needs_leader(record):
        return False
    timeout_s = disconnect_timeout_s(record.task.spec)
    return silence_s >= timeout_s - _KILL_S - min(record.grace_s, timeout_s * _MAX_GRACE_SHARE)


def enforce_timeout(record: TaskRecord, silence_s: float) -> None:
    """Mark a task that has to stop, which `plan` then does, and kill one whose time is up."""
    if not is_cut_off(record, silence_s) or not _may_run(record, silence_s):
        return
    if not record.disconnected and not record.ended:
        record.disconnected = True
        record.report()
    if silence_s < disconnect_timeout_s(record.task.spec) - _KILL_S:
        return
    container_id = record.container.id if record.container else record.unlisted_container_id
    record.pending_effects.append(KillProcesses(record.task.id, container_id))
    if record.running and record.stop is not Stop.KILLED:  # a worker in a PID namespace of its own sees no processes
        record.stop = Stop.KILLED
        record.pending_effects.append(Signal(record.task.id, container_id, "SIGKILL"))


def record_disconnect(record: TaskRecord) -> None:
    """End a task that was stopped because of the silence."""
    record.interrupted = True
    record.advance(TaskState.TASK_STATE_FAILED, "disconnected", "stopped because its node could not reach a leader")


def _may_run(record: TaskRecord, silence_s: float) -> bool:
    if record.container is None:  # without any confirmed heartbeat, nothing was started since the machine booted
        return bool(record.unlisted_container_id) and silence_s < inf
    return record.running or record.current_step is Step.START or (record.started and record.awaits_listing)

"""Which tasks the node keeps failing at. It never gives these up, so people have to be told."""

from collections.abc import Iterable

from swarm_api.defaults import MAX_PROBLEMS

from swarm_worker.core.events import Step
from swarm_worker.core.record import Stop, TaskRecord

_MAX_LENGTH = 400
_VERBS = {
    Step.PREPARE: "create",
    Step.START: "start",
    Step.SIGNAL: "stop",
    Step.REMOVE: "remove",
    Step.IDENTIFY: "check the data of",
    Step.INSPECT: "inspect",
    Step.RECONFIGURE: "change",
}


class StuckTasks:
    """Remembers since when each task fails."""

    def __init__(self, grace_s: float) -> None:
        self._grace_s = grace_s
        self._since_s: dict[str, float] = {}

    @property
    def has_failures(self) -> bool:
        """Whether a task failed at the last update, for however short a time."""
        return bool(self._since_s)

    def update(self, now_s: float, records: Iterable[TaskRecord]) -> dict[str, str]:
        """Return the failures that have outlasted the grace period, by task id."""
        failures = {record.task.id: text for record in records if (text := _failure(record))}
        self._since_s = {task_id: self._since_s.get(task_id, now_s) for task_id in failures}
        lasting = sorted(task_id for task_id, since_s in self._since_s.items() if now_s - since_s >= self._grace_s)
        return {task_id: failures[task_id][:_MAX_LENGTH] for task_id in lasting[:MAX_PROBLEMS]}


def _failure(record: TaskRecord) -> str:
    if record.failure is not None and record.failures > 1:  # after just one, a long pull may be going well
        return f"cannot {_VERBS[record.failure.step]} the container: {record.failure.error}"
    if record.running and record.stop is Stop.KILLED:
        return "cannot stop the container: its process outlives SIGKILL, as when a disk or a mount hangs"
    if record.follows_runs and record.network_problem:  # the tasks of services move instead
        return f"cannot connect the container: {record.network_problem}"
    return ""

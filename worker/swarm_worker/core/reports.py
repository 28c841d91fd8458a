"""Reports on their way to the leader, kept until they are acknowledged, across sessions.

A task's state only moves forward, so its latest report replaces the earlier ones.
"""

from collections.abc import Iterable

from swarm_api.dispatcher_pb2 import TaskReport
from swarm_api.objects_pb2 import TaskStatus
from swarm_api.types_pb2 import TASK_STATE_ACCEPTED, TASK_STATE_PREPARING, TASK_STATE_STARTING

_PASSING_STATES = frozenset({TASK_STATE_ACCEPTED, TASK_STATE_PREPARING, TASK_STATE_STARTING})


class PendingReports:
    """The unacknowledged reports, oldest first."""

    def __init__(self) -> None:
        self._pending: dict[str, TaskReport] = {}

    def __len__(self) -> int:
        return len(self._pending)

    def add(self, task_id: str, status: TaskStatus) -> None:
        """Add a report; it replaces an earlier one of the same task."""
        self._pending[task_id] = TaskReport(task_id=task_id, status=status)

    def are_passing(self) -> bool:
        """Say whether there are reports, and all are of states that tasks leave by themselves."""
        return bool(self._pending) and all(report.status.state in _PASSING_STATES for report in self._pending.values())

    def batch(self, limit: int) -> list[TaskReport]:
        """Up to `limit` reports to send now. They stay pending until `acknowledge`."""
        return list(self._pending.values())[:limit]

    def acknowledge(self, reports: Iterable[TaskReport]) -> None:
        """Drop reports that the leader committed. A newer report of the same task stays pending."""
        for report in reports:
            if self._pending.get(report.task_id) is report:
                del self._pending[report.task_id]

    def forget(self, task_id: str) -> None:
        """Drop the report of a task that is no longer assigned to this node."""
        self._pending.pop(task_id, None)

"""The tasks that stand for the containers of a stopped service."""

from collections.abc import Iterable

from swarm_api.objects_pb2 import Task
from swarm_api.states import has_used_container

STOPPED_CODE = 143  # of a process that SIGTERM has ended


def stopped_tasks(of_service: Iterable[Task]) -> list[Task]:
    """Return for each slot, in their order, the last task in which its container has run."""
    had_container = (task for task in of_service if has_used_container(task) and not task.set_aside)
    in_order = sorted(had_container, key=lambda task: task.meta.created_at.ToNanoseconds())
    latest = {(task.slot, "" if task.slot else task.node_id): task for task in in_order}
    return [latest[slot] for slot in sorted(latest)]

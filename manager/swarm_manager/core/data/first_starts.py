"""Tasks that may be importing, upgrading or recovering their data (`swarm_api.spec._first_start`)."""

from swarm_api.objects_pb2 import Task
from swarm_api.spec._first_start import works_on_data

from swarm_manager.core.state.objects import has_started, was_proven


def is_starting_on_data(task: Task) -> bool:
    """Whether the task runs on data and has never been proven. Only a user's word may end it then."""
    return has_started(task) and not was_proven(task) and works_on_data(task, task.status.container)


def has_long_first_start(task: Task) -> bool:
    """Whether the task fails its health check, and runs on only because it is starting on data."""
    return task.status.unready and not task.spec.container.healthcheck.readiness and is_starting_on_data(task)

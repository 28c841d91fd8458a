"""The migrations that may explain a service's errors. A file need not say that the service needs one."""

from collections.abc import Iterator

from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_SHUTDOWN

from swarm_manager.core.orchestrate.specs.roles import acts_as_one_shot, may_be_migrating, may_be_migration
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import is_live, stack_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def is_migrating(view: View, service: Service) -> bool:
    """Say whether something in the service's stack that may be a migration runs, or is about to."""
    return any(
        may_be_migrating(view, other, task)
        and (is_live(task) or other.update_status.state == UpdateStatus.STATE_UPDATING)
        for other, task in _runs(view, service)
    )


def migrated_ns(view: View, service: Service) -> int:
    """Return when the last migration of the service's stack has finished, or 0."""
    finished = (task for _, task in _runs(view, service) if task.status.state == TASK_STATE_COMPLETE)
    return max((ns(task.status.timestamp) for task in finished), default=0)


def _runs(view: View, service: Service) -> Iterator[tuple[Service, Task]]:
    for other in members_of(view, SERVICE, stack_of(service)) if stack_of(service) else ():
        if other.id == service.id or other.spec.HasField("schedule"):
            continue
        tasks = view.tasks_of_service(other.id).values()
        if acts_as_one_shot(view, other) or (may_be_migration(view, other) and not any(map(_was_stopped, tasks))):
            yield from ((other, task) for task in tasks)


def _was_stopped(task: Task) -> bool:
    """Say whether the task ran until it was stopped, as that of a worker does at each deploy."""
    return task.status.state == TASK_STATE_SHUTDOWN and task.status.HasField("running_since")

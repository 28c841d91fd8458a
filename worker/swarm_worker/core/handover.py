"""A container outlives its task: the successor that the manager names takes it over, and starts it again.

Theory of operation
    `Task.takes_over` names a container.  Its *holder* is the task that has it now.  When the holder has ended and the
    container has stopped, the successor's PREPARE takes the container instead of creating one (engine/handover.py).
    From then on the engine's adapter shows it as the successor's, and as never started.  The holder has none.

    A container is not removed while a task names it.  Nor is it while the manager keeps an earlier task that had it,
    because the manager may not have heard of a handover.
"""

from collections.abc import Iterable, Mapping

from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import TaskState

from swarm_worker.core.events import Container, Phase
from swarm_worker.core.record import TaskRecord


def holder_of(container_id: str, records: Iterable[TaskRecord]) -> TaskRecord | None:
    """Return the task that has this container."""
    return next((record for record in records if record.container and record.container.id == container_id), None)


def can_hand_over(holder: TaskRecord) -> bool:
    """Say whether a task is done with its container, and has noted how that has ended."""
    return holder.ended and not (holder.running or holder.current_step or holder.awaits_listing)


def is_being_taken(container_id: str, records: Iterable[TaskRecord]) -> bool:
    """Say whether a handover is under way or got no answer, so that the container may have another holder."""
    takers = (record for record in records if record.taking == container_id and record.container is None)
    return any(record.current_step or record.awaits_listing for record in takers)


def named_containers(tasks: Iterable[Task]) -> frozenset[str]:
    """Return the ids of the containers that these tasks take over."""
    return frozenset(task.takes_over for task in tasks if task.desired_state != TaskState.TASK_STATE_REMOVE)


def is_needed(container: Container, named: frozenset[str], records: Mapping[str, TaskRecord]) -> bool:
    """Say whether a stopped container stays for another task, although its own is dropped."""
    earlier = (records[task_id] for task_id in container.earlier_task_ids if task_id in records)
    is_kept = any(not record.is_dropped for record in earlier)
    return is_kept or container.id in named or is_being_taken(container.id, records.values())


def depends_on_others(record: TaskRecord) -> bool:
    """Say whether the task waits for a container, or holds one only for other tasks."""
    is_left = record.is_dropped and record.container is not None and can_hand_over(record)
    return is_left or (record.awaits_container and not record.current_step)


def has_never_run(container: Container) -> bool:
    """Say whether no task has started the container, so that it has no files of its own."""
    return container.phase is Phase.CREATED and not container.first_task_id

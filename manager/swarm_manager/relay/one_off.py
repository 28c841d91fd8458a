"""Commands that people run with the spec of a service, in a task of their own.

Theory of operation
    Such a task is a job of its own, a service with one task, so it is placed, gets its networks and secrets, and is
    subject to permissions and policies like any other.  Its container starts when its user is connected, so that no
    output is lost.  Three parties remove the job, because each of them may die: the manager that serves the user
    does so when the user leaves; the node stops the container when its tunnel ends; and the leader removes a
    one-off job whose task has ended, or has not started for an hour (core/orchestrate/workloads/jobs.py).  A command
    that outlives its caller is left to its node and the leader from its start on.

    The job is made from a deployed service, or by a deploy from a compose file (control/stack_runs.py).
"""

from collections.abc import AsyncIterator

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task, TaskStatus
from swarm_api.states import is_over, is_wanted, message_of
from swarm_api.types_pb2 import Remedy, TaskState

from swarm_manager.control.permitted import find, sees
from swarm_manager.core.orchestrate.verdicts.starts import StartJudge
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.store.following import follow_merging
from swarm_manager.store.interface import Store

_SPEAK_AFTER_S = 1.0
_WITHOUT_DEPENDENCIES = Remedy(
    action="Correct the dependency, or leave it out of the deploy.",
    cli="correct that, or add --no-deps to run the command without its dependencies",
)


def unstarted_job(view: View, job_id: str) -> Service:
    """Return the one-off job with this id; RefusedError if it is another service, or has been started."""
    job = find(view, SERVICE, job_id)
    states = (task.status.state for task in view.tasks_of_service(job.id).values())
    if not job.spec.task.one_off or any(
        TaskState.TASK_STATE_READY < state < TaskState.TASK_STATE_REJECTED for state in states
    ):
        raise RefusedError(f"Job {name_of(job)} is no command that waits for its start; deploy one with `one_off`.")
    return job


async def wait_until_ready(store: Store, service_id: str, *, as_compose: bool = False) -> AsyncIterator[Task | str]:
    """The job's task as soon as its container can start; before that, what it waits for, if it takes long.

    Raises RefusedError when it will not start; with `as_compose`, also as soon as only a user can help.
    """
    said = ""
    async for commits in follow_merging(store, store.snapshot, _SPEAK_AFTER_S, [service_id]):
        if (job := store.snapshot.services.get(service_id)) is None:
            raise RefusedError("the task was removed before it started")
        since = job.spec_version.index
        starts = StartJudge(store.snapshot, since, store.clock.read().now_ns, sees(store.snapshot))
        if as_compose and (failure := starts.dependency_failure(job)):
            raise RefusedError(f"the task cannot start: {failure}", _WITHOUT_DEPENDENCIES)
        if as_compose and (failure := starts.placement_failure(job)):
            raise RefusedError(f"the task cannot start: {failure}")
        for task in store.snapshot.tasks_of_service(service_id).values():
            if task.status.data and not is_wanted(task):  # its replacement says what is wrong with the data
                continue
            if is_over(task) or task.status.waiting_for == TaskStatus.WAITING_FOR_DATA:
                raise RefusedError(f"the task cannot start: {task.status.err or message_of(task.status)}")
            if task.status.state == TaskState.TASK_STATE_READY:
                yield task
                return
            text = task.status.err or message_of(task.status)
            if not commits and text != said:
                said = text
                yield text

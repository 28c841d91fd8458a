"""Which task's log tells why a service does not converge. An earlier crash that is over tells nothing."""

from collections.abc import Iterator

from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.spec.task_template import container_fields
from swarm_api.states import is_failure, is_wanted
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_STARTING

from swarm_manager.core.orchestrate.slots.probation import probation_ns
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.state.objects import awaits_proof, is_proven, proven_since_ns
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

_UNFINISHED = frozenset({UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_PAUSED, UpdateStatus.STATE_ROLLBACK_PAUSED})


def telling_task(view: View, service: Service, now_ns: int, *, was_rolled_back: bool) -> Task | None:
    """Return the latest task that failed, or else one that is waited for, among those that have a log."""
    if was_rolled_back:
        suspects = list(_of_undone_version(view, service))
    else:
        suspects = list(_holding_up(view, service, now_ns, has_to_end=is_job(service.spec)))
    if not suspects:
        migrations = _migrations(view, service)
        suspects = [task for one in migrations for task in _holding_up(view, one, now_ns, has_to_end=True)]
    readable = (task for task in suspects if task.status.container.container_id and not view.node_is_gone(task.node_id))
    return max(readable, key=_rank, default=None)


def _rank(task: Task) -> tuple[bool, int, str]:
    return is_failure(task.status), ns(task.meta.created_at), task.id


def _of_undone_version(view: View, service: Service) -> Iterator[Task]:
    undone = container_fields(service.previous_spec.task)
    return (task for task in view.tasks_of_service(service.id).values() if container_fields(task.spec) == undone)


def _migrations(view: View, service: Service) -> Iterator[Service]:
    names = (need.service for need in service.spec.depends_on if need.condition == need.CONDITION_COMPLETED)
    return filter(None, (view.referred_to(SERVICE, name) for name in names))


def _holding_up(view: View, service: Service, now_ns: int, *, has_to_end: bool) -> Iterator[Task]:
    """Yield the tasks of the present version that start, have yet to end, or have failed and are not made up for."""
    is_outdated, update = outdated_test(view, service), service.update_status
    for task in view.tasks_of_service(service.id).values():
        if is_outdated(task) or task.job_iteration.index != service.job_iteration.index:
            continue
        if update.state in _UNFINISHED and (is_failure(task.status) or awaits_proof(task)):
            yield task
        if not is_wanted(task) or task.status.state == TASK_STATE_COMPLETE:
            continue
        is_serving = is_proven(task) and not has_to_end
        crash_probation_ns = probation_ns(view, task, is_outdated)
        if crash_probation_ns and (not is_serving or now_ns < proven_since_ns(task) + crash_probation_ns):
            yield view.tasks[task.replaces]
        if not is_serving and task.status.state >= TASK_STATE_STARTING:
            yield task

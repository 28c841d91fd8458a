"""Whether waiting for a service that has no running task is of any use. It keeps trying either way.

Only failures after the caller's write count: a login or another cure may have come with it. A registry that does not
answer may come back, and a program may crash until its database has started, so neither is a dead end.
"""

from swarm_api.defaults import LISTEN_TIMEOUT_S
from swarm_api.kinds import SERVICE
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Task, TaskStatus
from swarm_api.spec.modes import is_job
from swarm_api.states import is_failure, is_wanted, problem_of
from swarm_api.types_pb2 import TASK_STATE_FAILED

from swarm_manager.core.orchestrate.slots.probation import CRASH_LOOP_NS
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import has_started, is_live, is_proven, proven_since_ns
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns, seconds_ns
from swarm_manager.core.state.update_states import UNDER_WAY

_REFUSALS = 2  # the first pull may have begun before the write
_CRASHES = 3
_CRASHING_NS = seconds_ns(30)


def latest_failure(view: View, service: Service) -> str:
    """Say what went wrong with the service's latest task that failed; empty if none did."""
    failed = _failed_tasks(view, service)
    return problem_of(failed[-1].status) if failed else ""


def is_at_dead_end(view: View, service: Service, since_version: int) -> bool:
    """Say whether the service's image is refused, or its program crashes at every start."""
    if service.update_status.state in UNDER_WAY:  # the update decides what follows from a failure
        return False
    tasks = view.tasks_of_service(service.id).values()
    if any(map(has_started, tasks)):
        return False
    failed = [task for task in _failed_tasks(view, service) if task.meta.version.index > since_version]
    return _is_image_refused(failed) or (not is_job(service.spec) and _always_crashes(view, service, failed))


def _failed_tasks(view: View, service: Service) -> list[Task]:
    """Return those of the present spec, the latest last."""
    is_outdated = outdated_test(view, service)
    failed = (task for task in view.tasks_of_service(service.id).values() if is_failure(task.status))
    return sorted((task for task in failed if not is_outdated(task)), key=_ended_ns)


def _is_image_refused(failed: list[Task]) -> bool:
    """A pinned image was found somewhere, so it may yet come from another node."""
    latest = failed[-_REFUSALS:]
    refused = [task for task in latest if task.status.image_refused and not task.spec.container.image_pin]
    return len(refused) == _REFUSALS


def _always_crashes(view: View, service: Service, failed: list[Task]) -> bool:
    if len(failed) < _CRASHES or not all(map(_crashed_soon, failed)):
        return False
    if _ended_ns(failed[-1]) - _ended_ns(failed[0]) < _CRASHING_NS:
        return False
    stack = service.spec.annotations.labels.get(STACK_LABEL)
    others = [other for other in members_of(view, SERVICE, stack) if other.id != service.id] if stack else []
    tasks = (task for other in others for task in view.tasks_of_service(other.id).values() if is_wanted(task))
    return not any(_was_starting(view, task, _began_ns(failed[-1])) for task in tasks)


def _crashed_soon(task: Task) -> bool:
    has_crashed = task.status.state == TASK_STATE_FAILED and not task.status.unhealthy
    return has_crashed and _ended_ns(task) - _began_ns(task) < CRASH_LOOP_NS


def _was_starting(view: View, task: Task, at_ns: int) -> bool:
    """Say whether a task of another service was still on its way at that time, or is now."""
    if not is_live(task):
        return _ended_ns(task) > at_ns
    if not has_started(task):
        previous = view.tasks.get(task.replaces)
        is_crashing = previous is not None and _crashed_soon(previous)
        return not is_crashing and task.status.waiting_for != TaskStatus.WAITING_FOR_SERVICES
    if not is_proven(task):
        return True
    sockets = task.status.container.sockets
    is_silent = sockets.decide and not sockets.ports  # as a database without a health check is during its first import
    return proven_since_ns(task) + seconds_ns(LISTEN_TIMEOUT_S if is_silent else sockets.opened_after_s) > at_ns


def _began_ns(task: Task) -> int:
    return ns(task.status.running_since) or max(ns(task.meta.created_at), ns(task.start_after))


def _ended_ns(task: Task) -> int:
    return ns(task.status.timestamp)

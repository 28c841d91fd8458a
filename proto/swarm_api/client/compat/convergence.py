"""Waiting for services in a cluster of version 0.2, whose managers give no verdict.

A service has converged when the desired number of *current* tasks runs or has finished for good, no outdated or
misplaced task is left and no update is in progress; a job, when all its tasks are complete.  While a canary waits for
its promotion, the tasks of the stable version count as current, too.  `judge` is a pure function of one read.
"""

import contextlib
import math
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from swarm_api.client._polling import poll
from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import DeniedError, NotFoundError
from swarm_api.client.waiting import Convergence, raise_failure, timed_out
from swarm_api.control_pb2 import Filter, ListRequest, ListTasksRequest, ServiceProgress, WaitServicesResponse
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.spec.task_template import container_fields
from swarm_api.states import is_over, message_of, state_name
from swarm_api.types_pb2 import NodeState, RestartPolicy, TaskState

_UNDER_WAY = frozenset({UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_ROLLBACK_STARTED})
_ROLLED_BACK = frozenset(
    {UpdateStatus.STATE_ROLLBACK_STARTED, UpdateStatus.STATE_ROLLBACK_PAUSED, UpdateStatus.STATE_ROLLBACK_COMPLETED}
)
_POLL_INTERVAL_S = 0.2
_RESTARTED_STABLE_S = 5.0  # a task whose predecessor crashed is likely to crash, too
_SILENCE_S = 30.0  # waiting outlives a change of leader, and managers that are busy


def judge(service: Service, progress: ServiceProgress | None, tasks: Sequence[Task]) -> Convergence:
    """The progress of a service, from the manager's counts and the service's tasks."""
    wanted_now = [task for task in tasks if task.desired_state == TaskState.TASK_STATE_RUNNING]
    is_held = service.HasField("canary") and not service.canary.promoted
    current = [task for task in wanted_now if is_held or is_current(service, task)]
    wanted = _wanted(service, progress, current)
    is_scheduled = service.spec.HasField("schedule")
    finished = paused = 0
    if is_job(service.spec):
        count = (
            progress.completed if progress else sum(t.status.state == TaskState.TASK_STATE_COMPLETE for t in current)
        )
        settled = True
        wanted = 0 if is_scheduled else wanted  # its runs are in the future
        count = min(count, wanted)  # of a job with fewer replicas than before, more may have completed
    else:
        started = [task for task in current if task.status.state == TaskState.TASK_STATE_RUNNING]
        count, paused = len(started), sum(task.status.container.paused for task in started)
        if service.spec.task.restart.condition != RestartPolicy.CONDITION_ANY:
            finished = sum(task.status.state == TaskState.TASK_STATE_COMPLETE for task in current)
        settled = len(current) == len(wanted_now) and service.update_status.state not in _UNDER_WAY
        settled = settled and count <= wanted and not (progress and progress.misplaced)
    return Convergence(
        service_id=service.id,
        name=service.spec.annotations.name,
        is_job=is_job(service.spec),
        wanted=wanted,
        running=count - paused,
        paused=paused,
        waiting_for=_waiting_for(service, progress, current),
        done=count + finished >= wanted and settled and not service.pending_delete,
        finished=finished,
        is_update=service.update_status.state in _UNDER_WAY,
        is_scheduled=is_scheduled,
        restarted_at_s=0.0 if is_job(service.spec) else _restarted_at_s(service, current, tasks),
    )


def _restarted_at_s(service: Service, current: Sequence[Task], tasks: Sequence[Task]) -> float:
    failed = (task for task in tasks if task.status.state == TaskState.TASK_STATE_FAILED)
    crashed = {task.id for task in failed if is_current(service, task)}
    running = (task for task in current if task.status.state == TaskState.TASK_STATE_RUNNING)
    return max(
        (task.status.timestamp.ToNanoseconds() / 1e9 for task in running if task.replaces in crashed), default=0.0
    )


def is_current(service: Service, task: Task) -> bool:
    """Whether the task has the service's current spec, or one with an identical container, and is not restarted."""
    if (
        service.HasField("restart_asked_at")
        and task.meta.created_at.ToNanoseconds() < service.restart_asked_at.ToNanoseconds()
    ):
        return False
    if task.spec_version.index == service.spec_version.index:
        return True
    return container_fields(task.spec) == container_fields(service.spec.task)


def _wanted(service: Service, progress: ServiceProgress | None, current: Sequence[Task]) -> int:
    mode = service.spec.WhichOneof("mode")
    if mode == "replicated":
        return service.spec.replicated.replicas
    if progress is not None:
        return progress.wanted
    return service.spec.replicated_job.total_completions if mode == "replicated_job" else len(current)


def _waiting_for(service: Service, progress: ServiceProgress | None, current: Sequence[Task]) -> str:
    if progress is not None and progress.waiting_for:
        return progress.waiting_for
    for task in current:
        if task.status.state != TaskState.TASK_STATE_RUNNING and not is_over(task):
            return task.status.err or message_of(task.status) or state_name(task.status.state)
    return service.update_status.message if service.update_status.state in _UNDER_WAY else ""


class Stability:
    """Holds `done` back until a service has stayed converged for `stable_s` seconds, or longer after a crash."""

    def __init__(self, stable_s: float) -> None:
        self._stable_s = stable_s
        self._due: dict[tuple[str, float], float] = {}  # by service and restart; also one between two reads counts

    def confirmed(self, services: Sequence[Convergence], now: float, unix_time_s: float) -> list[Convergence]:
        """The services, of which only the stable ones are done; `now` is of a clock that does not go back."""
        before, self._due = self._due, {}
        found = list(services)
        for index, one in enumerate(services):
            if not one.done or not self._stable_s:
                continue
            # The node's clock may be ahead of this one, so the wait has a limit.
            restart_s = min(one.restarted_at_s - unix_time_s, 0.0) + _RESTARTED_STABLE_S
            key = (one.service_id, one.restarted_at_s)
            self._due[key] = before.get(key, now + max(self._stable_s, restart_s))
            if now < self._due[key]:
                why = "a task has just been restarted" if restart_s > 0 else ""
                found[index] = replace(one, done=False, waiting_for=why)
        return found

    def next_at(self, now: float) -> float:
        """When the next service is stable, if nothing changes."""
        return min((due for due in self._due.values() if due > now), default=math.inf)


class ConvergenceWaiter:
    """Waits until services have converged."""

    def __init__(self, connection: ManagerConnection, watch_connection: ManagerConnection, ids: Sequence[str]) -> None:
        self._connection = connection
        del watch_connection
        self._ids = list(ids)
        self._first_spec: dict[str, int] = {}

    def poll(self) -> list[Convergence]:
        """The progress of each service, in the order of the ids; NotFoundError when one was removed."""
        if not self._ids:
            return []
        these = ListRequest(filter=Filter(ids=self._ids))
        listed = self._connection.call(lambda stub: stub.ListServices, these, _SILENCE_S)
        found = self._connection.call(lambda stub: stub.ListTasks, ListTasksRequest(service_ids=self._ids), _SILENCE_S)
        services = {service.id: service for service in listed.services}
        tasks: dict[str, list[Task]] = {service_id: [] for service_id in self._ids}
        for task in found.tasks:
            tasks.setdefault(task.service_id, []).append(task)
        for service_id in self._ids:
            if service_id not in services:
                raise NotFoundError(f"The service {service_id} was removed before it converged.")
            self._check_not_stopped(services[service_id])
            _check_not_failed(services[service_id], listed.progress.get(service_id))
        return [judge(services[i], listed.progress.get(i), tasks[i]) for i in self._ids]

    def wait(
        self, timeout_s: float | None, stable_s: float, on_progress: Callable[[list[Convergence]], None] | None
    ) -> list[Convergence]:
        """Poll until all have converged for `stable_s` seconds; NotConvergedError on timeout."""
        limit_s = math.inf if timeout_s is None else timeout_s
        deadline = time.monotonic() + limit_s
        stability = Stability(stable_s)
        while True:
            read, now = self.poll(), time.monotonic()
            services = stability.confirmed(read, now, time.time())
            if on_progress is not None:
                on_progress(services)
            if all(one.done for one in services):
                return services
            if now >= deadline:
                raise timed_out(services, limit_s)
            wake_at = min(now + _POLL_INTERVAL_S, stability.next_at(now), deadline)
            time.sleep(max(wake_at - time.monotonic(), 0.001))

    def _check_not_stopped(self, service: Service) -> None:
        """UpdateStoppedError when the update failed: it is paused, or rolled back, which changes the spec."""
        first = self._first_spec.setdefault(service.id, service.spec_version.index)
        status = service.update_status
        if status.state in _ROLLED_BACK and service.spec_version.index != first:
            raise_failure(service, ServiceProgress(verdict=ServiceProgress.VERDICT_ROLLED_BACK, reason=status.message))
        if status.state in (UpdateStatus.STATE_PAUSED, UpdateStatus.STATE_ROLLBACK_PAUSED):
            raise_failure(
                service, ServiceProgress(verdict=ServiceProgress.VERDICT_UPDATE_PAUSED, reason=status.message)
            )


def _check_not_failed(service: Service, progress: ServiceProgress | None) -> None:
    """TasksFailedError when no more tasks will start, and some failed."""
    if progress is None or service.spec.HasField("schedule") or not progress.failed:
        return
    if progress.running + progress.completed + progress.failed < progress.wanted:
        return
    progress.verdict, progress.reason = progress.VERDICT_FAILED, progress.waiting_for
    raise_failure(service, progress)


def poll_stopping(connection: ManagerConnection, ids: Sequence[str]) -> Iterator[WaitServicesResponse]:
    """Yield what is left to stop of the services, as one progress for all of them."""
    request = ListTasksRequest(service_ids=ids)
    for listed in poll(lambda: connection.call(lambda stub: stub.ListTasks, request, _SILENCE_S)):
        places = [task.node_id for task in listed.tasks if not is_over(task)]
        down = {}
        with contextlib.suppress(DeniedError):
            nodes = connection.call(lambda stub: stub.ListNodes, ListRequest(), _SILENCE_S).nodes
            down = {node.id: node_name(node) for node in nodes if node.status.state == NodeState.NODE_STATE_DOWN}
        lost = [down[node_id] for node_id in places if node_id in down]
        yield WaitServicesResponse(progress={"": ServiceProgress(stopping=len(places) - len(lost), down_nodes=lost)})

"""Waiting until services have converged.

A service has converged when the desired number of *current* tasks runs or has finished for good, no outdated or
misplaced task is left and no update is in progress; a job, when all its tasks are complete.  While a canary waits for
its promotion, the tasks of the stable version count as current, too.  `judge` is a pure function of one read.  Waiting
is level-triggered: a watch only triggers the next read.
"""

import contextlib
import math
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Self

from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import ClientError, NotConvergedError, NotFoundError, TasksFailedError, UpdateStoppedError
from swarm_api.client.watch import Watch
from swarm_api.control_pb2 import Filter, ListRequest, ListTasksRequest, ServiceProgress
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.spec.task_template import container_fields
from swarm_api.states import is_over, message_of, state_name
from swarm_api.types_pb2 import RestartPolicy, TaskState

_UNDER_WAY = frozenset({UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_ROLLBACK_STARTED})
_ROLLED_BACK = frozenset(
    {UpdateStatus.STATE_ROLLBACK_STARTED, UpdateStatus.STATE_ROLLBACK_PAUSED, UpdateStatus.STATE_ROLLBACK_COMPLETED}
)
_POLL_INTERVAL_S = 1.0  # if the watch fails
_COALESCE_S = 0.05  # one read for a burst of changes
_RESTARTED_STABLE_S = 5.0  # a task whose predecessor crashed is likely to crash, too
_SILENCE_S = 30.0  # waiting outlives a change of leader, and managers that are busy


@dataclass(frozen=True, slots=True)
class Convergence:
    """The progress of a service."""

    service_id: str
    name: str
    is_job: bool
    wanted: int
    running: int  #: current tasks that run; of a job: tasks that are complete
    waiting_for: str  #: why the first task that does not run is waiting; empty: none is waiting
    done: bool  #: whether it has converged
    is_update: bool = False  #: whether tasks of the earlier version are being replaced; `running` has none of them
    is_scheduled: bool = False  #: whether its tasks run later, so that none is waited for
    finished: int = 0  #: current tasks of a service that ended by themselves with 0, and are not started again
    paused: int = 0  #: current tasks whose processes are frozen; they are not waited for, and not in `running`
    restarted_at_s: float = 0.0  #: Unix time since which the latest replacement of a crashed task runs; 0: none does

    @property
    def count(self) -> str:
        """`2 of 3 running`."""
        if self.is_scheduled:
            return "scheduled"
        counted = "complete" if self.is_job else "updated" if self.is_update else "running"
        others = ((self.paused, "paused"), (self.finished, "finished"))
        return f"{self.running} of {self.wanted} {counted}" + "".join(f", {n} {word}" for n, word in others if n)

    @property
    def is_settling(self) -> bool:
        """Whether nothing is missing but a moment's proof that its tasks keep running."""
        return not (self.done or self.waiting_for or self.is_update) and self.running == self.wanted

    def __str__(self) -> str:
        tail = f": {self.waiting_for.rstrip('.')}" if self.waiting_for and not self.done else ""
        return f"{self.name}: {self.count}{tail}"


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
        self._watch_connection = watch_connection
        self._ids = list(ids)
        self._first_spec: dict[str, int] = {}
        self._version = 0  # of the state that was read last

    def poll(self) -> list[Convergence]:
        """The progress of each service, in the order of the ids; NotFoundError when one was removed."""
        if not self._ids:
            return []
        these = ListRequest(filter=Filter(ids=self._ids))
        listed = self._connection.call(lambda stub: stub.ListServices, these, _SILENCE_S)
        found = self._connection.call(lambda stub: stub.ListTasks, ListTasksRequest(service_ids=self._ids), _SILENCE_S)
        self._version = listed.version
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
        """Poll after every change, until all have converged for `stable_s` seconds; NotConvergedError on timeout."""
        limit_s = math.inf if timeout_s is None else timeout_s
        deadline = time.monotonic() + limit_s
        stability = Stability(stable_s)
        with _ChangeSignal(self._watch_connection) as changed:
            while True:
                read, now = self.poll(), time.monotonic()
                services = stability.confirmed(read, now, time.time())
                if on_progress is not None:
                    on_progress(services)
                if all(one.done for one in services):
                    return services
                if now >= deadline:
                    missing = "; ".join(
                        f"{one}, but not for long enough" if one.is_settling else str(one)
                        for one in services
                        if not one.done
                    )
                    raise NotConvergedError(
                        f"Not converged within {limit_s:g} s (it continues in the background): {missing}."
                    )
                wake_at = min(now + _POLL_INTERVAL_S, stability.next_at(now), deadline)
                changed.wait(self._version, max(wake_at - time.monotonic(), 0.001))

    def _check_not_stopped(self, service: Service) -> None:
        """UpdateStoppedError when the update failed: it is paused, or rolled back, which changes the spec."""
        first = self._first_spec.setdefault(service.id, service.spec_version.index)
        status, name = service.update_status, service.spec.annotations.name
        if status.state in _ROLLED_BACK and service.spec_version.index != first:
            raise UpdateStoppedError(
                f"The update of {name} failed and was rolled back: {status.message}; "
                f"'swarm-cli service ps {name}' shows the failed tasks."
            )
        if status.state in (UpdateStatus.STATE_PAUSED, UpdateStatus.STATE_ROLLBACK_PAUSED):
            raise UpdateStoppedError(
                f"Service {name}: {status.message}; see 'swarm-cli service ps {name}', then "
                f"update it again, 'swarm-cli service resume {name}' or 'swarm-cli service rollback {name}'."
            )


def _check_not_failed(service: Service, progress: ServiceProgress | None) -> None:
    """TasksFailedError when no more tasks will start, and some failed."""
    if progress is None or service.spec.HasField("schedule") or not progress.failed:
        return
    if progress.running + progress.completed + progress.failed < progress.wanted:
        return
    name = service.spec.annotations.name
    why = f": {progress.waiting_for.rstrip('.')}" if progress.waiting_for else ""
    if not is_job(service.spec):
        raise TasksFailedError(
            f"{progress.failed} of {progress.wanted} tasks of {name} failed, and are not started again{why}; "
            f"'swarm-cli service ps {name}' shows them, 'swarm-cli service update --force {name}' tries again."
        )
    raise TasksFailedError(
        f"The job {name} failed: {progress.completed} of {progress.wanted} tasks completed{why}; "
        f"'swarm-cli service ps {name}' shows the others, 'swarm-cli service update --force {name}' runs the job again."
    )


class _ChangeSignal:
    """Waits for changes of tasks and services.  A thread runs the watch; if it fails, `wait` just times out."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection
        self._watch: Watch | None = None
        self._changed = threading.Event()
        self._thread = threading.Thread(target=self._listen, name="watch", daemon=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._watch is not None:
            self._watch.close()
            self._thread.join(timeout=1.0)

    def wait(self, version: int, limit_s: float) -> None:
        """Wait for a change since the last call, or at first since `version`; at most `limit_s` seconds."""
        if self._watch is None:
            self._watch = Watch(self._connection, ("task", "service"), resume_from=version)
            self._thread.start()
        if self._changed.wait(limit_s):
            time.sleep(min(_COALESCE_S, limit_s))
            self._changed.clear()

    def _listen(self) -> None:
        # The waiter polls every second anyway, so a failed watch only delays it.
        # Only this thread may close its connection: gRPC crashes when a channel is closed while a stub is made.
        assert self._watch is not None
        with contextlib.closing(self._connection), contextlib.suppress(ClientError, ValueError):
            for message in self._watch.messages():
                if message.events:
                    self._changed.set()

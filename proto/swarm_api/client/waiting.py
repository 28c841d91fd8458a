"""Waiting for services: the manager gives the verdict, and this module turns it into a result or an error."""

import math
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import timedelta

from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import NotConvergedError, NotFoundError, TasksFailedError, UpdateStoppedError
from swarm_api.control_pb2 import ServiceProgress, WaitServicesRequest, WaitServicesResponse
from swarm_api.objects_pb2 import Service, UpdateStatus
from swarm_api.spec.modes import is_job, mode_of
from swarm_api.text.enums import from_label

_MAX_WAIT_S = 1.0  # of one call: after two seconds the connection takes a manager for frozen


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
    paused: int = 0  #: current tasks whose processes are frozen; they are not in `running`
    verdict: int = 0  #: a `ServiceProgress.Verdict`
    anonymous_targets: tuple[str, ...] = ()  #: paths of new anonymous volumes, which are kept once they have data
    way_back: str = ""  #: how to undo the deploy that it waits in; empty if there is none
    latest_failure: str = ""  #: while it waits: what went wrong with its latest task that failed
    dead_end: bool = False  #: its image is refused, or it crashes at every start; it keeps trying
    folder_warnings: tuple[str, ...] = ()  #: about folders of the project whose files differ among tasks
    has_only_started: bool = False  #: a wait until "started" has ended for it
    since_start: str = ""  #: in a wait until "started": what has gone wrong since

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


def follow(
    connection: ManagerConnection,
    ids: Sequence[str],
    timeout_s: float = math.inf,
    stable_s: float = 0.0,
    since_version: int = 0,
    until: str = "",
) -> Iterator[WaitServicesResponse]:
    """Yield the services' progress at once, then after each change or second, and when `timeout_s` has passed."""
    deadline = time.monotonic() + timeout_s
    request = WaitServicesRequest(services=ids, since_version=since_version)
    if until:
        request.until = from_label(WaitServicesRequest.Goal, until)
    request.stable_for.FromTimedelta(timedelta(seconds=stable_s))
    request.max_wait.FromSeconds(0)
    while True:
        with connection.waiting():
            response = connection.call(lambda stub: stub.WaitServices, request)
        yield response
        request.seen_digest, request.since_version = response.digest, request.since_version or response.version
        left_s = deadline - time.monotonic()
        request.max_wait.FromTimedelta(timedelta(seconds=left_s if 0 < left_s < _MAX_WAIT_S else _MAX_WAIT_S))


def past_reported_rollbacks(
    answers: Iterator[WaitServicesResponse], reported: dict[str, int], *, may_skip: bool
) -> Iterator[WaitServicesResponse]:
    """Note the rollbacks in the answers. A caller who waits again after that error waits for the rollback to end."""
    for number, answer in enumerate(answers):
        undone = (key for key, found in answer.progress.items() if found.verdict == found.VERDICT_ROLLED_BACK)
        rollbacks = {key: answer.services[key].spec_version.index for key in undone}
        is_known = bool(rollbacks) and rollbacks.items() <= reported.items()
        reported.update(rollbacks)
        if not (may_skip and is_known and number == 0):
            yield answer


def until_converged(
    answers: Iterator[WaitServicesResponse],
    ids: Sequence[str],
    timeout_s: float,
    on_progress: Callable[[list[Convergence]], None] | None,
    *,
    after_proofs: bool = False,
    until_dead_end: bool = False,
) -> list[Convergence]:
    """Read answers until the services have converged; see `Client.wait_converged`."""
    now = time.monotonic()
    deadline = now + timeout_s
    while True:
        answer = next(answers)
        before, now = now, time.monotonic()
        if after_proofs and any(found.wait_is_limited for found in answer.progress.values()):
            deadline += now - before
        with _naming_logs(answer, ids):
            for service_id in (service_id for service_id in ids if answer.progress[service_id].outage):
                raise_failure(answer.services[service_id], answer.progress[service_id])  # before any lesser failure
            services = [_convergence(answer, service_id) for service_id in ids]
            if on_progress is not None:
                on_progress(services)
            if all(service.done or service.verdict == ServiceProgress.VERDICT_PAUSED for service in services):
                return services
            if until_dead_end and any(service.dead_end for service in services):
                raise _cannot_start([service for service in services if service.dead_end])
            if now >= deadline:
                raise timed_out(services, timeout_s)


@contextmanager
def _naming_logs(answer: WaitServicesResponse, ids: Sequence[str]) -> Iterator[None]:
    """Give an error the tasks that the manager names: those of the failed services, or after a timeout of all."""
    try:
        yield
    except (NotConvergedError, TasksFailedError, UpdateStoppedError) as error:
        named = [answer.progress[service_id] for service_id in ids if answer.progress[service_id].log_task_id]
        if not isinstance(error, NotConvergedError):
            named = [progress for progress in named if progress.verdict != progress.VERDICT_WAITING]
        error.log_task_ids = tuple(dict.fromkeys(progress.log_task_id for progress in named))
        raise


def until_stopped(answers: Iterator[WaitServicesResponse], timeout_s: float, *, after_grace: bool) -> list[str]:
    """Read answers until no container is left; see `Client.wait_stopped`."""
    began = time.monotonic()
    services = next(answers).progress.values()
    if after_grace:  # at worst they stop one after the other
        timeout_s += sum(service.time_to_stop.seconds for service in services)
    while left := sum(service.stopping for service in services):
        if time.monotonic() - began >= timeout_s:
            raise NotConvergedError(
                f"{left} containers still run after {timeout_s:g} s; they are being stopped in the background."
            )
        services = next(answers).progress.values()
    return sorted({name for service in services for name in service.down_nodes})


def timed_out(services: Sequence[Convergence], timeout_s: float) -> NotConvergedError:
    """Return the error that says what is missing."""
    missing = "; ".join(
        f"{service}, but not for long enough" if service.is_settling else str(service)
        for service in services
        if not service.done
    )
    way_back = next((f" Wait, {service.way_back}." for service in services if service.way_back), "")
    return NotConvergedError(
        f"Not converged within {timeout_s:g} s (it continues in the background): {missing}.{way_back}"
    )


def _cannot_start(services: Sequence[Convergence]) -> NotConvergedError:
    names_by_cause: dict[str, list[str]] = {}
    for service in services:
        names_by_cause.setdefault(service.latest_failure.rstrip("."), []).append(service.name)
    causes = " ".join(f"{', '.join(names)} cannot start: {cause}." for cause, names in names_by_cause.items())
    way_back = next((f" You can {service.way_back}." for service in services if service.way_back), "")
    return NotConvergedError(f"Service {causes} The cluster keeps trying in the background.{way_back}")


def raise_failure(service: Service, progress: ServiceProgress) -> None:
    """Raise UpdateStoppedError or TasksFailedError if the verdict is a failure."""
    name = service.spec.annotations.name
    why = f": {progress.reason.rstrip('.')}" if progress.reason else ""
    show, force = f"'swarm-cli service ps {name}'", f"'swarm-cli service update --force {name}'"
    restart = f"'swarm-cli service restart {name}'"
    way_back = progress.way_back.cli
    notes = " ".join(progress.notes)
    next_clause = f". {notes}" if notes else ";"
    if progress.outage:
        raise UpdateStoppedError(f"{progress.outage} Service {name}{why}. {notes}")
    match progress.verdict:
        case ServiceProgress.VERDICT_ROLLED_BACK if progress.superseded:
            raise UpdateStoppedError(
                f"The update of {name} was replaced or rolled back{why}; "
                f"'swarm-cli service history {name}' shows by whom."
            )
        case ServiceProgress.VERDICT_ROLLED_BACK:
            rest = f"; for the rest of the stack, {way_back}" if way_back else ""
            raise UpdateStoppedError(
                f"The update of {name} failed and was rolled back{why}{next_clause} "
                f"{show} shows the failed tasks{rest}."
            )
        case ServiceProgress.VERDICT_UPDATE_PAUSED:
            ways = f"update it again or 'swarm-cli service resume {name}'"
            if service.update_status.state != UpdateStatus.STATE_ROLLBACK_PAUSED:  # that would return to the failure
                ways = f"'swarm-cli service rollback {name}', {ways}"
            see = "See" if notes else "see"
            raise UpdateStoppedError(f"Service {name}{why}{next_clause} {see} {show}, then {way_back or ways}.")
        case ServiceProgress.VERDICT_FAILED if progress.without_data:
            raise TasksFailedError(f"Service {name} waits for its data{why}.")
        case ServiceProgress.VERDICT_FAILED if is_job(service.spec):
            way_on = f"then {way_back}" if way_back else f"{restart} runs the job again"
            raise TasksFailedError(
                f"The job {name} failed: {progress.completed} of {progress.wanted} tasks completed{why}{next_clause} "
                f"{show} shows the others, {way_on}."
            )
        case ServiceProgress.VERDICT_FAILED if not progress.failed:
            raise TasksFailedError(
                f"Service {name}{why}{next_clause} {show} shows its tasks, then {way_back or 'correct the service'}."
            )
        case ServiceProgress.VERDICT_FAILED:
            way_on = f"then {way_back}" if way_back else f"{force} tries again"
            raise TasksFailedError(
                f"{progress.failed} of {progress.wanted} tasks of {name} failed, and are not started again{why}"
                f"{next_clause} {show} shows them, {way_on}."
            )


def _convergence(answer: WaitServicesResponse, service_id: str) -> Convergence:
    service, progress = answer.services.get(service_id), answer.progress[service_id]
    if service is None or service.pending_delete:
        raise NotFoundError(f"The service {service_id} was removed before it converged.")
    raise_failure(service, progress)
    is_scheduled = mode_of(service.spec) == "cron"
    wanted = 0 if is_scheduled else progress.wanted
    done = progress.verdict in (progress.VERDICT_CONVERGED, progress.VERDICT_STOPPED, progress.VERDICT_STARTED)
    is_update = service.update_status.state in (UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_ROLLBACK_STARTED)
    # Earlier tasks also run before an update has begun, and after it has paused.
    is_update |= not done and progress.running > progress.up_to_date
    return Convergence(
        service_id=service.id,
        name=service.spec.annotations.name,
        is_job=is_job(service.spec),
        wanted=wanted,
        running=min(progress.completed, wanted) if is_job(service.spec) else progress.up_to_date,
        waiting_for=progress.waiting_for if progress.settling and not is_update else progress.reason,
        done=done,
        is_update=is_update,
        is_scheduled=is_scheduled,
        finished=progress.finished,
        paused=progress.paused,
        verdict=progress.verdict,
        anonymous_targets=tuple(progress.anonymous_targets),
        way_back=progress.way_back.cli,
        latest_failure=progress.latest_failure,
        dead_end=progress.dead_end,
        folder_warnings=tuple(progress.folder_warnings),
        has_only_started=progress.verdict == progress.VERDICT_STARTED,
        since_start=progress.reason if progress.verdict == progress.VERDICT_STARTED else "",
    )

"""The row of a service. Its judgement puts the verdict of `orchestrate/verdicts` and its problems into a word."""

from collections.abc import Sequence

from swarm_api.control_pb2 import ServiceProgress
from swarm_api.kinds import name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, UpdateStatus
from swarm_api.overview_pb2 import (
    SEVERITY_BUSY,
    SEVERITY_NONE,
    SEVERITY_OK,
    SEVERITY_WARNING,
    Judgement,
    Problem,
    ServiceRow,
)
from swarm_api.spec.modes import autoscale_text, is_job, mode_text
from swarm_api.spec.port_reach import ports_to_publish
from swarm_api.spec.service_tasks import lingering_ports

from swarm_manager.core.overview.problems import sentence

_UNDER_WAY = {UpdateStatus.STATE_UPDATING: "updating", UpdateStatus.STATE_ROLLBACK_STARTED: "rolling back"}
_AT_REST = {ServiceProgress.VERDICT_STOPPED: "stopped", ServiceProgress.VERDICT_PAUSED: "paused"}
_STATE_OF_PROBLEM = {
    "planning": "not planned",
    "job_failed": "failed",
    "task_failed": "failed",
    "task_failing": "failing",
    "task_unhealthy": "unhealthy",
    "task_unready": "unready",
    "autoscale_at_max": "at maximum",
    "autoscale_off": "not autoscaled",
}


def service_row(service: Service, progress: ServiceProgress, problems: Sequence[Problem]) -> ServiceRow:
    """Describe a service that has these problems, the worst first."""
    return ServiceRow(
        id=service.id,
        name=name_of(service),
        judgement=_troubled(service, progress, problems[0]) if problems else _untroubled(service, progress),
        stack=service.spec.annotations.labels.get(STACK_LABEL, ""),
        image=service.spec.task.container.image.partition("@")[0],
        mode=mode_text(service.spec),
        autoscale=autoscale_text(service.spec),
        job=is_job(service.spec),
        progress=progress,
        update=service.update_status if service.HasField("update_status") else None,
        ports=[*(service.endpoint.ports or ports_to_publish(service.spec.endpoint)), *lingering_ports(service)],
        version=service.meta.version.index,
    )


def _troubled(service: Service, progress: ServiceProgress, worst: Problem) -> Judgement:
    if progress.verdict == progress.VERDICT_UPDATE_PAUSED:
        return Judgement(severity=worst.severity, state="update paused", reason=sentence(progress.reason))
    state = _STATE_OF_PROBLEM.get(worst.kind, worst.kind.replace("_", " "))
    if worst.kind != "update_blocked":
        state = _UNDER_WAY.get(service.update_status.state, state)
    return Judgement(severity=worst.severity, state=state, reason=f"{worst.title}. {worst.reason}")


def _untroubled(service: Service, progress: ServiceProgress) -> Judgement:
    reason, update = sentence(progress.reason), service.update_status
    if service.pending_delete:
        return Judgement(severity=SEVERITY_BUSY, state="removing", reason=reason)
    if progress.verdict in _AT_REST:
        return Judgement(severity=SEVERITY_NONE, state=_AT_REST[progress.verdict], reason=reason)
    if progress.verdict == progress.VERDICT_FAILED:  # a task was stopped, and its replacement is not planned yet
        return Judgement(severity=SEVERITY_WARNING, state="failed", reason=reason)
    if progress.blocked_by:
        reason = f"It is blocked, because {progress.blocked_by} has failed. {reason}".rstrip()
        return Judgement(severity=SEVERITY_WARNING, state="blocked", reason=reason)
    if is_job(service.spec) and progress.running:
        return Judgement(severity=SEVERITY_BUSY, state="running", reason=reason)
    if progress.verdict == progress.VERDICT_WAITING:
        state = "stopping" if progress.stopping else _UNDER_WAY.get(update.state, "converging")
        return Judgement(severity=SEVERITY_BUSY, state=state, reason=reason)
    if update.state == UpdateStatus.STATE_CANARY:
        return Judgement(severity=SEVERITY_BUSY, state="canary", reason=sentence(update.message))
    if service.spec.schedule.manual:
        return Judgement(severity=SEVERITY_NONE, state="manual")
    if service.spec.HasField("schedule"):
        return Judgement(severity=SEVERITY_OK, state="scheduled", reason=sentence(service.schedule_status.message))
    if not progress.running:
        return Judgement(severity=SEVERITY_NONE, state="complete" if progress.completed else "no tasks")
    return Judgement(severity=SEVERITY_OK, state="running")

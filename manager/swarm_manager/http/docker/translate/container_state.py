"""Whether a container runs, and since when, in Docker's words."""

from datetime import datetime

from swarm_api.containers_pb2 import HealthLog
from swarm_api.objects_pb2 import Task
from swarm_api.spec._recreation import has_health_test
from swarm_api.standalone_pb2 import ClusterContainer
from swarm_api.types_pb2 import TaskState

from swarm_manager.http.docker.translate.fields import Json
from swarm_manager.http.docker.translate.times import format_ns

STATES = {number: name.removeprefix("STATE_").lower() for name, number in ClusterContainer.State.items()}
_UNCONFIRMED = "Its node is down, and stops it when it returns, if it still runs."
_UNITS_S = {"years": 365 * 86400, "months": 30 * 86400, "weeks": 7 * 86400, "days": 86400, "hours": 3600, "minutes": 60}


def state_json(container: ClusterContainer) -> Json:
    """Return a container's `State`."""
    state, status = STATES[container.state], container.task.status.container
    is_running = state in ("running", "paused", "restarting")
    started_ns, finished_ns = _times_ns(container.task)
    shown = {
        "Status": state,
        "Running": is_running,
        "Paused": state == "paused",
        "Restarting": state == "restarting",
        "Dead": state == "dead",
        "OOMKilled": status.oom_killed,
        "Pid": status.pid if is_running else 0,
        "ExitCode": status.exit_code,
        "Error": _UNCONFIRMED if status.run.stop_deferred else status.run.error or container.task.status.err,
        "StartedAt": format_ns(started_ns),
        "FinishedAt": format_ns(finished_ns),
    }
    if health := health_of(container):
        shown["Health"] = {
            "Status": health,
            "FailingStreak": 0,
            "Log": [{"Output": status.health}] if status.health else [],
        }
    return shown


def health_log_json(log: HealthLog) -> Json:
    """Return the part of `State.Health` that only the container's node knows."""
    checks = [
        {"Start": check.started_at, "End": check.finished_at, "ExitCode": check.exit_code, "Output": check.output}
        for check in log.checks
    ]
    return {"FailingStreak": log.failing_streak, "Log": checks}


def health_of(container: ClusterContainer) -> str:
    """Return starting, healthy or unhealthy; or nothing if it has no known health check."""
    task = container.task
    has_check = task.spec.container.healthcheck.readiness or has_health_test(task.spec)
    if task.spec.HasField("standalone") or not has_check:
        return task.status.container.run.health
    if task.status.unready or task.status.unhealthy:
        return "unhealthy"
    if task.status.state < TaskState.TASK_STATE_RUNNING:
        return "starting"
    return "healthy" if task.status.state == TaskState.TASK_STATE_RUNNING else "unhealthy"


def status_text(container: ClusterContainer, now_ns: int) -> str:
    """Return the column STATUS of `docker ps`."""
    started_ns, finished_ns = _times_ns(container.task)
    match state := STATES[container.state]:
        case "running" | "paused":
            note = "Paused" if state == "paused" else health_of(container).replace("starting", "health: starting")
            return f"Up {_age(started_ns, now_ns)}" + (f" ({note})" if note else "")
        case "exited" | "restarting":
            return f"{state.title()} ({container.task.status.container.exit_code}) {_age(finished_ns, now_ns)} ago"
    return "Removal In Progress" if state == "removing" else state.title()


def _times_ns(task: Task) -> tuple[int, int]:
    status = task.status
    if task.spec.HasField("standalone"):
        return _parsed_ns(status.container.run.started_at), _parsed_ns(status.container.run.finished_at)
    has_ended = status.state > TaskState.TASK_STATE_RUNNING
    return status.running_since.ToNanoseconds(), status.timestamp.ToNanoseconds() if has_ended else 0


def _parsed_ns(text: str) -> int:
    try:
        return max(0, round(datetime.fromisoformat(text).timestamp() * 1e6) * 1000)
    except (ValueError, OverflowError):
        return 0


def _age(since_ns: int, now_ns: int) -> str:
    seconds = (now_ns - (since_ns or now_ns)) // 10**9
    for unit, length_s in _UNITS_S.items():
        if seconds >= 2 * length_s:
            return f"{seconds // length_s} {unit}"
    if seconds < 1:
        return "Less than a second"
    return "1 second" if seconds == 1 else f"{seconds} seconds"

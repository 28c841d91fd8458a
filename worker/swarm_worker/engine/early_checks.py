"""Has the engine check a container's health as soon as it starts, if `core/early_checks.py` says so.

The engine's first check comes after a whole interval, but within a start period it checks at a pace of its own.  So a
check without a start period gets one of a single interval: failures then count from the same moment as without it.

With a long interval, the start period also covers the retries, or a slow program would wait for the next of them.  The
engine would then count all retries once more, so `is_out_of_retries` says when the container is unhealthy.
"""

from datetime import datetime

from swarm_api.naming import USUAL_FIRST_CHECK_LABEL
from swarm_api.objects_pb2 import Task

from swarm_worker.core.early_checks import early_pause_s
from swarm_worker.core.events import LateCheck
from swarm_worker.engine.spec import ApiVersion, Json

_SECOND_NS = 1_000_000_000
_DEFAULT_INTERVAL_NS = 30 * _SECOND_NS  # Docker's
_DEFAULT_START_INTERVAL_NS = 5 * _SECOND_NS
DEFAULT_RETRIES = 3
_SHORT_INTERVAL_NS = 5 * _SECOND_NS
_MAX_DURATION_NS = 2**63 - 1
_MAX_REPORTED_MS = 2**32 - 1


def with_early_checks(body: Json, task: Task, image_config: Json, version: ApiVersion) -> Json:
    """Return the request for a container with early checks. A start interval that is stated stays as it is."""
    own = body.get("Healthcheck") or {}
    of_image = {key: value for key, value in (image_config.get("Healthcheck") or {}).items() if value}
    check = of_image | own
    has_test = check.get("Test", ["NONE"])[0] != "NONE"
    pause_s = early_pause_s(task, image_config.get("Volumes") or ())
    if version < (1, 44) or not has_test or pause_s is None:
        return body
    early = {"StartInterval": check.get("StartInterval", round(pause_s * _SECOND_NS))}
    usual_ns = _usual_first_ns(check)
    if "StartPeriod" not in check:
        early["StartPeriod"] = usual_ns
    if usual_ns <= early["StartInterval"]:
        return body
    if _interval_ns(check) > _SHORT_INTERVAL_NS:
        last_retry_ns = check.get("StartPeriod", 0) + usual_ns + _further_tries(check) * _interval_ns(check)
        early["StartPeriod"] = min(last_retry_ns, _MAX_DURATION_NS)
    labels = body["Labels"] | {USUAL_FIRST_CHECK_LABEL: str(usual_ns // 1_000_000)}
    return body | {"Healthcheck": own | early, "Labels": labels}


def late_check(config: Json) -> LateCheck | None:
    """Return the health check of a container that was created without early checks, and states no start interval."""
    check = config.get("Healthcheck") or {}
    kind, *command = check.get("Test") or ["NONE"]
    if kind not in ("CMD", "CMD-SHELL") or check.get("StartInterval"):
        return None
    shell = (config.get("Shell") or ["/bin/sh", "-c"]) if kind == "CMD-SHELL" else []
    usual_first_ms = min(_usual_first_ns(check) // 1_000_000, _MAX_REPORTED_MS)
    return LateCheck((*shell, *command), usual_first_ms, tuple(config.get("Volumes") or ()))


def is_in_long_start(inspected: Json) -> bool:
    """Say whether a container runs, has a start period that covers its retries, and has yet to pass its check."""
    state, config = inspected["State"], inspected["Config"]
    is_starting = bool(state.get("Running")) and (state.get("Health") or {}).get("Status") == "starting"
    is_checked_early = USUAL_FIRST_CHECK_LABEL in (config.get("Labels") or {})
    return is_starting and is_checked_early and _interval_ns(config.get("Healthcheck") or {}) > _SHORT_INTERVAL_NS


def is_out_of_retries(inspected: Json) -> bool:
    """Say whether the engine would have called the container unhealthy by now, if it had no early checks."""
    state = inspected["State"]
    if not (is_in_long_start(inspected) and state["Health"].get("FailingStreak") and state["Health"]["Log"]):
        return False
    check, last = inspected["Config"]["Healthcheck"], state["Health"]["Log"][-1]
    started_at, began_at, ended_at = map(datetime.fromisoformat, (state["StartedAt"], last["Start"], last["End"]))
    # An interval counts from the end of a check, so slow checks would have put off the last one.
    delay_s = _further_tries(check) * (ended_at - began_at).total_seconds()
    start_period_s: float = check.get("StartPeriod", 0) / _SECOND_NS
    return (began_at - started_at).total_seconds() >= start_period_s + int(delay_s)


def _usual_first_ns(check: Json) -> int:
    if check.get("StartPeriod"):
        return check.get("StartInterval") or _DEFAULT_START_INTERVAL_NS
    return _interval_ns(check)


def _interval_ns(check: Json) -> int:
    return check.get("Interval") or _DEFAULT_INTERVAL_NS


def _further_tries(check: Json) -> int:
    return (check.get("Retries") or DEFAULT_RETRIES) - 1

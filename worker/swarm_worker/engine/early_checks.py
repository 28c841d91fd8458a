"""Has the engine check a container's health as soon as it starts, if `core/early_checks.py` says so.

The engine's first check comes after a whole interval, but within a start period it checks at a pace of its own.  So a
check without a start period gets one of a single interval: failures then count from the same moment as without it.
"""

from swarm_api.naming import USUAL_FIRST_CHECK_LABEL
from swarm_api.objects_pb2 import Task

from swarm_worker.core.early_checks import early_pause_s
from swarm_worker.engine.spec import ApiVersion, Json

_SECOND_NS = 1_000_000_000
_DEFAULT_INTERVAL_NS = 30 * _SECOND_NS  # Docker's
_DEFAULT_START_INTERVAL_NS = 5 * _SECOND_NS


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
    if "StartPeriod" in check:
        usual_ns = check.get("StartInterval", _DEFAULT_START_INTERVAL_NS)
    else:
        usual_ns = early["StartPeriod"] = check.get("Interval", _DEFAULT_INTERVAL_NS)
    if usual_ns <= early["StartInterval"]:
        return body
    labels = body["Labels"] | {USUAL_FIRST_CHECK_LABEL: str(usual_ns // 1_000_000)}
    return body | {"Healthcheck": own | early, "Labels": labels}

"""Has the engine check a container's health as soon as it starts, for a task whose service is down until then.

The engine's first check comes after a whole interval, but within a start period it checks at a pace of its own.  So a
check without a start period gets one of a single interval: failures then count from the same moment as without it.
"""

from swarm_api.naming import USUAL_FIRST_CHECK_LABEL

from swarm_worker.engine.spec import ApiVersion, Json

_SECOND_NS = 1_000_000_000
_EARLY_INTERVAL_NS = _SECOND_NS // 5  # from the end of one check to the start of the next
_DEFAULT_INTERVAL_NS = 30 * _SECOND_NS  # Docker's
_DEFAULT_START_INTERVAL_NS = 5 * _SECOND_NS


def with_early_checks(body: Json, image_config: Json, version: ApiVersion) -> Json:
    """Return the request for a container with early checks. A start interval that is stated stays as it is."""
    own = body.get("Healthcheck") or {}
    of_image = {key: value for key, value in (image_config.get("Healthcheck") or {}).items() if value}
    check = of_image | own
    has_test = check.get("Test", ["NONE"])[0] != "NONE"
    if version < (1, 44) or not has_test or "StartInterval" in check:
        return body
    if "StartPeriod" in check:
        usual_ns = _DEFAULT_START_INTERVAL_NS
        early = {"StartInterval": _EARLY_INTERVAL_NS}
    else:
        usual_ns = check.get("Interval", _DEFAULT_INTERVAL_NS)
        early = {"StartInterval": min(_EARLY_INTERVAL_NS, usual_ns), "StartPeriod": usual_ns}
    labels = body["Labels"] | {USUAL_FIRST_CHECK_LABEL: str(usual_ns // 1_000_000)}
    return body | {"Healthcheck": own | early, "Labels": labels}

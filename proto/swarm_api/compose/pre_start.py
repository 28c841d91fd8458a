"""The `pre_start` steps of a service, as jobs: each waits for the one before it, and the service for the last."""

from collections.abc import Mapping
from typing import Any

from swarm_api.compose import ComposeError, TooLargeError
from swarm_api.compose.interpolate import path_text
from swarm_api.compose.jobs import placement_and_resources
from swarm_api.compose.merge import in_mergeable_form, merge
from swarm_api.compose.schema import check
from swarm_api.compose.section import Section, Warnings
from swarm_api.compose.validate import dependencies

#: Names the service that a job is a step of.
STEP_OF = "x-step-of"
_MAX_STEPS = 20
_NOT_OF_STEPS = frozenset(
    {
        *("attach", "container_name", "depends_on", "deploy", "develop", "expose", "extends", "healthcheck", "ports"),
        *("post_start", "pre_start", "pre_stop", "profiles", "restart", "scale", "stdin_open", "tty"),
    }
)
_NOT_INHERITED = (_NOT_OF_STEPS - {"profiles"}) | {"command", "labels", "label_file"}  # labels may ask for routes
_OF_THE_IMAGE = frozenset({"build", "entrypoint", "user", "pull_policy"})


def add_steps(services: dict[str, Any], warnings: Warnings) -> None:
    """Replace each `pre_start` by jobs."""
    document = warnings.document
    for name, service in list(services.items()):
        section = Section({}, ("services", name, "pre_start"), warnings)
        steps = service.pop("pre_start", None) or ()
        if len(steps) > _MAX_STEPS:
            raise section.error(f"it has more than {_MAX_STEPS} steps; join some in a script", kind=TooLargeError)
        for number, step in enumerate(steps):
            job, place = f"{name}-pre-start-{number + 1}", Section({}, (*section.position, number), warnings)
            if job in services:
                raise place.error(f"the step needs the name {job}, which a service has; rename that")
            services[job] = _job(service, _own_keys(step, place)) | {STEP_OF: name}
            service["depends_on"] = dependencies(service) | {job: {"condition": "service_completed_successfully"}}
            document.lines["services", job] = document.line(place.position)
            if included := document.included.get(("services", name)):  # for its variables
                document.included["services", job] = included


def check_step_volumes(step: dict[str, Any], services: Mapping[str, Any], warnings: Warnings) -> None:
    """Refuse the deploy of a step whose service has anonymous volumes: it would fill others of its own."""
    if STEP_OF in step and any(map(_is_anonymous, services.get(step[STEP_OF], {}).get("volumes") or ())):
        warnings.refuse_deploy(
            ("services", step[STEP_OF], "pre_start"),
            "does not share the service's anonymous volumes, so what it writes there would be lost; give them names.",
        )


def _is_anonymous(volume: str | dict[str, Any]) -> bool:
    if isinstance(volume, str):
        return ":" not in volume
    return volume.get("type") == "volume" and not volume.get("source")


def _own_keys(step: dict[str, Any], place: Section) -> dict[str, Any]:
    """Check a step, and return it as keys of a service."""
    if step.get("per_replica"):
        raise place.error("a step runs once for the service, not 'per_replica'; move it into the entrypoint")
    if wrong := sorted(_NOT_OF_STEPS.intersection(step)):
        raise place.error(f"{wrong[0]!r} is only for services; remove it")
    keys = {key: value for key, value in step.items() if key != "per_replica"}
    for position, words in check(keys, {"$ref": "#/$defs/service"}, place.position):
        raise ComposeError(f"{place.warnings.document.where(position)}: {path_text(position)} {words}")
    return dict(in_mergeable_form({"services": {"step": keys}})["services"]["step"])


def _job(service: dict[str, Any], step: dict[str, Any]) -> dict[str, Any]:
    left_out = _NOT_INHERITED | _OF_THE_IMAGE if "image" in step else _NOT_INHERITED
    inherited = {key: value for key, value in service.items() if key not in left_out and not key.startswith("x-")}
    if inherited.get("networks"):
        inherited["networks"] = list(inherited["networks"])  # aliases and addresses stay the service's
    is_global = (service.get("deploy") or {}).get("mode") in ("global", "global-job")
    return {
        **merge(inherited, step, ("services", "step")),
        "deploy": placement_and_resources(service) | {"mode": "global-job" if is_global else "replicated-job"},
        "depends_on": {name: options | {"restart": False} for name, options in dependencies(service).items()},
        "healthcheck": {"disable": True},
        "restart": "no",
    }

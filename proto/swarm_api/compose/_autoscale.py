"""`deploy.x-autoscale`."""

from typing import Any

from swarm_api.compose.section import Section
from swarm_api.defaults import MAX_REPLICAS
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.syntax.quantities import parse_nano_cpus, parse_rate, parse_whole

_KEY = "x-autoscale"


def apply_autoscale(spec: ServiceSpec, deploy: Section) -> None:
    """Apply `x-autoscale: {min: 2, max: 10, cpu: 0.5, requests: 50}`."""
    settings = deploy.parse(_KEY, _mapping)
    if settings is None:
        return
    section = Section(settings, (*deploy.position, _KEY), deploy.warnings)
    least = section.parse("min", _replicas)
    spec.autoscale.min_replicas = 1 if least is None else least
    spec.autoscale.max_replicas = section.parse("max", _replicas) or 0
    spec.autoscale.nano_cpus = section.parse("cpu", parse_nano_cpus) or 0
    spec.autoscale.requests = section.parse("requests", lambda value: parse_rate(str(value))) or 0
    section.finish(dict.fromkeys(section.remaining_keys(), "the keys are min, max, cpu and requests"))


def _mapping(value: object) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise ValueError(f"{value!r:.60} is not a mapping; write something like {{min: 2, max: 10, cpu: 0.5}}")  # noqa: TRY004
    return {str(key): setting for key, setting in value.items()}


def _replicas(value: object) -> int:
    count = parse_whole(str(value), "number of replicas")
    if count > MAX_REPLICAS:
        raise ValueError(f"a service has at most {MAX_REPLICAS} replicas")
    return count

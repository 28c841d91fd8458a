"""Validation of `ServiceSpec.autoscale`."""

import math
from collections.abc import Iterator

from swarm_api.defaults import MAX_REPLICAS
from swarm_api.routing.labels import has_router_labels
from swarm_api.specs_pb2 import ServiceSpec

_MIN_NANO_CPUS = 1_000_000  # nodes measure thousandths of a core


def autoscale_problems(spec: ServiceSpec) -> Iterator[str]:
    """Yield one sentence for each problem. Whether the service has local data is for the managers to say."""
    if not spec.HasField("autoscale"):
        return
    if not spec.HasField("replicated"):
        yield "Autoscaling needs the mode replicated; remove it, or change the mode."
        return
    least, most = spec.autoscale.min_replicas, spec.autoscale.max_replicas
    nano_cpus, requests = spec.autoscale.nano_cpus, spec.autoscale.requests
    if not least:
        yield "autoscale.min_replicas is 0, but nothing would start the service again; use 1 or more."
    if not most:
        yield "autoscale.max_replicas is missing; say how many replicas the service may have at most."
    elif not least <= most <= MAX_REPLICAS:
        yield f"autoscale.max_replicas is {most}; it must be from the minimum of {least} to {MAX_REPLICAS}."
    if not (nano_cpus or requests):
        yield "Autoscaling needs a target; set autoscale.nano_cpus or autoscale.requests."
    limit = spec.task.resources.limits.nano_cpus
    if nano_cpus and nano_cpus < _MIN_NANO_CPUS:
        yield "autoscale.nano_cpus is less than nodes can measure; use 0.001 cores or more."
    elif 0 < limit <= nano_cpus:
        yield (
            f"autoscale.nano_cpus is {nano_cpus / 1e9:g} cores, which no replica can exceed with its limit of "
            f"{limit / 1e9:g}; use a lower target."
        )
    if not math.isfinite(requests) or requests < 0:
        yield f"autoscale.requests is {requests:g}; use a number above 0."
    elif requests and not (spec.routes or has_router_labels(spec)):
        yield "autoscale.requests counts the requests of routes, and the service has none; add one, or scale by CPU."

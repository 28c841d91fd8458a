"""The count of an autoscaled service belongs to its load, so a spec that it gets leaves the count as it is."""

from swarm_api.specs_pb2 import ServiceSpec

from swarm_manager.core.state.objects import copy_of


def with_kept_count(present: ServiceSpec, spec: ServiceSpec) -> ServiceSpec:
    """Return an autoscaled spec with the present count, as far as its range allows. A stopped service stays so."""
    if not spec.HasField("autoscale"):
        return spec
    kept = copy_of(spec)
    kept.replicated.CopyFrom(present.replicated)
    return within_range(kept)


def within_range(spec: ServiceSpec) -> ServiceSpec:
    """Return an autoscaled spec with the nearest count in its range. One without replicas gets none."""
    if not (spec.HasField("autoscale") and spec.HasField("replicated")):
        return spec
    fitted = copy_of(spec)
    for field in ("replicas", "stopped_replicas"):
        if count := getattr(spec.replicated, field):
            setattr(fitted.replicated, field, max(min(count, spec.autoscale.max_replicas), spec.autoscale.min_replicas))
    return fitted

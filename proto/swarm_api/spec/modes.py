"""What follows from the mode of a service, and how a service of each mode is stopped."""

from swarm_api.specs_pb2 import ServiceSpec

MODES = ("replicated", "global", "replicated-job", "global-job")


def mode_of(spec: ServiceSpec) -> str:
    """Return one of `MODES`, or `cron` for a job that runs at times."""
    if spec.HasField("schedule") and not spec.schedule.manual:
        return "cron"
    return (spec.WhichOneof("mode") or "replicated").replace("_", "-")


def mode_text(spec: ServiceSpec) -> str:
    """Return the mode as listings show it: `replicated`, `global job`, `cron (0 3 * * *)`."""
    if spec.schedule.manual:
        return "manual job"
    mode = (spec.WhichOneof("mode") or "replicated").replace("_", " ")
    return f"cron ({spec.schedule.expression})" if spec.schedule.expression else mode


def is_job(spec: ServiceSpec) -> bool:
    """Whether the service's tasks run to completion."""
    return spec.WhichOneof("mode") in ("replicated_job", "global_job")


def is_on_every_node(spec: ServiceSpec) -> bool:
    """Whether it is a global service or a global job."""
    return spec.WhichOneof("mode") in ("global", "global_job")


def stop(spec: ServiceSpec) -> None:
    """Change the spec of a replicated or global service to have no tasks until `start`."""
    if spec.HasField("global"):
        getattr(spec, "global").stopped = True
    else:
        running = spec.replicated.replicas if spec.HasField("replicated") else 1
        spec.replicated.stopped_replicas = running or spec.replicated.stopped_replicas
        spec.replicated.replicas = 0


def start(spec: ServiceSpec) -> None:
    """Undo `stop`; any other spec stays as it is."""
    if spec.HasField("global"):
        getattr(spec, "global").stopped = False
    elif spec.replicated.stopped_replicas and not spec.replicated.replicas:
        spec.replicated.replicas, spec.replicated.stopped_replicas = spec.replicated.stopped_replicas, 0


def is_stopped(spec: ServiceSpec) -> bool:
    """Whether `start` would give the service its tasks again, or its schedule is suspended."""
    if spec.HasField("schedule"):
        return spec.schedule.suspended
    return bool(getattr(spec, "global").stopped or (spec.replicated.stopped_replicas and not spec.replicated.replicas))


def is_scaled_to_zero(spec: ServiceSpec) -> bool:
    """Whether the service has no replicas, and `start` would give it none."""
    return spec.HasField("replicated") and not spec.replicated.replicas and not spec.replicated.stopped_replicas


def has_one_task(spec: ServiceSpec) -> bool:
    """Return whether the service runs at most one task at a time."""
    return not is_on_every_node(spec) and max(spec.replicated.replicas, spec.replicated_job.max_concurrent) <= 1


def autoscale_text(spec: ServiceSpec) -> str:
    """Return `autoscale 2-10`, or nothing for a service with a fixed count."""
    if not spec.HasField("autoscale"):
        return ""
    return f"autoscale {spec.autoscale.min_replicas}-{spec.autoscale.max_replicas}"

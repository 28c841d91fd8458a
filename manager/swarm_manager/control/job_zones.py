"""A schedule that names no time zone takes that of its job's variable TZ, as cron in that container would."""

from swarm_api.releases import Release, cluster_version
from swarm_api.spec.modes import mode_of
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.time_zones import zone_of


def with_job_zone(view: View, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec with TZ as the zone of its schedule, unless that names one; RefusedError if TZ is no zone."""
    names_zone = bool(spec.schedule.time_zone) and not spec.schedule.zone_of_tz
    if mode_of(spec) != "cron" or names_zone or cluster_version(view.cluster) < Release(0, 8):
        return spec
    zone = _tz(spec)
    if zone_of(zone) is None:
        raise RefusedError(
            f"The job {spec.annotations.name} has TZ={zone[:60]}, which is no time zone that this manager knows, so "
            "the times of its schedule are unclear",
            Remedy(
                action="Set TZ to a name such as Europe/Berlin, or give the schedule a time zone.",
                cli="set TZ to a name such as Europe/Berlin, or name the schedule's zone: `time_zone: UTC` in "
                "x-schedule, `timezone: UTC` in a trigger, or --time-zone UTC",
            ),
        )
    zoned = copy_of(spec)
    zoned.schedule.time_zone = zone
    zoned.schedule.zone_of_tz = bool(zone)
    return zoned


def with_updated_zone(view: View, before: ServiceSpec, spec: ServiceSpec) -> ServiceSpec:
    """Return `with_job_zone` for an update that is about the job's times. Any other must not shift them."""
    if _times(before) == _times(spec):
        return spec
    if spec.schedule.zone_of_tz and spec.schedule.time_zone not in ("", before.schedule.time_zone):
        named = copy_of(spec)
        named.schedule.zone_of_tz = False
        return named
    return with_job_zone(view, spec)


def _times(spec: ServiceSpec) -> tuple[str, str, str]:
    return spec.schedule.expression, spec.schedule.time_zone, _tz(spec)


def _tz(spec: ServiceSpec) -> str:
    """The C library reads `:Asia/Tokyo` as `Asia/Tokyo`."""
    variables = dict(entry.partition("=")[::2] for entry in spec.task.container.env)
    return variables.get("TZ", "").removeprefix(":")

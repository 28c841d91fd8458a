"""The rules for volumes that start empty elsewhere when their node is lost (`x-recreate-after`)."""

from collections.abc import Iterator

from swarm_api.spec.validation_common import duration_problems
from swarm_api.spec.written_data import is_local
from swarm_api.specs_pb2 import ServiceSpec, TaskSpec
from swarm_api.types_pb2 import Mount, RestartPolicy


def has_health_test(spec: TaskSpec) -> bool:
    """Say whether the spec itself names a health check. Managers do not know that of the image."""
    test = spec.container.healthcheck.test
    return bool(test) and test[0] != "NONE"


def recreation_problems(spec: ServiceSpec) -> Iterator[str]:
    """Yield a sentence for each reason why the service could not safely replace a lost replica."""
    if not spec.recreations:
        return
    yield from _mount_problems(spec)
    if spec.WhichOneof("mode") not in (None, "replicated"):
        yield "x-recreate-after moves a replica to another node, so it needs a replicated service."
    if not has_health_test(spec.task):
        yield "x-recreate-after must know which replicas have the data; add a healthcheck whose test passes only then."
    if spec.task.on_disconnect == TaskSpec.ON_DISCONNECT_KEEP:
        yield "x-recreate-after replaces a lost task, which 'x-on-disconnect: keep' forbids; drop one of them."
    if spec.task.restart.condition == RestartPolicy.CONDITION_NONE:
        yield "x-recreate-after replaces a lost task, which the restart policy forbids; set 'restart: always'."
    if any(backup.policy.HasField("restore_after") for backup in spec.backups):
        yield "x-recreate-after starts a lost replica empty, and restore_after from a backup; drop one of them."


def _mount_problems(spec: ServiceSpec) -> Iterator[str]:
    mounts = {mount.target: mount for mount in spec.task.container.mounts if _is_own_volume(mount)}
    for recreation in spec.recreations:
        subject = f"x-recreate-after at {recreation.path[:200]!r}"
        mount = mounts.pop(recreation.path, None)
        if mount is None or ".Node." in mount.source:
            yield f"{subject} needs a writable local volume that has no driver options and is not named after its node."
        yield from duration_problems("recreations", after=recreation.after)
        if recreation.after.seconds == 0:
            yield f"{subject} is less than a second; give a node the time to reboot, such as 30m."
    for mount in mounts.values():
        yield f"A replica's volumes start empty only together, so add x-recreate-after to {mount.source[:200]!r} too."


def _is_own_volume(mount: Mount) -> bool:
    return is_local(mount) and not mount.read_only and not mount.volume_driver_opts

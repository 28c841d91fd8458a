"""Anonymous volumes inside another mount, as when an image declares `/d/data` and its service mounts `/d`.

To its user such a volume is a part of the outer one. So it has the outer one's backups of files, and is restored with
it. A dump of the outer one stands for both.
"""

import posixpath
from fnmatch import fnmatchcase

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Volume
from swarm_api.spec.host_paths import canonical, data_folder, with_parents
from swarm_api.spec.templates import as_pattern
from swarm_api.specs_pb2 import BackupPolicy, ServiceSpec
from swarm_api.types_pb2 import Mount

from swarm_manager.core.releases import admitted_spec
from swarm_manager.core.schedule.copy_backups import has_backup
from swarm_manager.core.state.snapshot import View


def outer_data(view: View, volume: Volume) -> str:
    """Name the volume or folder around an anonymous volume, with its templates; empty if there is none."""
    mount = _outer_mount(_spec_of(view, volume), volume)
    return "" if mount is None else data_folder(mount) or mount.source


def outer_policy(view: View, volume: Volume) -> BackupPolicy | None:
    """Return what the service of an anonymous volume says about the backups of the mount around it."""
    spec = _spec_of(view, volume)
    if (mount := _outer_mount(spec, volume)) is None:
        return None
    stated = (backup.policy for backup in spec.backups if canonical(backup.path) == canonical(mount.target))
    return next(stated, None)


def takes_dumps(policy: BackupPolicy) -> bool:
    """Say whether the policy stores the output of a command in place of files."""
    return bool(policy.database or policy.dump.command)


def is_in_dump(view: View, volume: Volume) -> bool:
    """Say whether the volume is an anonymous one inside a mount that is dumped."""
    policy = outer_policy(view, volume)
    return policy is not None and not policy.disabled and takes_dumps(policy)


def inner_volumes(view: View, outer: Volume) -> list[Volume]:
    """Return the anonymous volumes that the slots with these data have inside them."""
    users = {user for copy in outer.data for user in copy.users}
    of_slots = (
        volume for volume in view.volumes.values() if any(users.intersection(copy.users) for copy in volume.data)
    )
    return [volume for volume in of_slots if fnmatchcase(name_of(outer), as_pattern(outer_data(view, volume)))]


def inner_series(view: View, outer: BackupSeries) -> list[BackupSeries]:
    """Return the backups of the anonymous volumes inside the series' data: for each slot and path, the latest."""
    found = [series for series in view.backup_series.values() if _belongs_to(view, series, outer)]
    found.sort(key=lambda series: series.records[-1].taken_s)
    return list({(series.spec.anonymous_target, *series.spec.users): series for series in found}.values())


def _belongs_to(view: View, series: BackupSeries, outer: BackupSeries) -> bool:
    spec = series.spec
    if not fnmatchcase(name_of(outer), as_pattern(spec.outer_data)) or not has_backup(view, series):
        return False
    volume = view.named(VOLUME, name_of(series))
    is_left_behind = volume is not None and not volume.anonymous.heir
    return spec.node_id == outer.spec.node_id and bool(set(spec.users) & set(outer.spec.users)) and not is_left_behind


def _spec_of(view: View, volume: Volume) -> ServiceSpec:
    service = view.named(SERVICE, volume.anonymous.service) if volume.anonymous.heir else None
    return ServiceSpec() if service is None else admitted_spec(service)


def _outer_mount(spec: ServiceSpec, volume: Volume) -> Mount | None:
    mounts = {canonical(mount.target): mount for mount in spec.task.container.mounts}
    parents = with_parents(posixpath.dirname(volume.anonymous.target)) if mounts else ()
    return next((mounts[parent] for parent in parents if parent in mounts), None)

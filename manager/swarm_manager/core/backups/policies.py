"""Which copies of volumes and folders there are, and the policy and the series of backups of each."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase

from swarm_api.backup_state_pb2 import BackupSeries, CopyMark
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.kinds import BACKUP_SERIES, BACKUP_TARGET, SERVICE, VOLUME, is_removed, name_of
from swarm_api.namespaces import namespace_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.backups import DEFAULT_POLICY, runs_commands
from swarm_api.spec.host_paths import canonical, data_folder, data_name
from swarm_api.spec.project_folders import volume_pattern
from swarm_api.specs_pb2 import BackupPolicy, ServiceSpec, TaskSpec
from swarm_api.states import has_options, is_folder
from swarm_api.types_pb2 import PATH_KIND_FILE, Mount

from swarm_manager.core.backups.databases import with_recipe
from swarm_manager.core.backups.doubts import mark_of
from swarm_manager.core.backups.implied import data_path, implied_policy, with_guessed_database
from swarm_manager.core.backups.inner_volumes import is_in_dump, outer_policy
from swarm_manager.core.backups.replicas import chosen_copy, shared_series
from swarm_manager.core.data.claims import (
    Claim,
    has_claim,
    services_of,
)
from swarm_manager.core.data.copies import Copy, holds_data
from swarm_manager.core.data.volume_work import is_restoring as is_restoring
from swarm_manager.core.releases import admitted_spec
from swarm_manager.core.schedule.copy_backups import series_of_copies
from swarm_manager.core.state.derived import Excerpts, Lookup
from swarm_manager.core.state.previews import preview_around
from swarm_manager.core.state.snapshot import View


@dataclass(frozen=True, slots=True)
class Covered:
    """One copy of a volume or folder that can be backed up."""

    volume: Volume
    copy: Copy
    policy: BackupPolicy | None  # with all defaults; None: no backups are scheduled
    service: str  # the one whose policy it is; empty: no service mounts the copy
    series: BackupSeries | None
    opted_out: bool = False

    @property
    def is_replicated(self) -> bool:
        """Whether the copy stands for those of all replicas."""
        return self.policy is not None and self.policy.replicated

    @property
    def is_implied(self) -> bool:
        """Whether it gets backups without a policy of its own."""
        return self.policy is not None and self.policy.implied

    @property
    def mark(self) -> CopyMark:
        """What tells these data from later ones under the same name. Replicated data outlive each of their copies."""
        if self.is_replicated:
            return CopyMark(id=self.volume.id, created_ns=self.volume.meta.created_at.ToNanoseconds())
        return mark_of(self.copy)


def _what_backups_read(service: Service) -> tuple[object, ...] | None:
    spec = admitted_spec(service)
    if not (spec.task.container.mounts or spec.backups or service.spec.backups):
        return None
    return (
        name_of(service),
        service.pending_delete,
        list(spec.task.container.mounts),
        list(spec.backups),
        list(service.spec.backups),
        list(service.spec.recreations),
        data_path(spec),
    )


_services_with_data = Excerpts(SERVICE, _what_backups_read)
_series_by_name = Lookup(BACKUP_SERIES, lambda series: [name_of(series)])


def services_with_data(view: View) -> list[Service]:
    """Return the services that mount something, or ask for backups."""
    return [view.services[service_id] for service_id in _services_with_data.of(view)]


def backup_inputs(view: View) -> tuple[object, ...]:
    """Return objects that are replaced when the data, their policies or their backups change.

    Which replica stands for all follows from tasks, so those who go by this also look now and then.
    """
    return view.cluster, view.backup_targets, view.backup_series, view.volumes, _services_with_data.of(view)


def covered_copies(view: View) -> list[Covered]:
    """Return every copy that has or had local data, sorted by name. Of replicated data, return only one."""
    series_by_name: dict[str, list[BackupSeries]] = defaultdict(list)
    for series in view.backup_series.values():
        series_by_name[name_of(series)].append(series)
    volumes = {name_of(volume): volume for volume in view.volumes.values()}
    return [covered for name in sorted(volumes) for covered in _copies_of(view, volumes[name], series_by_name[name])]


def copy_of_series(view: View, series: BackupSeries) -> Covered | None:
    """Return the copy whose backups the series has."""
    if (volume := view.named(VOLUME, name_of(series))) is not None:
        copies = _copies_of(view, volume, _series_by_name.find(view, name_of(series)))
    else:  # an anonymous volume may continue it under another name
        copies = covered_copies(view)
    return next((covered for covered in copies if covered.series and covered.series.id == series.id), None)


def _copies_of(view: View, volume: Volume, named: list[BackupSeries]) -> list[Covered]:
    if has_options(volume) or is_removed(volume):
        return []
    named = sorted(named, key=lambda series: series.id)
    series_by_node = series_of_copies(volume, _candidates(view, volume, named))
    covered = (_cover(view, volume, copy, series_by_node.get(copy.node_id)) for copy in filter(holds_data, volume.data))
    return _one_if_replicated(view, list(filter(None, covered)), named)


def with_defaults(view: View, own: BackupPolicy) -> BackupPolicy:
    """Fill in what a policy leaves unset from the cluster's policy, the built-in one and its database's recipe."""
    inherited = view.cluster.spec.backup if view.cluster else BackupPolicy()
    policy = BackupPolicy()
    for layer in (DEFAULT_POLICY, inherited, own):
        if layer.HasField("keep"):
            policy.ClearField("keep")
        if layer.test_schedule or layer.never_tested:
            policy.ClearField("test_schedule")
            policy.ClearField("never_tested")
        policy.MergeFrom(layer)
    if policy.database:  # no database can use files that were read live
        policy.ClearField("stays_live")
    if cluster_version(view.cluster) < Release(0, 8):  # a node of 0.7 cannot pause briefly
        policy.stays_live = True
    return with_recipe(policy)


def has_default_tests(policy: BackupPolicy) -> bool:
    """Say whether a policy with all defaults gets test restores that it does not ask for."""
    return bool(policy.database) and not policy.test_schedule and not policy.never_tested


def target_of(view: View, policy: BackupPolicy) -> BackupTarget | None:
    """Return the target that the policy names, else the oldest, so that adding another one redirects nothing."""
    if policy.target:
        return view.named(BACKUP_TARGET, policy.target)
    targets = view.backup_targets.values()
    return min(targets, key=lambda target: (target.meta.created_at.ToNanoseconds(), target.id), default=None)


def paths_without_target(view: View, spec: ServiceSpec) -> list[str]:
    """Return the paths of which the service asks for backups that have no place to go."""
    wanted = (backup for backup in spec.backups if not backup.policy.disabled)
    return [backup.path for backup in wanted if target_of(view, with_defaults(view, backup.policy)) is None]


def series_named(view: View, name: str) -> list[BackupSeries]:
    """Return the series of all copies of a volume or folder."""
    named = _series_by_name.find(view, data_name(name))
    return sorted(named, key=lambda series: (series.spec.node_name, series.id))


def _one_if_replicated(view: View, copies: list[Covered], named: list[BackupSeries]) -> list[Covered]:
    replicas = [covered for covered in copies if covered.is_replicated]
    if not replicas:
        return copies
    series = shared_series(named)
    copy = chosen_copy(view, replicas[0].service, [covered.copy for covered in replicas], series)
    unrelated = [covered for covered in copies if not covered.is_replicated]
    others = [replace(covered, series=None) if covered.series is series else covered for covered in unrelated]
    return [replace(replicas[0], copy=copy, series=series), *others]


def _candidates(view: View, volume: Volume, named: list[BackupSeries]) -> list[BackupSeries]:
    """Return the series that the volume's copies may continue, given those of its name."""
    if is_folder(volume):
        return [series for series in named if not _has_changed_hands(view, volume, series.spec.owner)]
    origin = volume.anonymous
    if named or not origin.heir or origin.heir != origin.service:
        return named
    # Each anonymous volume has a new name, but for a stack's user it is the same slot and path.
    users = {user for copy in volume.data for user in copy.users}
    node_ids = {copy.node_id for copy in volume.data}
    return [
        series
        for series in view.backup_series.values()
        if series.spec.anonymous_target == origin.target
        and users.intersection(series.spec.users)
        and (origin.slot or series.spec.node_id in node_ids)
        and view.named(VOLUME, name_of(series)) is None
        and not is_restoring(series)
    ]


def _has_changed_hands(view: View, folder: Volume, owner: str) -> bool:
    """Say whether the folder is left to other namespaces, whose data the owner of its backups must not get."""
    is_placed = any(has_claim(copy, Claim(owner)) for copy in folder.data)
    if is_placed and not folder.of_containers:  # then the deploys say whose it is
        return False
    services = filter(None, (view.named(SERVICE, name) for copy in folder.data for name in services_of(copy)))
    mounting = (service for service in map(_as_admitted, services) if any(_mounts_of(service, folder)))
    return all(namespace_of(name_of(service)) != namespace_of(owner) for service in mounting)


def _cover(view: View, volume: Volume, copy: Copy, series: BackupSeries | None) -> Covered | None:
    services = filter(None, (view.named(SERVICE, name) for name in services_of(copy)))
    mounts = [(service, mount) for service in map(_as_admitted, services) for mount in _mounts_of(service, volume)]
    if is_folder(volume):  # a passing container is no reason to back up what it binds
        mounts = [(service, mount) for service, mount in mounts if not service.spec.task.standalone.auto_remove]
    if any(mount.volume_driver_opts for _, mount in mounts):
        return None
    if preview_around(view, volume.spec.annotations.labels.get(STACK_LABEL, "")) is not None:
        return Covered(volume, copy, None, name_of(mounts[0][0]) if mounts else "", series, opted_out=True)
    stated = [
        (name_of(service), backup.policy)
        for service, mount in mounts
        for backup in service.spec.backups
        if canonical(backup.path) == canonical(mount.target)
    ]
    if not stated and (outer := outer_policy(view, volume)) is not None and not is_in_dump(view, volume):
        stated = [(volume.anonymous.service, outer)]
    if stated:
        # Of services that disagree, the one that takes the most care decides.
        name, own = min(stated, key=lambda pair: (pair[1].disabled, not runs_commands(pair[1]), -pair[1].consistency))
        policy = None if own.disabled else with_defaults(view, with_guessed_database(view, own, mounts))
        return Covered(volume, copy, policy, name, series, own.disabled)
    if is_folder(volume) and (copy.path_kind == PATH_KIND_FILE or all(mount.read_only for _, mount in mounts)):
        return None
    if not mounts:  # the default must not thin out what a removed service's policy has kept
        return Covered(volume, copy, None, "", series)
    if (implied := implied_policy(view, volume, mounts)) is None:
        return Covered(volume, copy, None, name_of(mounts[0][0]), series)
    service, own = implied
    return Covered(volume, copy, with_defaults(view, own), name_of(service), series)


def _as_admitted(service: Service) -> Service:
    """A release that waits for its migration writes no data, and its commands may not work in the old containers."""
    spec = admitted_spec(service)
    return service if spec is service.spec else Service(id=service.id, spec=spec)


def _mounts_of(service: Service, volume: Volume) -> Iterator[Mount]:
    return mounts_of(name_of(service), service.spec.task, volume)


def mounts_of(service_name: str, spec: TaskSpec, volume: Volume) -> Iterator[Mount]:
    """Yield the mounts by which a service's task gets a volume or folder."""
    if volume.anonymous.service == service_name:
        yield Mount(type=Mount.TYPE_VOLUME, target=volume.anonymous.target)
    for mount in spec.container.mounts:
        is_volume = mount.type == Mount.TYPE_VOLUME and not is_folder(volume)
        if data_folder(mount) == name_of(volume) or (is_volume and fnmatchcase(name_of(volume), volume_pattern(mount))):
            yield mount

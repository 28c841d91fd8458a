"""The backups of data without `x-backup`: which data get them. Also, which data get a dump without asking."""

import posixpath
from collections.abc import Sequence

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.releases import Release, cluster_version
from swarm_api.spec._known_databases import database_of_image
from swarm_api.spec.backups import has_method, runs_commands
from swarm_api.spec.host_paths import canonical, is_below
from swarm_api.specs_pb2 import BackupPolicy, ServiceSpec
from swarm_api.states import is_folder
from swarm_api.types_pb2 import Mount

from swarm_manager.core.backups.inner_volumes import is_in_dump
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

#: Larger data are backed up as well, since only their user knows that they can be done without. But that user is asked.
LARGE_BYTES = 20 * 10**9

_DATA_PATHS = {
    BackupPolicy.DATABASE_POSTGRES: "/var/lib/postgresql/data",
    BackupPolicy.DATABASE_MYSQL: "/var/lib/mysql",
    BackupPolicy.DATABASE_REDIS: "/data",
}

Mounts = Sequence[tuple[Service, Mount]]


def has_cluster_default(view: View) -> bool:
    """Say whether an admin has set a policy for all data that have none."""
    return view.cluster is not None and view.cluster.spec.HasField("backup")


def implied_policy(view: View, volume: Volume, mounts: Mounts) -> tuple[Service, BackupPolicy] | None:
    """Return the policy, without defaults, of data that have these mounts and no policy; also whose it is."""
    if cluster_version(view.cluster) < Release(0, 8):
        return (mounts[0][0], BackupPolicy()) if has_cluster_default(view) else None
    written = [(service, mount) for service, mount in mounts if not mount.read_only]
    if not (has_cluster_default(view) or (written and _is_covered_unasked(view, volume))):
        return None
    service, _ = (written or mounts)[0]
    return service, with_guessed_database(view, BackupPolicy(implied=True), mounts)


def with_guessed_database(view: View, policy: BackupPolicy, mounts: Mounts) -> BackupPolicy:
    """Return the policy with the database whose data these mounts have, unless it says how they are stored."""
    says_how = has_method(policy) or runs_commands(policy) or policy.HasField("restore_after")
    written = [(service, mount) for service, mount in mounts if not mount.read_only]
    has_one_writer = len(written) == 1  # a dump lacks the files of others
    if says_how or not has_one_writer or cluster_version(view.cluster) < Release(0, 8):
        return policy
    ((service, mount),) = written
    if not _holds_only_the_database(view, service, mount):
        return policy
    guessed = copy_of(policy)
    guessed.database = database_of_image(service.spec)
    guessed.database_is_guessed = True
    return guessed


def data_path(spec: ServiceSpec) -> str:
    """Return where the service's database has all of its data; empty if that is not known, or it has no recipe."""
    kind = database_of_image(spec)
    if kind != BackupPolicy.DATABASE_POSTGRES:
        return _DATA_PATHS.get(kind, "")
    env = {name: value for name, _, value in (entry.partition("=") for entry in spec.task.container.env)}
    if env.get("POSTGRES_INITDB_WALDIR") or "--waldir" in env.get("POSTGRES_INITDB_ARGS", ""):
        return ""  # no dump loads while that folder has files
    return canonical(env.get("PGDATA") or _DATA_PATHS[kind])


def _is_covered_unasked(view: View, volume: Volume) -> bool:
    if not view.backup_targets or view.cluster is None or view.cluster.spec.only_marked_backups:
        return False
    goes_with_its_task = bool(volume.anonymous.service) and not volume.anonymous.heir
    # A folder of the nodes may be anything, such as /var/log or a file server.
    return not (is_folder(volume) or goes_with_its_task or is_in_dump(view, volume))


def _holds_only_the_database(view: View, service: Service, mount: Mount) -> bool:
    """Say whether the mount is at the data path, and no other volume has a part of what is there."""
    path, target = data_path(service.spec), canonical(mount.target)
    if not path or not (mount.source or mount.project_folder) or mount.volume_subpath:
        return False
    if target not in (path, posixpath.dirname(path)):  # PostgreSQL's images advise a folder inside the mount
        return False
    anonymous = (view.volumes[volume_id].anonymous for volume_id in view.volumes_by_heir.get(name_of(service), ()))
    others = {canonical(other.target) for other in service.spec.task.container.mounts}
    others.update(canonical(origin.target) for origin in anonymous)
    return not any(is_below(other, target) for other in others - {target})

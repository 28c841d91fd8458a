"""When the cluster's own state goes to a target.

A restored cluster finds its backups through that copy. So a backup is not reported as good, and replaces no older one,
before the copy knows it. It also takes its users and tokens from there, so a revocation is stored at once.
"""

from collections.abc import Iterator
from hashlib import sha256

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget, StateBackup
from swarm_api.objects_pb2 import Cluster

from swarm_manager.core.state.snapshot import View

INTERVAL_S = 3600
RETRY_S = 60
REST_S = 2  # so that backups which end close together share one copy
KEPT_DAYS = 14


def records_digest(view: View) -> bytes:
    """Return what changes when a restored cluster would know other backups or ways to them, or let others in."""
    parts = list(_access(view))
    for series in view.backup_series.values():
        parts.append(f"{series.id} {series.spec.node_id} {series.restore.ended_s}")
        parts += [f"{series.id} {record.snapshot_id} {bool(record.doubts)}" for record in series.records]
    for target in view.backup_targets.values():
        parts.append(f"{target.id} {target.state.wanted_index}")
        parts += [f"{image.snapshot_id} {image.unused_since_s}" for image in target.images if image.snapshot_id]
    return sha256("\n".join(sorted(parts)).encode()).digest()


def _access(view: View) -> Iterator[str]:
    """Yield what a revocation changes. A login changes none of it."""
    for user in view.users.values():
        yield f"{user.id} {user.spec.SerializeToString(deterministic=True).hex()} {user.password_hash}"
        yield from (record.fingerprint for record in user.certificates if record.HasField("revoked_at"))
    for group in view.groups.values():
        yield f"{group.id} {group.spec.SerializeToString(deterministic=True).hex()}"
    cluster = view.cluster or Cluster()
    yield cluster.root_ca.join_tokens.SerializeToString(deterministic=True).hex()
    yield from (token.id for token in cluster.root_ca.limited_tokens)
    yield from cluster.revoked_nodes


def known_snapshots(view: View, target_id: str) -> list[str]:
    """Return the `known_snapshot_ids` of a copy of this state."""
    target = view.backup_targets.get(target_id, BackupTarget())
    known = [image.snapshot_id for image in target.images if image.snapshot_id]
    for series in view.backup_series.values():
        known += [record.snapshot_id for record in series.records if record.target_id == target_id][-1:]
    return sorted(known)


def lacks_snapshot(target: BackupTarget, snapshot_id: str) -> bool:
    """Say whether the target has a copy of the state that is older than an image or a series' latest backup."""
    gets_copies = bool(target.state.snapshot_id) and not target.read_only
    return gets_copies and snapshot_id not in target.state.known_snapshot_ids


def lagging_target(view: View, series: BackupSeries) -> BackupTarget | None:
    """Return the target of the latest backup, if a cluster that is restored from there would not know that backup."""
    for record in series.records[-1:]:
        target = view.backup_targets.get(record.target_id)
        if target is not None and lacks_snapshot(target, record.snapshot_id):
            return target
    return None


def awaits_state(view: View, series: BackupSeries) -> bool:
    """Say whether the latest backup waits for a copy of the state that has not failed."""
    target = lagging_target(view, series)
    return target is not None and not target.state.error


def wait_s(state: StateBackup, digest: bytes, now_s: float) -> float:
    """Return the time until the next copy is due."""
    if state.error:
        since_s, pause_s = state.failed_s, RETRY_S
    elif state.index < state.wanted_index:
        return 0
    else:
        since_s, pause_s = state.taken_s, INTERVAL_S if state.records_digest == digest else REST_S
    is_clock_set_back = now_s < since_s
    return 0 if is_clock_set_back else max(0, since_s + pause_s - now_s)

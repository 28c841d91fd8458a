"""When the cluster's own state goes to a target."""

from hashlib import sha256

from swarm_api.backup_target_state_pb2 import StateBackup

from swarm_manager.core.state.snapshot import View

INTERVAL_S = 3600
RETRY_S = 60
REST_S = 10  # so that backups which end close together share one copy


def records_digest(view: View) -> bytes:
    """Return what changes when a restored cluster would know other backups, or other ways to them."""
    parts = [
        f"{series.id} {series.spec.node_id} {record.snapshot_id}"
        for series in view.backup_series.values()
        for record in series.records
    ]
    parts += [f"{target.id} {target.state.wanted_index}" for target in view.backup_targets.values()]
    return sha256("\n".join(sorted(parts)).encode()).digest()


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

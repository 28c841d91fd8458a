"""How backups, restores and test restores end."""

from collections.abc import Iterator

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.events_pb2 import ClusterEvent
from swarm_api.kinds import name_of


def events_of_series(old: BackupSeries, new: BackupSeries) -> Iterator[ClusterEvent]:
    """Yield the outcomes. An event has the name of the series' owner, so the reason names a folder."""
    prefix = "" if name_of(new) == new.spec.owner else f"{name_of(new)}: "
    for action, reason in _outcomes(old, new):
        yield ClusterEvent(action=action, reason=prefix + reason, node_id=new.spec.node_id, node=new.spec.node_name)


def _outcomes(old: BackupSeries, new: BackupSeries) -> Iterator[tuple[str, str]]:
    if new.last != old.last:
        if new.last.error:
            yield "backup-fail", new.last.error
        elif new.records:
            latest = new.records[-1]
            yield "backup", f"{'doubtful ' if latest.doubts else ''}snapshot {latest.snapshot_id}"
    restore, test = new.restore, new.test
    if restore.id and (restore.id, restore.ended_s) != (old.restore.id, old.restore.ended_s):
        if restore.phase == restore.PHASE_FAILED:
            yield "restore-fail", restore.message
        else:
            action = "restore" if restore.ended_s else "restore-start"
            yield action, f"snapshot {restore.snapshot_id} to {restore.volume}"
    was_put_off = test.is_default and test.ended_s == old.test.ended_s
    if old.test.id and not test.id and not was_put_off:
        yield "test-fail" if test.error else "test", test.error or f"snapshot {test.snapshot_id}"

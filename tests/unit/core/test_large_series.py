"""Work on many series with long histories fits into one entry of the log."""

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.defaults import MAX_OBJECT_SIZE_BYTES
from swarm_api.ids import new_id
from swarm_manager.core.state.objects import copy_of
from swarm_manager.store.change_sets import ChangeSetBuilder, payload_of

from tests.unit.manager.stores import furnished


def test_sixty_volumes_with_a_week_of_hourly_backups_can_be_restored_at_once():
    record = {"target_id": new_id(), "taken_s": 2**31, "ended_s": 2**31, "size_bytes": 2**30, "node_name": "worker-1"}
    records = [{"snapshot_id": f"{hour:08}", **record} for hour in range(7 * 24)]
    store = furnished(*(BackupSeries(id=new_id(), records=records) for _ in range(60)))
    changes = ChangeSetBuilder()
    for series in map(copy_of, store.snapshot.backup_series.values()):
        series.restore.id = new_id()
        changes.update(series)
    assert len(payload_of(changes.change_set, store.snapshot)) > MAX_OBJECT_SIZE_BYTES

"""Which backups stay, when the next is due, and which copy a series belongs to."""

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.objects_pb2 import Volume
from swarm_api.specs_pb2 import BackupPolicy
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.backups.runs import begin, current_series, succeed
from swarm_manager.core.backups.timing import due_s, kept_ids
from swarm_manager.core.state.times import only_utc

from tests.unit.core.simulated import SimulatedCluster, service_spec

DAY_S = 86400


def volume(name, **users_by_node):
    data = [{"node_id": node_id, "users": [user]} for node_id, user in users_by_node.items()]
    return Volume(id="v", spec={"annotations": {"name": name}}, data=data)


def binding(name):
    spec = service_spec(name)
    spec.task.container.mounts.add(source="/srv/db", target="/db", bind_create_on_only_node=True)
    return spec


def begin_series(cluster):
    for covered in covered_copies(cluster.snapshot):
        cluster.put(current_series(cluster.snapshot, covered, f"of-{covered.copy.node_id}", 0))


def test_the_latest_of_each_period_with_a_backup_stays():
    records = [BackupRecord(snapshot_id=str(day), taken_s=int(day * DAY_S)) for day in (1, 30, 40, 41, 41.5, 90, 90.5)]
    assert kept_ids(records, BackupPolicy(keep={"daily": 2}), only_utc) == {"41.5", "90.5"}
    assert kept_ids(records, BackupPolicy(keep={"last": 2, "monthly": 3}), only_utc) == {"30", "41.5", "90", "90.5"}


def test_backups_on_other_targets_and_under_test_do_not_expire():
    records = [{"snapshot_id": name, "target_id": name[0]} for name in ("a1", "b1", "b2")]
    series = BackupSeries(records=records, test={"id": "t", "snapshot_id": "b1"})
    begin(series, BackupPolicy(keep={"last": 1}), "", "run", 0)
    succeed(series, BackupRecord(snapshot_id="b3", target_id="b"), only_utc)
    assert [record.snapshot_id for record in series.expired] == ["b2"]


def test_a_failed_backup_is_tried_three_more_times():
    failing = (BackupSeries(last={"ended_s": DAY_S, "failures": failures}) for failures in range(5))
    waits_s = [due_s(series, BackupPolicy(schedule="@daily"), only_utc) - DAY_S for series in failing]
    assert waits_s == [DAY_S, 60, 600, 3600, DAY_S]


def test_a_series_follows_its_replica_to_another_node():
    cluster = SimulatedCluster("n1", "n2", "n3", "n4")
    cluster.put(volume("data", n1="db/1", n2="db/2"))
    begin_series(cluster)
    cluster.put(volume("data", n2="db/2", n3="db/3", n4="db/1"))
    found = [covered.series and covered.series.id for covered in covered_copies(cluster.snapshot)]
    assert found == ["of-n2", None, "of-n1"]


def test_a_folder_that_passes_to_another_service_begins_a_new_series():
    cluster = SimulatedCluster("n1")
    cluster.create(binding("shop_db"))
    cluster.create(binding("blog_db"))
    cluster.put(volume("/srv/db", n1="shop_db/*"))
    begin_series(cluster)
    cluster.put(volume("/srv/db", n1="blog_db/*"))
    assert [covered.series for covered in covered_copies(cluster.snapshot)] == [None]


def test_the_tasks_of_a_folder_stop_and_return():
    cluster, folder = SimulatedCluster("n1", "n2"), volume("/srv/db", n2="db/*")
    cluster.create(binding("db"))
    for stopped_for, nodes in (({}, ["n2"]), ({"n2": "backup"}, []), ({}, ["n2"])):
        folder.stopped_for.clear()
        folder.stopped_for.update(stopped_for)
        cluster.put(folder)
        cluster.run()
        assert [task.node_id for task in cluster.running("db")] == nodes

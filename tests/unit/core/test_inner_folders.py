"""Which other data a restore of a folder replaces."""

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.objects_pb2 import Volume
from swarm_manager.core.backups.inner_folders import inner_folders

from tests.unit.core.simulated import SimulatedCluster


def folder(path, node_id, user, is_written=True):
    copy = {"node_id": node_id, "users": [user], "is_written": is_written}
    return Volume(id=path.replace("/", ""), spec={"annotations": {"name": path}}, data=[copy])


@pytest.mark.parametrize(
    ("inner", "has_backups", "counts"),
    [
        (folder("/app/db", "n1", "db/1"), False, True),
        (folder("/app/db", "n1", "app/1"), True, True),
        (folder("/app/db", "n1", "app/1"), False, False),
        (folder("/app/db", "n1", "reader/*", is_written=False), False, False),
        (folder("/app/db", "n2", "db/1"), True, False),
        (folder("/app-db", "n1", "db/1"), True, False),
    ],
)
def test_a_folder_inside_counts_if_it_has_a_life_of_its_own(inner, has_backups, counts):
    cluster = SimulatedCluster("n1", "n2")
    cluster.put(folder("/app", "n1", "app/1"), inner)
    if has_backups:
        cluster.put(BackupSeries(id="series", spec={"annotations": inner.spec.annotations}, records=[{}]))
    found = list(inner_folders(cluster.snapshot, "/app", cluster.snapshot.name_of_node("n1")))
    assert found == (["/app/db"] if counts else [])

"""Which other data a restore of a folder replaces."""

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.objects_pb2 import Service, Volume
from swarm_manager.core.backups.inner_folders import inner_folders

from tests.unit.core.simulated import SimulatedCluster


def folder(path, node_id, user, is_written=True):
    copy = {"node_id": node_id, "users": [user], "is_written": is_written}
    return Volume(id=path.replace("/", ""), spec={"annotations": {"name": path}}, data=[copy])


def found_in(cluster):
    return [name for name, _ in inner_folders(cluster.snapshot, "/app", cluster.snapshot.name_of_node("n1"))]


@pytest.mark.parametrize(
    "mount",
    [
        {"source": "/app/db", "bind_any_node": True},
        {"type": "TYPE_VOLUME", "source": "rows", "volume_driver_opts": {"o": "bind", "device": "/app/db"}},
    ],
)
@pytest.mark.parametrize("read_only", [False, True])
def test_the_folder_of_another_writer_counts_without_a_record(mount, read_only):
    cluster = SimulatedCluster("n1")
    container = {"image": "db", "mounts": [{**mount, "target": "/d", "read_only": read_only}]}
    stopped = {"annotations": {"name": "db"}, "replicated": {}, "task": {"container": container}}
    cluster.put(folder("/app", "n1", "app/1"), Service(id="db", spec=stopped))
    assert found_in(cluster) == ([] if read_only else ["/app/db"])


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
    assert found_in(cluster) == (["/app/db"] if counts else [])

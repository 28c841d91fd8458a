"""The leader finishes the deletion of a volume, and a service that is deployed meanwhile gets a new one."""

from pathlib import Path

import pytest
from swarm_api.control_pb2 import DeleteVolumesRequest
from swarm_api.kinds import VOLUME
from swarm_api.naming import STACK_LABEL, TASK_ID_LABEL
from swarm_api.objects_pb2 import Restoration
from swarm_api.store_pb2 import ChangeSet
from swarm_api.types_pb2 import NODE_STATE_READY
from swarm_manager.core.access.changes import Need, needs
from swarm_manager.core.cluster.reset import ClusterReset, reset_cluster
from swarm_manager.leader.volume_remover import VolumeRemover
from swarm_manager.rpc.auth import LOCAL_ADMIN

from tests.unit.cli.conftest import Run
from tests.unit.cli.test_volume_data import archive, files, nodes  # noqa: F401 - a fixture
from tests.unit.nodes_with_volumes import NodesWithVolumes
from tests.unit.served_cluster import ServedCluster, in_background, on_loop

# ruff: noqa: F811 - the fixture

pytestmark = pytest.mark.long

FILE = f"""\
name: shop
services: {{db: {{image: "sha256:{"1" * 64}", volumes: ["db:/data"]}}}}
volumes: {{db: {{name: db}}}}
"""


@pytest.fixture(autouse=True)
def project(
    nodes: NodesWithVolumes, cluster: ServedCluster, swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = cluster.get(VOLUME, "db")
    volume.spec.annotations.labels[STACK_LABEL] = "shop"
    cluster.put(volume)
    monkeypatch.chdir(tmp_path)
    Path("compose.yaml").write_text(FILE)
    assert swarm("up", "-d").code == 0


@pytest.fixture
def interrupted(cluster: ServedCluster, swarm: Run) -> None:
    """The client and the leader of `down --volumes` are gone before the container has stopped."""
    cluster.freeze_node("n2")
    assert swarm("down", "-v", "-d").code == 0
    (remover,) = cluster.removers.values()
    remover.cancel()


def new_leader_finishes(cluster: ServedCluster) -> None:
    in_background(VolumeRemover(cluster, cluster.nodes, cluster.term, cluster.get(VOLUME, "db")).run()).result(60)


@pytest.mark.usefixtures("interrupted")
def test_up_waits_for_a_deletion_that_breaks_off_half_way(
    cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes
) -> None:
    old = cluster.get(VOLUME, "db")
    assert swarm("stack", "deploy", "-d", "-c", "compose.yaml", "shop").code == 0
    cluster.freeze_node("n2", frozen=False)
    assert "old data of the volume db are deleted" in str(cluster.tasks("shop_db")[0].status)
    assert files(nodes) == {"n2": ["old"]}
    nodes["n2"].deletion_fails = True
    new_leader_finishes(cluster)
    assert (files(nodes), len(cluster.running("shop_db"))) == ({}, 1)

    (nodes["n2"].create("db") / "new").touch()
    in_background(VolumeRemover(cluster, cluster.nodes, cluster.term, old).run()).result(60)
    assert files(nodes) == {"n2": ["new"]}


@pytest.mark.usefixtures("interrupted")
def test_force_ends_the_wait_for_a_node_that_died_meanwhile(cluster: ServedCluster, swarm: Run) -> None:
    cluster.lose_node("n2")
    assert swarm("stack", "deploy", "-d", "-c", "compose.yaml", "shop").code == 0
    assert not cluster.running("shop_db")
    assert swarm("volume", "rm", "--force", "db").code == 0
    assert cluster.running("shop_db")


def test_down_keeps_a_volume_whose_node_is_down(cluster: ServedCluster, swarm: Run) -> None:
    cluster.lose_node("n2")
    done = swarm("down", "-v")
    assert (done.code, "volume rm --force db" in done.err, len(cluster.snapshot.services)) == (1, True, 0)
    assert swarm("volume", "rm", "--force", "db").code == 0
    assert not cluster.snapshot.volumes


@pytest.mark.parametrize("is_restored_there", [False, True])
def test_a_deferred_deletion_frees_the_name_and_takes_only_the_old_data(cluster, swarm, nodes, is_restored_there):
    cluster.lose_node("n2")
    assert swarm("down").code == 0
    request = DeleteVolumesRequest(volumes=["db"], defer=True).SerializeToString()
    in_background(cluster.door.handle(LOCAL_ADMIN, "/swarm.v1.Control/DeleteVolumes", request)).result(60)
    next(iter(cluster.removers.values())).result(60)
    assert "being deleted" in swarm("volume", "ls").out
    assert swarm("up", "-d").code == 0
    (task,) = cluster.running("shop_db")
    place = cluster.snapshot.name_of_node(task.node_id)
    (nodes[place].create("db") / "new").touch()
    kept, returned = {place: ["new"]}, cluster.node("n2")
    if is_restored_there:
        later = cluster.get(VOLUME, "db")
        later.data.add(node_id=returned.id)
        cluster.put(later)
        kept["n2"] = ["old"]

    def come_back():
        cluster.core.cut_off.clear()
        cluster.core.put(returned)

    returned.status.state = NODE_STATE_READY
    on_loop(come_back)  # as one step, or the remover may find a connected node that has not had its assignments
    cluster.freeze_node("n2", frozen=False)
    list(cluster.removers.values())[-1].result(60)
    assert (files(nodes), len(cluster.snapshot.volumes), cluster.running("shop_db")) == (kept, 1, [task])


def test_another_programs_container_keeps_the_volume(
    cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes
) -> None:
    nodes["n2"].containers.append({"Id": "c0ffee", "State": "exited", "Labels": {}})
    done = swarm("down", "-v")
    assert (done.code, "container c0ffee on n2" in done.err, files(nodes)) == (1, True, {"n2": ["old"]})
    assert swarm("up", "-d").code == 0
    assert cluster.running("shop_db")


@pytest.mark.usefixtures("interrupted")
def test_a_volume_that_is_being_deleted_is_of_no_other_use(swarm: Run) -> None:
    Path("compose.yaml").write_text(FILE.replace("name: db", "external: true"))
    for command in ("volume move db n3", "volume backup db saved", "up -d"):
        assert "is being deleted" in swarm(*command.split()).err
    assert "being deleted" in swarm("volume", "ls").out


@pytest.mark.usefixtures("interrupted")
def test_a_restored_cluster_does_not_repeat_a_deletion(cluster: ServedCluster) -> None:
    restored = reset_cluster(cluster.snapshot, ClusterReset(cluster.node("n1"), 1000, Restoration()))
    assert [volume.HasField("removal") for volume in restored.volumes.values()] == [False]


@pytest.mark.usefixtures("interrupted")
def test_it_takes_the_permission_to_remove(cluster: ServedCluster) -> None:
    change_set = ChangeSet(changes=[cluster.core.change(cluster.get(VOLUME, "db"))])
    assert list(needs(cluster.snapshot, change_set)) == [Need("remove", "volume", "db")]


def test_an_engine_that_is_removing_containers_does_not_count_as_a_hold_up(swarm: Run, nodes: NodesWithVolumes) -> None:
    node = nodes["n2"]
    node.containers.append({"Id": "large", "State": "removing", "Labels": {TASK_ID_LABEL: "ended"}})
    node.after_listing += [lambda: None, node.containers.clear]
    assert swarm("down", "-v").code == 0
    assert (files(nodes), nodes.calls["EraseVolume"]) == ({}, 1)

"""A backup is ok only if it outlives its node."""

import pytest
from swarm_api.node_volumes_pb2 import InspectMountSourcesRequest, MountSources
from swarm_manager.core.backups.sharing import failed_probe
from swarm_manager.core.state.objects import copy_of
from swarm_manager.leader.sharing_prober import SharingProber
from swarm_worker.volumes.identity import identify_folder

from tests.unit.cli import test_scheduled_backups
from tests.unit.cli.test_backup_reports import alerts
from tests.unit.cli.test_backup_verdicts import state
from tests.unit.cli.test_scheduled_backups import until
from tests.unit.served_cluster import in_background

shop = test_scheduled_backups.shop


class OtherNodes:
    """Nodes whose files are below `root`."""

    def __init__(self, root):
        self.root = root

    async def call(self, _node_id, _method, requests):
        paths = InspectMountSourcesRequest.FromString(await anext(requests)).paths
        yield MountSources(found=[identify_folder(f"{self.root}{path}") for path in paths]).SerializeToString()


def target(shop):
    return shop.core.snapshot.backup_targets["t1"]


def back_up_to(shop, url):
    changed = copy_of(target(shop))
    changed.spec.url = url
    shop.cluster.put(changed)
    shop.start("true")
    assert shop.swarm("backups", "run").code == 0


def test_a_stored_folder_is_probed_when_a_second_node_joins(shop, swarm, cluster, tmp_path):
    repository = tmp_path / "backups" / "cluster"
    repository.mkdir(parents=True)
    back_up_to(shop, str(repository.parent))
    nodes = OtherNodes(tmp_path / "own-disk")
    prober = in_background(SharingProber(cluster, nodes).run(cluster.term))
    try:
        assert state(swarm) == "ok"
        cluster.add_node("n2")
        until(lambda: "No other node sees" in target(shop).sharing.error)
        assert swarm("backups", "run").code == 0
        assert state(swarm).startswith("on one node")
        assert list(alerts(shop)) == ["backup_on_one_node"]

        nodes.root = ""
        cluster.add_node("n3")
        until(lambda: not target(shop).sharing.error and not any(repository.iterdir()))
        assert state(swarm) == "ok"
        assert not alerts(shop)
    finally:
        assert prober.cancel(), prober.exception()


@pytest.mark.parametrize(("proven_url", "passes"), [("", False), ("/former", False), ("/backups", True)])
def test_silent_nodes_neither_prove_nor_disprove_a_folder(shop, cluster, proven_url, passes):
    folder = copy_of(target(shop))
    folder.spec.url = "/backups"
    folder.sharing.url = proven_url
    assert bool(failed_probe(shop.core.snapshot, folder, cluster.raft.node_id, []).error) != passes


@pytest.mark.parametrize(
    ("url", "word"),
    [("sftp://me@n1/b", "on one node"), ("s3:http://localhost:9000/b", "on one node"), ("sftp://me@n2/b", "ok")],
)
def test_a_server_must_not_be_the_node_with_the_data(shop, swarm, cluster, url, word):
    back_up_to(shop, url)
    cluster.add_node("n2")
    assert state(swarm).startswith(word)

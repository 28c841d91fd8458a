"""A command of several steps is refused before its first step."""

import pytest
from swarm_manager.rpc.auth import USER, Caller

from tests.unit.cli.compose_folder import ComposeFolder
from tests.unit.served_cluster import Server

pytestmark = pytest.mark.long


@pytest.fixture
def refusal(tmp_path, cluster, swarm, monkeypatch):
    """Run a command line as bob with some permissions. Return its error, after checking that nothing changed."""
    on_n1 = {"volumes": ["data:/d"]}
    shop = ComposeFolder(tmp_path, cluster, swarm)
    shop.up(db=on_n1)
    shop.up(db=on_n1, queue=["other:/d"])
    assert (shop.nodes("db"), shop.nodes("queue")) == ({"n1"}, {"n2"})
    monkeypatch.chdir(tmp_path)

    async def authenticate(peer):
        return Caller(USER, "bob")

    def run(line, *permissions):
        assert swarm("role", "create", "own", *(f"--allow={permission}" for permission in permissions)).code == 0
        assert swarm("user", "create", "bob", "--role", "viewer", "--role", "own").code == 0
        before = cluster.snapshot.index
        done = swarm("--run-dir", str(tmp_path), *line.split())
        assert (done.code, cluster.snapshot.index) == (1, before), done.err
        return done.err

    server = Server(cluster, f"unix:{tmp_path}/manager.sock", authenticate=authenticate)
    yield run
    server.stop()


def test_no_volume_moves_for_a_refused_drain(refusal):
    assert "may not update node n1" in refusal("node drain --move-volumes --timeout 1 n1", "* volume,service")


def test_no_volume_moves_unless_all_may(refusal):
    said = refusal("node drain --move-volumes --timeout 1 n1 n2", "* node,service", "* volume shop_data")
    assert "may not update volume shop_other" in said


def test_no_node_is_drained_unless_all_may_be(refusal):
    assert "may not update node n2" in refusal("node drain n1 n2", "update node n1")


def test_a_project_stays_up_if_its_images_may_not_be_removed(refusal):
    assert "may not update node" in refusal("down --rmi all", "* stack,service,network,volume,config,secret")

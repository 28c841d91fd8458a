"""Two releases of a folder that both get their first write: no command calls that a success."""

import pytest
from swarm_api.client.errors import ClientError
from swarm_api.control_pb2 import RebalanceRequest
from swarm_api.project import deploy

from tests.unit.project_folders.world import Checkout, change, files_in

pytestmark = [pytest.mark.long, pytest.mark.rest]


@pytest.fixture
def split(world):
    """A checkout whose update has met a write in an old and in a new replica."""
    checkout = world.checkout("mine", {"code": "v1"}, deploy={"replicas": 3, "update_config": {"delay": "60s"}})
    world.up(checkout)
    deploy(world.client, world.project(checkout.edit({"code": "v2"})))
    world.cluster.run(30)
    folders = {world.folder(replica=replica) for replica in range(3)}
    assert len(folders) == 2
    for folder in folders:
        change(folder, {f"from-{files_in(folder)['code']}": "upload"})
    world.cluster.run(300)
    return checkout


@pytest.mark.usefixtures("split")
def test_the_update_fails(world):
    with pytest.raises(ClientError, match="separate copies of /app"):
        world.client.wait_converged("shop_web", timeout_s=20)


def test_the_next_deploy_is_refused_until_one_copy_is_left(world, split):
    with pytest.raises(ClientError, match=r"separate copies of /app.*nothing was changed; stop their services"):
        world.up(split)
    world.client.services.stop("shop_web")
    world.cluster.run(120)
    first, second = sorted(volume.spec.annotations.name for volume in world.cluster.snapshot.volumes.values())
    world.client.volumes.remove(second)
    world.cluster.run(120)
    world.up(split)
    assert {world.folder(replica=replica).parent.name for replica in range(3)} == {first}
    assert world.files()["code"] == "v2"


def test_replicas_of_a_database_are_refused_before_they_have_written(world):
    keys = {"image": "redis:7", "volumes": ["./data:/data"], "deploy": {"replicas": 2}}
    checkout = Checkout(world.root / "mine", {"web": keys}, None).edit({"data/redis.conf": "save 1 1"})
    with pytest.raises(ClientError, match=r"is a database.*add ':ro'"):
        world.up(checkout)
    for mount in ("./data:/data:ro", "./data/redis.conf:/redis.conf"):
        checkout.compose({"web": keys | {"volumes": [mount]}})
        world.up(checkout, allow_mount_changes=True)
        assert len(world.cluster.running("shop_web")) == 2


@pytest.mark.parametrize("is_automatic", [False, True])
def test_a_rebalance_leaves_replicas_together_that_may_write_one_folder(world, is_automatic):
    world.up(world.checkout("mine", {"sample": "a"}, deploy={"replicas": 3, "x-rebalance": is_automatic}))
    request = RebalanceRequest(services=["shop_web"])
    (unmoved,) = world.client.connection.call(lambda stub: stub.Rebalance, request).unmoved
    assert "share the files at /app" in unmoved.reason
    world.cluster.run(900)
    assert len({task.node_id for task in world.cluster.running("shop_web")}) == 1

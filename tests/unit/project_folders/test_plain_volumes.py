"""A named volume is one whatever its name looks like: docker compose deletes it with `down -v` and with a prune."""

from contextlib import suppress

import pytest
import yaml
from swarm_api.client.errors import PreconditionError
from swarm_api.control_pb2 import DeleteVolumesRequest, ListRequest
from swarm_api.kinds import name_of

from tests.unit.previous_release import set_cluster_version
from tests.unit.project_folders.world import Checkout

pytestmark = pytest.mark.long
NAMED = ["plain", "db-20260101", "db-20260101-2"]
FOLDER = "shop_data-3a6eb079"


def deploy(world, checkout, volumes, *mounts):
    mounts += tuple(f"{name}:/{name}" for name in volumes)
    file = {"services": {"db": {"image": "db", "volumes": list(mounts)}}, "volumes": volumes}
    world.up(checkout.edit({"compose.yaml": yaml.safe_dump(file)}), allow_mount_changes=True)


@pytest.fixture
def mine(world):
    return Checkout(world.root / "mine", {}, None)


def volumes(world):
    return {name_of(volume) for volume in world.cluster.snapshot.volumes.values() if not volume.HasField("removal")}


def prune(world):
    for volume in volumes(world):
        request = DeleteVolumesRequest(volumes=[volume], prune=True)
        with suppress(PreconditionError):
            world.client.connection.call(lambda stub: stub.DeleteVolumes, request)


@pytest.mark.parametrize("was_down", [False, True])
def test_down_without_the_file_keeps_only_the_folder(world, mine, was_down):
    deploy(world, mine, {name: {} for name in NAMED}, "./data:/data")
    if was_down:
        world.down(as_project=True)
    world.down(as_project=True, remove_volumes=True)
    assert volumes(world) == {FOLDER}


def test_a_prune_after_down_keeps_only_the_folder(world, mine):
    deploy(world, mine, {name: {} for name in NAMED}, "./data:/data")
    world.down()
    listed = world.client.connection.call(lambda stub: stub.ListVolumes, ListRequest())
    assert {name_of(volume) for volume in listed.volumes if volume.id not in listed.unused_ids} == {FOLDER}
    prune(world)
    assert volumes(world) == {FOLDER}


def test_a_volume_that_has_left_the_file_is_still_known(world, mine):
    deploy(world, mine, {"db-20260101": {}})
    deploy(world, mine, {})
    world.down(as_project=True, remove_volumes=True)
    assert not volumes(world)


@pytest.mark.parametrize("was_down", [False, True])
def test_a_volume_that_becomes_a_folder_is_kept(world, mine, was_down):
    deploy(world, mine, {"data-3a6eb079": {}})
    if was_down:
        world.down()
    deploy(world, mine, {}, "./data:/data")
    world.down(as_project=True, remove_volumes=True)
    assert volumes(world) == {FOLDER}


def test_the_name_decides_for_a_deploy_before_finalize(world, mine):
    set_cluster_version(world.cluster)
    deploy(world, mine, {"db-20260101": {}})
    world.down(as_project=True, remove_volumes=True)
    assert volumes(world) == {"shop_db-20260101"}

"""The volume of a project's folder is deleted, and `volume restore` brings it back under its name."""

import shutil

import pytest
from swarm_api.kinds import name_of
from swarm_api.streams.volume_chunks import chunks_of
from swarm_api.volumes_pb2 import FilePart, RestoreVolumeRequest

from tests.unit.project_folders.test_declared_folders import site

pytestmark = [pytest.mark.long, pytest.mark.rest]


def restore_elsewhere(world, saved):
    (volume,) = world.cluster.snapshot.volumes.values()
    name, former = name_of(volume), volume.data[0].node_id
    node = next(node for node in reversed(world.workers) if node != former)
    world.client.volumes.remove(name)
    world.cluster.run(120)
    shutil.rmtree(world.workers[former].folder(name).parent)
    world.client.volumes.restore(RestoreVolumeRequest(volume=name, node=node), chunks_of([FilePart(mode=0o40755)]))
    shutil.copytree(saved, world.workers[node].folder(name), dirs_exist_ok=True)


@pytest.mark.parametrize("remove_volumes", [False, True], ids=["down", "down -v"])
@pytest.mark.parametrize("whose", ["cluster", "checkout", None])
def test_the_next_deploy_gives_its_services_the_restored_files(world, whose, remove_volumes):
    laptop = site(world, "laptop", {"rows": "seed", "sample": "seed"}, whose, ignored=[], deploy={"replicas": 2})
    world.up(laptop)
    world.write({"rows": "live", "sample": None, "upload": "a"})
    saved = shutil.copytree(world.folder(), world.root / "saved")
    world.down(remove_volumes=remove_volumes)
    restore_elsewhere(world, saved)

    response = world.up(laptop)

    assert world.files() == {"rows": "live", "upload": "a"}
    assert world.folder(replica=1) == world.folder()
    assert len(world.cluster.snapshot.volumes) == 1
    assert not response.warnings

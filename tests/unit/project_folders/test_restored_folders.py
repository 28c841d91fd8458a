"""A restore brings the volume of a project's folder back, and the next deploy finds it."""

import shutil

import pytest
from swarm_api.kinds import name_of
from swarm_api.streams.volume_chunks import chunks_of
from swarm_api.volumes_pb2 import FilePart, RestoreVolumeRequest
from swarm_worker.volumes.backed_up_records import record_for_backup, restore_record

from tests.unit.project_folders.test_declared_folders import LAYOUTS, LargeSite, site
from tests.unit.project_folders.world import LARGE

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


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("is_new_disk", [False, True], ids=["same disk", "new disk"])
def test_the_deploy_after_a_restore_removes_what_the_checkout_has_withdrawn(world, layout, is_new_disk):
    large = LargeSite(world, *LAYOUTS[layout])
    large.write({"photo": "b"})
    folder = world.folder()
    saved, record = shutil.copytree(folder, world.root / "saved"), record_for_backup(folder)
    large.up({"old": None})
    shutil.rmtree(folder.parent if is_new_disk else folder)
    shutil.copytree(saved, folder)
    restore_record(folder, record)

    large.up({"page": "v2"})

    assert large.files() == {"page": "v2", "conf": "mine", "photo": "b", "video": LARGE}

"""A manager's node names a worker's image only by a pull, and keeps it only in room that is to spare."""

import pytest
from swarm_api.images.image_names import pinned_name
from swarm_api.images_pb2 import FindImageResponse, ImageNames
from swarm_api.node_images_pb2 import KeepImageRequest
from swarm_api.objects_pb2 import Disk
from swarm_worker.config import Config
from swarm_worker.engine.folders import Storage
from swarm_worker.images.registry_copies import RegistryCopies
from swarm_worker.node.images import Images
from swarm_worker.tasks.runtime import RefusedError

from tests.unit.worker.image_engine import Content, MemoryEngine, layer_with, service_of

GOOD, EVIL, OWN = (Content(layer_with(text)) for text in ("good", "evil", "own"))
NAME = pinned_name("registry.example/web", f"sha256:{'a' * 64}")
GIB = 2**30


class Manager(MemoryEngine):
    """An engine with a disk of 20 GiB, to which another node offers an image."""

    def __init__(self, folder, offered=GOOD):
        super().__init__()
        self.free_bytes, self.has_login, self.offered = 10 * GIB, True, offered
        self.images = service_of(self, folder, offered)

    def storage(self):
        disk = Disk(size_bytes=20 * GIB, free_bytes=self.free_bytes)

        class WithDisk(Storage):
            def fullest_disk(self):
                return disk

        return WithDisk(is_containerd=False, folder=None)

    def pull(self, name, _):
        if not self.has_login:
            raise RefusedError("unauthorized")
        self.put(GOOD, name)

    def copies(self, **settings):
        return RegistryCopies(self.images, None, self.pull, **settings)

    async def keep(self, trust=FindImageResponse.TRUST_NONE, **settings):
        found = FindImageResponse(id=self.offered.id, trust=trust, sources=[{"node": "w1"}])
        await self.copies(**settings).KeepImage(KeepImageRequest(name=NAME, found=found))


@pytest.mark.parametrize("offered", [GOOD, EVIL])
@pytest.mark.parametrize("trusts_workers", [True, False])
async def test_the_registry_names_what_a_worker_sends(tmp_path, offered, trusts_workers):
    manager = Manager(tmp_path, offered)
    await manager.keep(trusts_workers=trusts_workers)
    assert manager.loaded == [offered.id] * trusts_workers
    assert manager.names == {NAME: GOOD.id} and list(manager.layers) == [GOOD.id]


async def test_without_a_login_only_a_managers_word_counts(tmp_path):
    manager = Manager(tmp_path)
    manager.has_login = False
    with pytest.raises(RefusedError, match="unauthorized"):
        await manager.keep()
    assert not manager.layers
    await manager.keep(FindImageResponse.TRUST_FULL)
    assert manager.names == {NAME: GOOD.id}


async def test_a_copy_that_would_use_up_the_ample_room_is_refused(tmp_path):
    manager = Manager(tmp_path)
    manager.free_bytes = 5 * GIB + len(GOOD.layer)
    with pytest.raises(RefusedError, match="cannot spare the room"):
        await manager.keep()
    assert not manager.loaded


@pytest.mark.parametrize(("free_gib", "is_on", "stays"), [(3, True, True), (2, True, False), (10, False, False)])
async def test_only_copies_are_given_up_and_only_for_room_or_the_setting(tmp_path, free_gib, is_on, stays):
    manager = Manager(tmp_path)
    manager.put(OWN, "built:1")
    await manager.images.adopt("built:1")
    await manager.keep()
    manager.free_bytes = free_gib * GIB
    await manager.copies(is_on=is_on).give_up()
    assert sorted(manager.names) == ["built:1", *[NAME] * stays]


@pytest.mark.parametrize("is_tagged", [True, False])
async def test_a_copy_that_a_user_has_tagged_or_pulled_stays(tmp_path, is_tagged):
    manager = Manager(tmp_path)
    await manager.keep()
    if is_tagged:
        manager.tag(GOOD.id, "mine:1")
    else:
        await manager.images.adopt(NAME)
    await manager.copies(is_on=False).give_up()
    assert NAME in manager.names


@pytest.mark.parametrize("needed", [[], [NAME]])
async def test_a_copy_does_not_stay_for_old_revisions(tmp_path, needed):
    class Answered(Images):
        async def _ask_about(self, names):
            return ImageNames(names=names, needed=needed)

    manager, images = Manager(tmp_path), Answered(Config(), None, None, None)
    images.service = manager.images
    await manager.keep()
    assert await images._kept([NAME, "built:1"]) == {"built:1", *needed}

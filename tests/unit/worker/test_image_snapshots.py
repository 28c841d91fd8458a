"""An image passes from one engine through restic to another."""

import io

import pytest
from swarm_api.images.image_names import digest_of, pinned_name
from swarm_api.node_backups_pb2 import ResticRepository
from swarm_api.node_images_pb2 import ImageSnapshotRequest
from swarm_api.restic.repository import Restic
from swarm_worker.images.snapshots import ImageReader, send_image

from tests.programs import needs
from tests.unit.worker.image_engine import Content, MemoryEngine, layer_with, service_of
from tests.unit.worker.test_image_service import Exporting

WEB = Content(layer_with("precious"), times=2)


@pytest.fixture
def sender(tmp_path):
    engine = Exporting(WEB, tmp_path)
    engine.may_finish.set()
    return service_of(engine, tmp_path)


@needs("restic")
@pytest.mark.long
async def test_an_image_comes_back(sender, tmp_path):
    repository = ResticRepository(folder=str(tmp_path), path="images", password="hush")
    await Restic(repository).init()
    request = ImageSnapshotRequest(name=pinned_name("web", WEB.id), id=WEB.id, repository=repository)
    request.snapshot_id = (await sender.StoreImage(request)).id
    blank = MemoryEngine()
    await service_of(blank, tmp_path / "blank").RestoreImage(request)
    assert blank.names == {request.name: WEB.id}


@pytest.mark.parametrize(
    "damage",
    [
        lambda archive: b"",
        lambda archive: archive[:5000],
        lambda archive: archive.replace(b"precious", b"tampered"),
        lambda archive: archive.replace(b"rootfs", b"bootfs"),
    ],
)
def test_another_image_is_refused(sender, tmp_path, damage):
    def read(archive):
        ImageReader(io.BytesIO(archive), WEB.id).fill({digest_of(WEB.layer): tmp_path / "read"})
        return (tmp_path / "read").read_bytes()

    stored = io.BytesIO()
    send_image(sender.store, WEB.id, stored)
    assert read(stored.getvalue()) == WEB.layer
    with pytest.raises(OSError, match="not the image"):
        read(damage(stored.getvalue()))

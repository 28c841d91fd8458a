"""What other nodes and users can make a node spend on its images."""

import asyncio
import gzip
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import cast
from unittest.mock import AsyncMock, Mock

import pytest
import zstandard
from swarm_api.images.image_archive import loadable
from swarm_api.images.image_names import digest_of, spare_name
from swarm_api.images_pb2 import ImageManifest, ImageOnNode, UploadImageRequest
from swarm_api.node_images_pb2 import FetchImageRequest
from swarm_api.transfers_pb2 import TransferSource
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.folders import Storage
from swarm_worker.engine.images import DockerImages
from swarm_worker.images import download
from swarm_worker.images.service import ImageService
from swarm_worker.images.store import MANIFEST, Export, ImageStore
from swarm_worker.tasks.runtime import RefusedError

from tests.unit.worker.image_engine import Content, MemoryEngine, service_of

pytestmark = pytest.mark.timeout(20)

WEB = Content(b"web")


class Exporting(MemoryEngine):
    """The containerd store with one image, `web`, which it gives only as a whole."""

    def __init__(self, content: Content, folder: Path, stored: bytes = b"") -> None:
        """`stored` is the layer as a registry has sent it."""
        super().__init__()
        self.put(content, "web")
        (folder / "layer").write_bytes(stored or content.layer)
        self._archive = list(loadable(content.config, {digest_of(content.layer): folder / "layer"}))
        self.exports, self.may_finish = 0, threading.Event()

    def storage(self) -> Storage:
        return Storage(is_containerd=True, folder=None)

    def save(self, engine_id: str) -> Iterator[bytes]:
        self.exports += 1
        self.may_finish.wait(10)
        yield from self._archive


async def test_an_image_is_exported_once_for_all_who_ask_for_its_id(tmp_path: Path) -> None:
    images = service_of(engine := Exporting(WEB, tmp_path), tmp_path)
    impatient, *others = (asyncio.create_task(images.LookUpImage(ImageOnNode(name="web"))) for _ in range(30))
    await asyncio.wait(others, timeout=0.1)
    impatient.cancel()
    engine.may_finish.set()
    assert {found.id for found in await asyncio.gather(*others)} == {WEB.id}
    assert engine.exports == 1


LAYER = bytes(range(256)) * 2000
PACKED = zstandard.compress(LAYER)
SKIPPED_FRAME = b"\x50\x2a\x4d\x18\x03\x00\x00\x00toc"
FORMS = {
    "gzip": gzip.compress(LAYER),
    "zstd": PACKED,
    "zstd:chunked": zstandard.compress(LAYER[:1000]) + zstandard.compress(LAYER[1000:]) + SKIPPED_FRAME,
}


@pytest.mark.parametrize("form", FORMS)
def test_a_compressed_layer_is_sent_plain_from_any_offset(tmp_path: Path, form: str) -> None:
    engine = Exporting(content := Content(LAYER), tmp_path, FORMS[form])
    engine.may_finish.set()
    export = Export(ImageStore(engine, tmp_path), content.id)
    assert ImageManifest.FromString(b"".join(export.read(MANIFEST, 0))).layer_sizes_bytes == [len(LAYER)]
    for offset in (0, 300_001):
        assert b"".join(export.read(digest_of(LAYER), offset)) == LAYER[offset:]


@pytest.mark.parametrize("damaged", [PACKED[:-5], PACKED[:4] + b"\xff" * 20], ids=["cut", "garbled"])
def test_an_export_that_cannot_be_sent_does_not_stay_on_the_disk(tmp_path: Path, damaged: bytes) -> None:
    engine = Exporting(content := Content(LAYER), tmp_path, damaged)
    engine.may_finish.set()
    export = Export(ImageStore(engine, tmp_path), content.id)
    for _ in range(3):
        with pytest.raises(OSError, match="not a whole image"):
            list(export.read(MANIFEST, 0))
    assert not list(tmp_path.glob("exports/*"))


@pytest.mark.parametrize("layer", [b"\x1f\x8b", b"\x28\xb5\x2f\xfd"])
def test_the_containerd_store_reuses_compressed_layers(tmp_path: Path, layer: bytes) -> None:
    engine = Exporting(base := Content(layer), tmp_path)
    engine.may_finish.set()
    store = ImageStore(engine, tmp_path)
    for _ in range(2):
        prepared = store.prepare(base.config, {digest_of(layer): len(layer)}, tmp_path / "incoming")
        assert list(prepared.present) == [digest_of(layer)]
        assert not prepared.missing
    assert engine.exports == 1


async def test_an_upload_that_stalls_does_not_hold_up_a_fetch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def requests() -> AsyncIterator[UploadImageRequest]:
        yield UploadImageRequest(manifest=ImageManifest(config=WEB.config, layer_sizes_bytes=[len(WEB.layer)]))
        await asyncio.Future()

    images = service_of(engine := MemoryEngine(), tmp_path, WEB)
    upload = images.UploadImage(requests())
    await anext(upload)
    with monkeypatch.context() as patch, pytest.raises(OSError, match="less than 1 MB"):
        patch.setattr(download, "SLOWEST", download.Pace(10**6, 0.01))
        await anext(upload)
    await images.fetch(WEB.id, [TransferSource(node="w1")], print)
    assert engine.loaded == [WEB.id]


def test_the_steps_of_a_transfer_share_one_answer_on_the_engines_storage() -> None:
    class Api:
        address, asked = "tcp://engine", 0

        def call(self, _timeout_s: int) -> AbstractContextManager["Api"]:
            return nullcontext(self)

        def info(self) -> dict[str, str]:
            self.asked += 1
            return {}

    now_s = 0.0
    engine = DockerImages(cast("DockerApi", api := Api()), lambda: now_s)
    assert (engine.storage(), engine.storage(), api.asked) == (Storage(False, None), Storage(False, None), 1)
    now_s += 60  # the engine may have started again with another store
    engine.storage()
    assert api.asked == 2


def test_a_look_up_in_the_classic_store_asks_the_engine_only_for_the_image(tmp_path: Path) -> None:
    class Api:
        def call(self, _timeout_s: int) -> AbstractContextManager["Api"]:
            return nullcontext(self)

        def inspect_image(self, _name: str) -> dict[str, object]:
            return {"Id": WEB.id, "RootFS": {}, "Size": 1, "GraphDriver": {"Data": {"UpperDir": "/layer"}}}

    store = ImageStore(DockerImages(cast("DockerApi", Api())), tmp_path)
    assert store.id_of(store.get("web")) == WEB.id


async def test_a_node_that_trusts_only_managers_takes_no_spare_of_an_unpinned_name(tmp_path: Path) -> None:
    service = ImageService(ImageStore(MemoryEngine(), tmp_path), Mock(), AsyncMock(), trusts_workers=False)
    with pytest.raises(RefusedError, match="image_names_from"):
        await anext(service.FetchImage(FetchImageRequest(name=spare_name("web"), id=WEB.id)))

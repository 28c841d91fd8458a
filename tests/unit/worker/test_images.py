"""Layers from senders that fail or lie, and images that are hostile."""

import asyncio
import base64
import gzip
import json
from collections.abc import AsyncGenerator
from pathlib import Path

import grpc
import pytest
from swarm_api.images.image_archive import BadImageError, SavedImage, layers_of, loadable
from swarm_api.images.image_names import digest_of
from swarm_api.images_pb2 import ImageManifest
from swarm_api.transfers_pb2 import TransferSource
from swarm_worker.engine.overlay2 import Overlay2Image
from swarm_worker.errors import CallError
from swarm_worker.images.download import SLOWEST, Download, Layer, read_manifest
from swarm_worker.tasks.runtime import RefusedError
from swarm_worker.transfers.disk import require_room

DATA = b"headcontents"
DIGEST = digest_of(DATA)
CONFIG = json.dumps({"rootfs": {"diff_ids": [DIGEST]}}).encode()


class Senders:
    """Nodes that do what their names say."""

    def __init__(self) -> None:
        self.asked: list[str] = []

    async def read(self, source: TransferSource, part: str, offset: int) -> AsyncGenerator[bytes, None]:
        self.asked.append(f"{source.node}@{offset}")
        await asyncio.sleep(0)
        data = DATA.upper() if "liar" in source.node or part != DIGEST else DATA
        yield data[offset : offset + 4]
        if "lost" in source.node:
            raise CallError(grpc.StatusCode.UNAVAILABLE, "Lost it.")
        while source.node == "endless":
            yield b"more"
        yield data[offset + 4 :]

    async def size_from(self, *_: object) -> int:
        return len(DATA)

    async def download(self, folder: Path, nodes: str, *digests: str) -> str:
        said: list[str] = []
        sources = [TransferSource(node=node) for node in nodes.split()]
        await Download(self.read, self.size_from, sources, [Layer(folder / one, len(DATA)) for one in digests]).run(
            said.append
        )
        return said[-1]


@pytest.mark.parametrize(
    ("first", "then"),
    [("lost", ["good@4"]), ("liar", ["good@0"]), ("endless", ["good@0"]), ("lost-liar", ["good@4", "good@0"])],
)
async def test_a_layer_goes_on_from_another_source(tmp_path: Path, first: str, then: list[str]) -> None:
    senders = Senders()
    await senders.download(tmp_path, f"{first} good", DIGEST)
    assert (senders.asked, (tmp_path / DIGEST).read_bytes()) == ([f"{first}@0", *then], DATA)


async def test_a_later_attempt_resumes(tmp_path: Path) -> None:
    senders = Senders()
    with pytest.raises(RefusedError, match=r"from liar: layer \w+ does not match its digest; from lost: Lost it"):
        await senders.download(tmp_path, "liar lost", DIGEST)
    await senders.download(tmp_path, "good", DIGEST)
    assert senders.asked[-1] == "good@4"


async def test_layers_come_from_several_sources(tmp_path: Path) -> None:
    said = await Senders().download(tmp_path, "n2 n3", DIGEST, digest_of(DATA.upper()))
    assert said == "0 of 0 MB from n2 and n3, 2 of 2 layers done"


async def test_the_config_of_another_image_is_refused() -> None:
    async def read(*_: object) -> AsyncGenerator[bytes, None]:
        yield ImageManifest(config=CONFIG).SerializeToString()

    with pytest.raises(BadImageError, match="does not match"):
        await read_manifest(read, TransferSource(), DIGEST, SLOWEST)


@pytest.mark.parametrize("config", [b"", b"[]", b'{"rootfs": 1}', b'{"rootfs": {"diff_ids": ["../../etc/passwd"]}}'])
def test_a_bad_config_is_refused(config: bytes) -> None:
    with pytest.raises(BadImageError):
        layers_of(config)


def test_a_disk_without_room_refuses(tmp_path: Path) -> None:
    with pytest.raises(CallError, match="MB are needed"):
        require_room(tmp_path, 2**60)


def test_compressed_layers_of_an_archive_are_read_uncompressed(tmp_path: Path) -> None:
    (tmp_path / "layer").write_bytes(gzip.compress(DATA))
    (tmp_path / "archive").write_bytes(b"".join(loadable(CONFIG, {DIGEST: tmp_path / "layer"})))
    saved = SavedImage(tmp_path / "archive")
    assert (saved.manifest().layer_sizes_bytes, b"".join(saved.layer(DIGEST, 2))) == ([len(DATA)], DATA[2:])


@pytest.mark.parametrize("linked", ["etc", "etc/key"])
def test_a_layer_is_read_from_any_offset_and_never_through_a_link(tmp_path: Path, linked: str) -> None:
    records = [{"type": 2, "payload": base64.b64encode(b"head").decode()}, {"type": 1, "name": "../etc/key", "size": 8}]
    layer = f"image/overlay2/layerdb/sha256/{DIGEST[7:]}"
    for name, data in {
        "image/overlay2/imagedb/content/sha256/1": CONFIG,
        f"{layer}/cache-id": b"c",
        f"{layer}/tar-split.json.gz": gzip.compress("\n".join(map(json.dumps, records)).encode()),
        "overlay2/c/diff/etc/key": b"contents",
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(data)
    image = Overlay2Image(tmp_path, "sha256:1")
    assert all(b"".join(image.layer(DIGEST, offset)) == DATA[offset:] for offset in range(len(DATA) + 1))
    link = tmp_path / "overlay2/c/diff" / linked
    link.symlink_to(link.rename(tmp_path / "of the node"))
    with pytest.raises(BadImageError, match="a link"):
        list(image.layer(DIGEST))

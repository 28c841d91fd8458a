"""What a node takes from workers whose word nothing confirms, and how long it waits for a slow one."""

import bz2
import gzip
import io
import lzma
import tarfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from swarm_api.images_pb2 import FindImageResponse
from swarm_api.transfers_pb2 import TransferSource
from swarm_worker.images import download, supply
from swarm_worker.images.supply import Supply
from swarm_worker.tasks.runtime import RefusedError

from tests.unit.worker.image_engine import Content, MemoryEngine, layer_with, service_of

pytestmark = pytest.mark.timeout(20)

GOOD, EVIL = Content(layer_with("good")), Content(layer_with("evil"))
NAME = "registry.example/web:1"


def header_only(**fields: Any) -> bytes:
    header = tarfile.TarInfo("file")
    for name, value in fields.items():
        setattr(header, name, value)
    with tarfile.open(fileobj=(archive := io.BytesIO()), mode="w") as writer:
        writer.addfile(header)
    return archive.getvalue()


async def supply_from(
    folder: Path,
    offered: Content,
    *senders: str,
    trust: FindImageResponse.Trust.ValueType = FindImageResponse.TRUST_NONE,
    registry: Content | None = GOOD,
    trusts_workers: bool = True,
    engine: MemoryEngine | None = None,
) -> MemoryEngine:
    """Get the image NAME, for which a leader names these senders."""
    engine = engine or MemoryEngine()
    found = FindImageResponse(id=offered.id, trust=trust, sources=[TransferSource(node=one) for one in senders])

    async def find(*_: object) -> AsyncIterator[bytes]:
        yield found.SerializeToString()

    async def pull() -> None:
        if registry is None:
            raise RefusedError("no registry has it")
        engine.put(registry, NAME)

    methods: Any = {"FindImage": grpc.unary_stream_rpc_method_handler(find)}
    leader = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("swarm.v1.Images", methods)])
    address = f"127.0.0.1:{leader.add_insecure_port('127.0.0.1:0')}"
    await leader.start()
    try:
        search = Supply(service_of(engine, folder, offered), lambda: grpc.aio.insecure_channel(address), NAME, print)
        await search.run(pull, trusts_workers=trusts_workers)
    finally:
        await leader.stop(None)
    return engine


async def test_a_workers_layers_spare_the_registry(tmp_path: Path) -> None:
    engine = await supply_from(tmp_path, GOOD, "w1")
    assert (engine.loaded, engine.names) == ([GOOD.id], {NAME: GOOD.id})


async def test_a_workers_image_goes_when_the_registry_has_another(tmp_path: Path) -> None:
    assert list((await supply_from(tmp_path, EVIL, "w1")).layers) == [GOOD.id]


async def test_a_workers_image_goes_when_no_registry_confirms_it(tmp_path: Path) -> None:
    engine = MemoryEngine()
    with pytest.raises(RefusedError):
        await supply_from(tmp_path, EVIL, "w1", registry=None, engine=engine)
    assert not engine.layers


async def test_a_worker_cannot_have_an_image_removed_that_was_here_before(tmp_path: Path) -> None:
    (engine := MemoryEngine()).put(EVIL)
    assert EVIL.id in (await supply_from(tmp_path, EVIL, "w1", engine=engine)).layers


async def test_a_node_that_distrusts_workers_loads_nothing_on_their_word(tmp_path: Path) -> None:
    assert not (await supply_from(tmp_path, EVIL, "w1", trusts_workers=False)).loaded


@pytest.mark.parametrize(
    "layer",
    [
        gzip.compress(EVIL.layer),
        bz2.compress(EVIL.layer),
        lzma.compress(EVIL.layer),
        header_only(name="BZh9"),
        header_only(name="\x50\x2a\x4d\x18"),
        header_only(type=tarfile.GNUTYPE_SPARSE),
        header_only(pax_headers={"GNU.sparse.size": str(2**40), "GNU.sparse.numblocks": "0"}),
        header_only(pax_headers={"comment": "x" * 2**21}),
    ],
    ids=["gzip", "bzip2", "xz", "tar-as-bzip2", "tar-as-zstd", "sparse", "pax-sparse", "long-header"],
)
async def test_a_workers_layer_that_could_unpack_to_any_size_is_not_loaded(tmp_path: Path, layer: bytes) -> None:
    engine = await supply_from(tmp_path, Content(layer), "w1")
    assert (engine.loaded, engine.names) == ([], {NAME: GOOD.id})
    assert not (tmp_path / "incoming" / Content(layer).id).exists()


async def test_a_slow_worker_does_not_keep_a_node_from_its_registry(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supply, "UNCONFIRMED_TIMEOUT_S", 0.01, raising=False)
    assert (await supply_from(tmp_path, EVIL, "slow")).names == {NAME: GOOD.id}


@pytest.mark.parametrize("slow", ["slow", "slow-manifest"])
async def test_a_slow_sender_makes_way_for_another(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, slow: str) -> None:
    monkeypatch.setattr(download, "FAST", download.Pace(10**6, 0.01))
    engine = await supply_from(tmp_path, GOOD, slow, "w2", trust=FindImageResponse.TRUST_FULL, registry=None)
    assert engine.names == {NAME: GOOD.id}


@pytest.mark.parametrize("slow", ["slow", "slow-manifest"])
async def test_the_last_sender_is_given_up_when_it_stalls(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, slow: str
) -> None:
    monkeypatch.setattr(download, "SLOWEST", download.Pace(10**6, 0.01))
    with pytest.raises(RefusedError, match=r"less than 1 MB in 0\.01 s"):
        await supply_from(tmp_path, GOOD, slow, trust=FindImageResponse.TRUST_FULL, registry=None)

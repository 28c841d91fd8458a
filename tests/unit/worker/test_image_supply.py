"""What a node takes from workers whose word nothing confirms, and how long it waits for a slow one."""

import asyncio
import bz2
import gzip
import lzma
import tarfile
import threading
from collections.abc import AsyncIterator, Iterable
from contextlib import nullcontext
from itertools import chain, repeat
from pathlib import Path
from typing import Any

import grpc
import pytest
from swarm_api.images.image_names import digest_of, pinned_name
from swarm_api.images_pb2 import FindImageResponse
from swarm_api.transfers_pb2 import TransferSource
from swarm_worker.images import download, supply
from swarm_worker.images.service import ImageService
from swarm_worker.images.supply import Supply
from swarm_worker.tasks.runtime import RefusedError, UnavailableError

from tests.unit.worker.image_engine import Content, MemoryEngine, layer_with, service_of
from tests.unit.worker.waiting import until

pytestmark = pytest.mark.long

GOOD, EVIL = Content(layer_with("good")), Content(layer_with("evil"))
NAME = "registry.example/web:1"


def header_only(form: int = tarfile.PAX_FORMAT, **fields: Any) -> bytes:
    header = tarfile.TarInfo("file")
    for name, value in fields.items():
        setattr(header, name, value)
    return header.tobuf(form)


def extended_header(data: bytes) -> bytes:
    return header_only(type=tarfile.XHDTYPE, size=len(data)) + data + bytes(-len(data) % tarfile.BLOCKSIZE)


async def supply_from(
    folder: Path,
    offered: Content,
    *senders: str,
    trust: FindImageResponse.Trust.ValueType = FindImageResponse.TRUST_NONE,
    registry: Content | None = GOOD,
    trusts_workers: bool = True,
    engine: MemoryEngine | None = None,
    service: ImageService | None = None,
    before: Iterable[FindImageResponse] = (),
    refusal: grpc.StatusCode | None = None,
) -> MemoryEngine:
    """Get the image NAME, for which a leader names these senders after the answers `before`."""
    engine = engine or MemoryEngine()
    found = FindImageResponse(id=offered.id, trust=trust, sources=[TransferSource(node=one) for one in senders])

    answers = chain(before, repeat(found))

    async def find(_: object, context: Any) -> AsyncIterator[bytes]:
        if refusal:
            await context.abort(refusal, "No.")
        yield next(answers).SerializeToString()

    async def pull() -> None:
        if registry is None:
            raise RefusedError("no registry has it")
        engine.put(registry, NAME)

    methods: Any = {"FindImage": grpc.unary_stream_rpc_method_handler(find)}
    leader = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("swarm.v1.Images", methods)])
    address = f"127.0.0.1:{leader.add_insecure_port('127.0.0.1:0')}"
    await leader.start()
    try:
        service = service or service_of(engine, folder, offered)
        search = Supply(service, lambda: grpc.aio.insecure_channel(address), NAME, print)
        await search.run(pull, trusts_workers=trusts_workers)
    finally:
        await leader.stop(None)
    return engine


async def test_a_workers_layers_spare_the_registry(tmp_path: Path) -> None:
    engine = await supply_from(tmp_path, GOOD, "w1")
    assert (engine.loaded, engine.names) == ([GOOD.id], {NAME: GOOD.id})


@pytest.mark.parametrize(
    ("name", "is_pulled"), [(NAME, False), (f"{NAME}@{GOOD.id}", True), (pinned_name(NAME, GOOD.id), True)]
)
async def test_without_a_leader_only_a_digest_is_pulled(tmp_path: Path, name: str, is_pulled: bool) -> None:
    """The registry may have another image under the name of one that was pushed."""
    engine = MemoryEngine()

    async def pull() -> None:
        engine.put(GOOD, name)

    search = Supply(service_of(engine, tmp_path, GOOD), lambda: grpc.aio.insecure_channel("unix:/none"), name, print)
    with nullcontext() if is_pulled else pytest.raises(UnavailableError, match="No manager says"):
        await search.run(pull, trusts_workers=True)
    assert bool(engine.layers) == is_pulled


async def test_offers_that_ended_do_not_lead_to_a_registrys_image(tmp_path: Path) -> None:
    full = FindImageResponse.TRUST_FULL
    ended = FindImageResponse(id=GOOD.id, trust=full)
    assert (await supply_from(tmp_path, GOOD, "m1", trust=full, registry=EVIL, before=[ended])).names == {NAME: GOOD.id}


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
        header_only(name="a/" * 2000 + "file"),
        header_only(tarfile.GNU_FORMAT, name="a/" * 2000 + "file"),
        header_only(type=tarfile.DIRTYPE, size=512) + header_only(type=tarfile.GNUTYPE_SPARSE),
        header_only(type=tarfile.AREGTYPE, size=512, pax_headers={"path": "a/"})
        + header_only(type=tarfile.GNUTYPE_SPARSE),
        header_only(size=512, pax_headers={"size": "0"}) + header_only(type=tarfile.GNUTYPE_SPARSE),
    ],
    ids=[
        *("gzip", "bzip2", "xz", "tar-as-bzip2", "tar-as-zstd", "sparse", "pax-sparse", "long-header"),
        *("folders", "gnu-folders", "behind-a-folder", "behind-an-old-folder", "behind-a-size"),
    ],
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


@pytest.mark.parametrize("slow", ["slow", "slow-manifest", "slow-and-larger", "slow-and-smaller"])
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


@pytest.mark.parametrize(
    "layer",
    [
        header_only() + header_only(tarfile.GNU_FORMAT, size=-512),
        header_only() + header_only(pax_headers={"size": "-1536"}),
        extended_header(b"1" * 2**20) + header_only(),
        extended_header(b"0 a=\n") + header_only(),
    ],
    ids=["negative-size", "negative-pax-size", "digits", "empty-record"],
)
async def test_a_workers_layer_cannot_keep_a_node_busy(tmp_path: Path, layer: bytes) -> None:
    engine = await supply_from(tmp_path, Content(layer), "w1")
    assert (engine.loaded, engine.names) == ([], {NAME: GOOD.id})


@pytest.mark.parametrize("form", [tarfile.PAX_FORMAT, tarfile.GNU_FORMAT])
async def test_a_workers_layer_may_have_long_names_and_links(tmp_path: Path, form: int) -> None:
    deep = "node_modules/" * 20
    folders = (header_only(form, name=deep[:end], type=tarfile.DIRTYPE) for end in range(13, len(deep), 13))
    links = (header_only(form, name=f"{deep}ü{one}", type=tarfile.SYMTYPE, linkname=deep) for one in range(200))
    content = Content(b"".join((*folders, *links, GOOD.layer)))
    assert (await supply_from(tmp_path, content, "w1", registry=content)).loaded == [content.id]


@pytest.mark.parametrize(("layer", "is_loaded"), [(EVIL.layer, False), (bytes(1024), True)], ids=["files", "empty"])
async def test_a_worker_cannot_have_one_layer_unpacked_many_times(
    tmp_path: Path, layer: bytes, is_loaded: bool
) -> None:
    assert bool((await supply_from(tmp_path, Content(layer, times=100), "w1")).loaded) == is_loaded


async def test_a_workers_image_that_breaks_the_load_does_not_keep_a_node_from_its_registry(tmp_path: Path) -> None:
    class Breaking(MemoryEngine):
        def load(self, archive: Iterable[bytes]) -> str:
            raise UnavailableError("Docker closed the connection.")

    assert (await supply_from(tmp_path, EVIL, "w1", engine=Breaking())).names == {NAME: GOOD.id}


class SlowEngine(MemoryEngine):
    """Reads an archive, and then takes until `may_finish` to unpack it."""

    def __init__(self) -> None:
        super().__init__()
        self.loads, self.may_finish = 0, threading.Event()

    def load(self, archive: Iterable[bytes]) -> str:
        read = list(archive)
        self.loads += 1
        self.may_finish.wait(10)
        return super().load(read)


async def test_a_workers_image_goes_also_if_the_search_ends_while_it_is_loaded(tmp_path: Path) -> None:
    engine = SlowEngine()
    search = asyncio.create_task(supply_from(tmp_path, EVIL, "w1", engine=engine))
    await until(lambda: engine.loads == 1)
    search.cancel()
    await asyncio.wait([search], timeout=0.1)
    engine.may_finish.set()
    await asyncio.wait([search])
    await until(lambda: engine.loaded == [EVIL.id])
    assert not engine.layers


async def test_a_fetch_waits_for_the_load_that_a_cancelled_one_began(tmp_path: Path) -> None:
    images, sources = service_of(engine := SlowEngine(), tmp_path, GOOD), [TransferSource(node="w1")]
    first, second = (asyncio.create_task(images.fetch(GOOD.id, sources, print)) for _ in range(2))
    await until(lambda: engine.loads == 1)
    first.cancel()
    second.cancel()
    third = asyncio.create_task(images.fetch(GOOD.id, sources, print))
    await asyncio.wait([third], timeout=0.1)
    engine.may_finish.set()
    await third
    assert engine.loads == 1


async def test_a_worker_cannot_have_the_layers_of_another_fetch_removed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supply, "UNCONFIRMED_TIMEOUT_S", 0.01)
    images = service_of(engine := MemoryEngine(), tmp_path, pushed := Content(layer_with("pushed")))
    other = asyncio.create_task(images.fetch(pushed.id, [TransferSource(node="slow")], print))
    layer = tmp_path / "incoming" / pushed.id / digest_of(pushed.layer)
    await until(layer.exists)
    await supply_from(tmp_path, pushed, "w1", engine=engine, service=images)
    other.cancel()
    assert layer.exists()


@pytest.mark.parametrize(("code", "is_pulled"), [("PERMISSION_DENIED", False), ("UNIMPLEMENTED", True)])
async def test_a_search_that_is_refused_gives_no_name_to_a_registrys_image(
    tmp_path: Path, code: str, is_pulled: bool
) -> None:
    """The leader refuses when the task has ended meanwhile. The name would stay, and the next task would use it."""
    engine = MemoryEngine()
    with nullcontext() if is_pulled else pytest.raises(UnavailableError):
        await supply_from(tmp_path, GOOD, registry=EVIL, engine=engine, refusal=grpc.StatusCode[code])
    assert bool(engine.names) == is_pulled

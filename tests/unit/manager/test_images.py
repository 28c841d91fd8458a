"""Which node gets which image from whom, and whose word counts for a name."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import AsyncExitStack, aclosing, nullcontext
from typing import Any

import pytest
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.images.image_names import id_bytes
from swarm_api.images.notes import down_note_spec
from swarm_api.images_pb2 import (
    FindImageRequest,
    FindImageResponse,
    Image,
    ImageNames,
    ImageOnNode,
    ImageProgress,
    NodeImages,
    RemoveImageRequest,
    SpreadImageRequest,
)
from swarm_api.node_images_pb2 import FetchImageRequest
from swarm_api.objects_pb2 import Config, Service, Task
from swarm_api.transfers_pb2 import ReadTransferRequest, TransferSource
from swarm_api.types_pb2 import (
    NODE_ROLE_MANAGER,
    NODE_STATE_DOWN,
    TASK_STATE_PREPARING,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
)
from swarm_manager.errors import DeniedError, NotFoundError, RefusedError, UnavailableError
from swarm_manager.relay import image_sources
from swarm_manager.relay import images as image_rpcs
from swarm_manager.relay.images import MAX_OFFERS_TO_NODE, ImageRpcs
from swarm_manager.relay.transfers import TransferRpcs, located
from swarm_manager.rpc.auth import LOCAL_ADMIN, WORKER, Caller, set_caller

from tests.unit.manager.stores import cluster, furnished, node

GOOD, EVIL, SILENT = f"sha256:{'a' * 64}", f"sha256:{'e' * 64}", "silent"
DIES, HANGS, CHATTERS = "dies", "hangs", "chatters"
PINNED = f"web:sha256-{'a' * 64}"


class Nodes:
    """A manager m1 and workers w1 to w3, each of which has one image under every name, or none."""

    def __init__(self, *objects: Any, **images: str) -> None:
        self.images = images
        self.listed: list[Image] = []
        self.audited: list[bytes] = []
        self.look_ups = 0
        self.store = furnished(cluster(), node("m1", NODE_ROLE_MANAGER), *map(node, ("w1", "w2", "w3")), *objects)
        self.rpcs = ImageRpcs(self.store, self, self._record)

    async def _record(self, records: list[bytes]) -> None:
        self.audited += records

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes, None]:
        request = await anext(requests)
        if self.images.get(node_id) == DIES:
            down = node(node_id)
            down.status.state = NODE_STATE_DOWN
            self.store.put(down)
        if self.images.get(node_id) in (SILENT, DIES):
            raise UnavailableError("Lost it.")
        if self.images.get(node_id) == HANGS:
            await asyncio.Future()
        while self.images.get(node_id) == CHATTERS and method == "FetchImage":
            yield ImageProgress(text="almost " * 1000).SerializeToString()
            await asyncio.sleep(0)
        if method == "LookUpImage":
            self.look_ups += 1
            yield ImageOnNode(id=self.images.get(node_id)).SerializeToString()
        elif method == "ListImages":
            yield NodeImages(images=self.listed).SerializeToString()
        elif method == "OfferImage":
            yield TransferSource(ticket="t", node_id="forged").SerializeToString()
        elif method == "FetchImage":
            for source in FetchImageRequest.FromString(request).sources:
                self.images[node_id] = self.images[source.node_id]
        else:
            yield request

    def finding(self, reader: str, name: str, *, everywhere: bool = True) -> Any:
        set_caller(Caller(WORKER, reader), "FindImage")
        return aclosing(self.rpcs.FindImage(FindImageRequest(name=name, everywhere=everywhere)))


def task(node_id: str, image: str, state: int = TASK_STATE_PREPARING) -> Task:
    spec = {"container": {"image": image}}
    return Task(
        id=node_id + image, node_id=node_id, spec=spec, status={"state": state}, desired_state=TASK_STATE_RUNNING
    )


@pytest.mark.parametrize(
    ("name", "images", "trust", "sources"),
    [
        ("web", {"w1": GOOD, "w2": GOOD}, "WORKERS", ["w1", "w2"]),
        ("docker.io/library/web", {"m1": GOOD, "w1": EVIL, "w2": EVIL}, "FULL", ["m1"]),
        (PINNED, {"w1": EVIL, "w2": GOOD}, "FULL", ["w2"]),
        (PINNED, {"w1": EVIL}, "NONE", []),
        (f"web:sha256-{'e' * 64}", {"m1": GOOD, "w1": EVIL}, "FULL", ["m1"]),  # the digest of a registry's manifest
        (f"web@{GOOD}", {"w1": EVIL}, "NONE", []),
        ("web", {"w1": EVIL, "w2": GOOD}, "NONE", []),
        ("web", {"w1": EVIL, "m1": SILENT}, "NONE", []),
        ("web", {"w1": GOOD, "w2": DIES}, "WORKERS", ["w1"]),
        ("registry.example/web", {"w1": EVIL}, "NONE", []),
        ("web", {"w1": "../../etc"}, "NONE", []),
    ],
)
async def test_whose_word_counts_for_a_name(name: str, images: dict[str, str], trust: str, sources: list[str]) -> None:
    async with Nodes(task("w3", name), **images).finding("w3", name) as answers:
        found = await anext(answers)
    assert FindImageResponse.Trust.Name(found.trust) == f"TRUST_{trust}"
    if sources:
        assert (found.id, sorted(source.node_id for source in found.sources)) == (GOOD, sources)


@pytest.mark.parametrize(("reported", "trust"), [(GOOD, "WORKERS"), (EVIL, "NONE")])
@pytest.mark.parametrize("down", ["m1", "w2"])
async def test_a_node_that_is_down_contradicts_by_its_last_report(down: str, reported: str, trust: str) -> None:
    nodes = Nodes(task("w3", "web"), w1=GOOD, **{down: SILENT})
    lost = node(down)
    lost.status.state = NODE_STATE_DOWN
    lost.description.images.add(names=["web:latest"], id=id_bytes(reported))
    nodes.store.put(lost)
    async with nodes.finding("w3", "web") as answers:
        found = await anext(answers)
    assert FindImageResponse.Trust.Name(found.trust) == f"TRUST_{trust}"
    assert ("have different images" in found.summary) == (trust == "NONE")


@pytest.mark.parametrize(
    ("used", "names", "removed", "is_refused"),
    [
        ("web", ["web:latest"], "web", True),
        ("web", ["web:latest"], GOOD, True),
        ("web", ["web:latest"], "a" * 12, True),
        ("web", ["web:latest"], "aaaa", False),
        ("web", ["web:latest"], "sha256:aaaa", False),
        ("web", ["web:latest"], f"sha256:{'a' * 12}", True),
        ("web", ["web:latest"], f"web@{EVIL}", True),
        (GOOD, ["web:latest"], "web", True),
        (GOOD, ["web:1", "web:latest"], "web", False),
        ("web", ["web:1", "web:latest"], "web:1", False),
        ("other", ["web:latest"], GOOD, False),
    ],
)
async def test_an_image_of_a_service_is_not_removed_under_any_name(
    used: str, names: list[str], removed: str, is_refused: bool
) -> None:
    nodes = Nodes(Service(id="s1", spec={"annotations": {"name": "shop"}, "task": {"container": {"image": used}}}))
    nodes.listed = [Image(id=GOOD, engine_id=GOOD, names=names, digests=[f"web@{EVIL}"])]
    set_caller(LOCAL_ADMIN, "RemoveImage")
    with pytest.raises(RefusedError, match=r"in use by .*shop") if is_refused else nullcontext():
        await nodes.rpcs.RemoveImage(RemoveImageRequest(image=ImageOnNode(node_id="w1", name=removed)))


@pytest.mark.parametrize("name", ["others", "ended", GOOD])
async def test_a_worker_is_refused_images_that_none_of_its_tasks_names(name: str) -> None:
    nodes = Nodes(task("w1", "others"), task("w3", "own"), task("w3", "ended", TASK_STATE_REJECTED), w1=GOOD)
    with pytest.raises(DeniedError):
        async with nodes.finding("w3", name) as answers:
            await anext(answers)


async def test_a_relayed_read_is_in_the_name_of_its_caller() -> None:
    nodes = Nodes()
    set_caller(Caller(WORKER, "w3"), "ReadTransfer")
    relayed = TransferRpcs(nodes.store, nodes).ReadTransfer(ReadTransferRequest(node_id="w1", reader_id="w2"))
    assert [ReadTransferRequest.FromString(one).reader_id async for one in relayed] == ["w3"]


async def test_one_node_pulls_and_the_others_wait_for_its_layers() -> None:
    nodes = Nodes(task("w1", "web"), task("w2", "web"))

    async def second() -> Any:
        async with nodes.finding("w2", "web", everywhere=False) as answers:
            return await anext(answers)

    async with nodes.finding("w1", "web", everywhere=False) as answers:
        assert not (await anext(answers)).sources
        waiting = asyncio.create_task(second())
        assert not (await asyncio.wait([waiting], timeout=0.05))[0]
        nodes.images["w1"] = GOOD
    assert [source.node_id for source in (await waiting).sources] == ["w1"]
    assert (await second()).sources, "also for a node that asks before the first has reported its images"


async def test_nodes_that_search_at_once_share_the_answers_of_all_nodes() -> None:
    readers = [f"r{number}" for number in range(50)]
    nodes = Nodes(*map(node, readers), *(task(reader, "web") for reader in readers), w1=GOOD)

    async def search(reader: str) -> Any:
        async with nodes.finding(reader, "web") as answers:
            return await anext(answers)

    assert {found.id for found in await asyncio.gather(*map(search, readers))} == {GOOD}
    assert nodes.look_ups == len(nodes.store.snapshot.nodes)
    nodes.images.update(w1=EVIL, r0=GOOD)
    assert (await search("r0")).id == EVIL, "a later search asks again, and is not told of its own copy"


async def test_a_node_cannot_keep_any_number_of_offers_open() -> None:
    nodes = Nodes(task("w3", "web"), w1=GOOD)
    async with AsyncExitStack() as searches:
        for _ in range(MAX_OFFERS_TO_NODE):
            await anext(last := await searches.enter_async_context(nodes.finding("w3", "web")))
        another = asyncio.ensure_future(anext(await searches.enter_async_context(nodes.finding("w3", "web"))))
        assert not (await asyncio.wait([another], timeout=0.1))[0]
        await last.aclose()
        assert (await another).id == GOOD


async def test_pulls_without_offers_hold_up_no_other_image() -> None:
    nodes = Nodes(task("w3", "web"))
    async with AsyncExitStack() as searches:
        for _ in range(MAX_OFFERS_TO_NODE + 1):
            assert not (await anext(await searches.enter_async_context(nodes.finding("w3", "web")))).sources


async def test_a_node_waits_for_a_manager_that_has_its_image_and_does_not_answer() -> None:
    nodes, manager = Nodes(task("w3", "web"), m1=SILENT), node("m1", NODE_ROLE_MANAGER)
    manager.description.images.add(names=["web:latest"], id=id_bytes(GOOD))
    nodes.store.put(manager)
    async with nodes.finding("w3", "web", everywhere=False) as answers:
        with pytest.raises(UnavailableError, match="host-m1 has the image"):
            await anext(answers)


async def test_a_node_waits_for_a_built_image_while_its_holder_is_up_and_silent() -> None:
    nodes, holder = Nodes(task("w3", PINNED), w1=SILENT), node("w1")
    holder.description.images.add(names=[PINNED], id=id_bytes(GOOD))
    nodes.store.put(holder)
    async with nodes.finding("w3", PINNED) as answers:
        with pytest.raises(UnavailableError, match="host-w1 has the image"):
            await anext(answers)

    holder.status.state = NODE_STATE_DOWN
    nodes.store.put(holder)
    async with nodes.finding("w3", PINNED) as answers:
        assert "it is only on host-w1" in (await anext(answers)).summary


async def test_a_node_that_never_lists_its_images_does_not_hold_up_a_removal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(image_sources, "ANSWER_TIMEOUT_S", 0.01)
    set_caller(LOCAL_ADMIN, "RemoveImage")
    with pytest.raises(UnavailableError, match="host-w1 did not list"):
        await Nodes(w1=HANGS).rpcs.RemoveImage(RemoveImageRequest(image=ImageOnNode(node_id="w1", name="web")))


def test_a_sender_cannot_make_the_list_of_sources_too_large_for_its_reader() -> None:
    assert located(Nodes().store.snapshot, "w1", TransferSource(ticket="t" * 2**21)).ByteSize() < 1000


async def test_many_nodes_get_an_image_a_few_for_each_that_has_it() -> None:
    readers = [f"r{number}" for number in range(20)]
    nodes = Nodes(*map(node, readers), *(task(reader, "web") for reader in readers))
    searches: asyncio.Queue[tuple[str, FindImageResponse, asyncio.Event]] = asyncio.Queue()

    async def search(reader: str) -> None:
        async with nodes.finding(reader, "web", everywhere=False) as answers:
            searches.put_nowait((reader, await anext(answers), done := asyncio.Event()))
            await done.wait()
            nodes.images[reader] = GOOD

    rounds = []
    async with asyncio.TaskGroup() as group:
        for reader in readers:
            group.create_task(search(reader))
        while sum(map(len, rounds)) < len(readers):
            for _ in range(200):  # the nodes answer without waiting
                await asyncio.sleep(0)
            rounds.append([searches.get_nowait() for _ in range(searches.qsize())])
            for _, _, done in rounds[-1]:
                done.set()
    assert list(map(len, rounds)) == [1, 4, 15]
    assert len({source.node_id for _, found, _ in rounds[-1] for source in found.sources}) > 1


async def test_an_image_is_spread_by_its_id_to_all_nodes_that_answer() -> None:
    nodes = Nodes(w1=GOOD, w2=EVIL, w3=SILENT)
    set_caller(LOCAL_ADMIN, "SpreadImage")
    with pytest.raises(NotFoundError, match="different images"):
        await anext(nodes.rpcs.SpreadImage(SpreadImageRequest(name="web")))
    answers = nodes.rpcs.SpreadImage(SpreadImageRequest(name="web", id=GOOD))
    assert {one.node: one.error async for one in answers if one.error} == {"host-w3": "Lost it."}
    assert nodes.images["m1"] == nodes.images["w2"] == GOOD
    assert b"web:latest" in nodes.audited[0]


async def test_workers_that_hang_keep_no_other_node_from_an_image(monkeypatch: pytest.MonkeyPatch) -> None:
    """They answer no question, and keep three of the four turns."""
    monkeypatch.setattr(image_sources, "ANSWER_TIMEOUT_S", 3600)
    nodes = Nodes(node("w4"), m1=GOOD, w1=HANGS, w2=HANGS, w3=HANGS)
    set_caller(LOCAL_ADMIN, "SpreadImage")
    async with asyncio.timeout(10), aclosing(nodes.rpcs.SpreadImage(SpreadImageRequest(name="web", id=GOOD))) as spread:
        assert {(await anext(spread)).node for _ in range(2)} == {"host-m1", "host-w4"}
    assert nodes.images["w4"] == GOOD


async def test_a_push_ends_though_a_worker_reports_progress_forever(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(image_rpcs, "FETCH_TIMEOUT_S", 0.2, raising=False)
    monkeypatch.setattr(image_rpcs, "_MIN_PROGRESS_INTERVAL_S", 3600, raising=False)
    set_caller(LOCAL_ADMIN, "SpreadImage")
    spread = Nodes(m1=GOOD, w1=CHATTERS).rpcs.SpreadImage(SpreadImageRequest(name="web", id=GOOD))
    async with asyncio.timeout(10):
        progress, last = [one async for one in spread if one.node == "host-w1"]
    assert len(progress.text) <= MAX_PROBLEM_LENGTH and "took more than" in last.error


async def test_a_push_ends_when_a_worker_reports_nothing(monkeypatch):
    monkeypatch.setattr(image_rpcs, "_FETCH_SILENCE_S", 0.2)
    set_caller(LOCAL_ADMIN, "SpreadImage")
    spread = Nodes(m1=GOOD, w1=HANGS).rpcs.SpreadImage(SpreadImageRequest(name="web", id=GOOD))
    async with asyncio.timeout(60):
        (last,) = [one async for one in spread if one.node == "host-w1"]
    assert "no progress" in last.error


async def test_images_of_earlier_versions_are_kept() -> None:
    nodes = Nodes()
    for container in ({"image": "web:1", "image_pin": f"web:1@{GOOD}"}, {"image": "web:2"}, {"image": "web"}):
        nodes.store.put(Service(id="s1", spec={"annotations": {"name": "web"}, "task": {"container": container}}))
    kept = await nodes.rpcs.ListKeptImages(ImageNames(names=["web:latest", "web:0", PINNED]))
    assert kept.names == ["web:latest", PINNED]


async def test_the_image_of_a_service_that_is_down_is_awaited() -> None:
    nodes, container = Nodes(), {"image": "web:1", "image_pin": f"web:1@{GOOD}"}
    service = Service(spec={"annotations": {"name": "web"}, "task": {"container": container}})
    nodes.store.put(Config(id="c1", spec=down_note_spec(service)))
    answer = await nodes.rpcs.ListKeptImages(ImageNames(names=["web:0", PINNED, GOOD]))
    assert set(answer.awaited) == {PINNED, GOOD}
    assert not answer.names

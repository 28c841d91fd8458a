"""Pushes, transfers, builds, backups and restores, with the workers' own code, when a leader dies or a node lies."""

import asyncio
import io
import json
import tarfile
import threading
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator
from contextlib import AsyncExitStack, aclosing
from itertools import count
from pathlib import Path

import grpc
import pytest
from swarm_api.builds_pb2 import BuildImageRequest, BuildStart
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.builds import build_image
from swarm_api.client.client import Client
from swarm_api.client.errors import PreconditionError
from swarm_api.images.image_archive import PIECE_BYTES, loadable
from swarm_api.images.image_names import digest_of, id_bytes, pinned_name
from swarm_api.transfers_pb2 import TransferSource
from swarm_manager.relay import volumes as volume_rpcs
from swarm_manager.rpc.auth import LOCAL_ADMIN, WORKER, Caller
from swarm_manager.rpc.status import StatusError
from swarm_worker.images.supply import Supply
from swarm_worker.rpc import builds as build_rpcs
from swarm_worker.tasks.runtime import UnavailableError
from swarm_worker.transfers import service as transfers

from tests.unit.cli.conftest import Run
from tests.unit.nameless_files import nameless_files_in
from tests.unit.nodes_with_volumes import Node, NodesWithVolumes
from tests.unit.served_cluster import ServedCluster, Server, in_background
from tests.unit.worker.image_engine import Content, MemoryEngine
from tests.unit.worker.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.timeout(120), pytest.mark.rest]

WEB = Content(bytes(2 * PIECE_BYTES + 1))
OWN = [("grpc.use_local_subchannel_pool", 1)]  # a channel does not inherit the back-off of the one before


class Leader:
    """A manager that dies at a step of its calls to nodes: before each request and each answer, and at their end."""

    def __init__(self, cluster: ServedCluster, address: str) -> None:
        self.nodes = NodesWithVolumes()
        self.has_died = False
        self.address, self.caller = address, LOCAL_ADMIN
        self._cluster = cluster
        self._steps_left = -1
        self._calls = 0
        self._successor: threading.Thread | None = None
        self.server = self._serve()

    def deaths(self) -> Iterator[int]:
        """Have it die at the first step, then at the second, until the work has no more."""
        for number in count():
            self._steps_left, self.has_died = number, False
            yield number
            if not self.has_died:
                assert number > 3
                return

    def settle(self) -> None:
        """Wait until the next leader answers, and the nodes have noticed the end of the calls."""
        if self._successor is not None:
            self._successor.join()
        self._steps_left, self._successor = -1, None
        in_background(until(lambda: not self._calls)).result()

    def is_last_step(self) -> bool:
        self._steps_left -= 1
        if self._steps_left == -1:
            self.has_died, self._successor = True, threading.Thread(target=self._replace)
            self._successor.start()
        return self._steps_left == -1

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes, None]:
        self._calls += 1
        try:
            async with aclosing(self.nodes.call(node_id, method, self._stepped(requests))) as answers:
                async for answer in self._stepped(answers):
                    yield answer
        finally:
            self._calls -= 1

    async def _stepped(self, messages: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        async for message in messages:
            await self._step()
            yield message
        await self._step()

    async def _step(self) -> None:
        if self.is_last_step():
            await asyncio.Future()

    def _replace(self) -> None:
        self.server.stop()
        self.server = self._serve()

    def _serve(self) -> Server:
        async def authenticate(_: object) -> Caller:
            return self.caller

        return Server(self._cluster, self.address, authenticate=authenticate)


class Engine(MemoryEngine):
    """Has WEB's files, and checks those that it gets."""

    def __init__(self, archive: Path) -> None:
        super().__init__()
        self._archive = archive

    def save(self, engine_id: str) -> Iterator[bytes]:
        yield self._archive.read_bytes()

    def load(self, archive: Iterable[bytes]) -> str:
        whole = b"".join(archive)
        assert whole == self._archive.read_bytes()
        return super().load([whole])

    def clear(self) -> None:
        self.layers.clear()
        self.names.clear()


@pytest.fixture
def cluster() -> ServedCluster:
    return ServedCluster()


@pytest.fixture
def engines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Engine]:
    """By node. This machine's docker has WEB under every name."""
    (tmp_path / "layer").write_bytes(WEB.layer)
    (archive := tmp_path / "web.tar").write_bytes(
        b"".join(loadable(WEB.config, {digest_of(WEB.layer): tmp_path / "layer"}))
    )
    (tmp_path / "docker").write_text(f"#!/bin/sh\ncase $1 in save) /bin/cat {archive};; *) echo {WEB.id};; esac\n")
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    return {name: Engine(archive) for name in ("n1", "n2")}


@pytest.fixture(autouse=True)
def leader(
    cluster: ServedCluster,
    engines: dict[str, Engine],
    tmp_path: Path,
    tmp_path_factory: pytest.TempPathFactory,
    monkeypatch: pytest.MonkeyPatch,
) -> Iterator[Leader]:
    (tmp_path / "run").mkdir()
    found = Leader(cluster, f"unix:{tmp_path}/run/manager.sock")
    for name, engine in engines.items():
        node = cluster.node(name) if name == "n1" else cluster.add_node(name)
        node.status.address = "127.0.0.1"
        cluster.put(node)
        found.nodes[name] = Node(name, tmp_path_factory.mktemp(name), engine, WEB)
        in_background(found.nodes[name].start()).result()
    monkeypatch.setattr(cluster.nodes, "call", found.call)
    yield found
    found.server.stop()
    for one in found.nodes.values():
        in_background(one.stop()).result()


@pytest.fixture
def data(swarm: Run, leader: Leader) -> Path:
    """The folder of the volume db on n2, whose file `old` takes several chunks."""
    swarm("volume", "create", "db")
    swarm("volume", "move", "db", "n2")
    (leader.nodes["n2"].create("db") / "old").write_bytes(b"o" * 2**20)
    return leader.nodes["n2"].data("db")


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The working folder, with a service to build."""
    (folder := tmp_path / "shop").mkdir()
    (folder / "compose.yaml").write_text("services: {web: {build: .}}")
    (folder / "Dockerfile").write_text("FROM scratch")
    monkeypatch.chdir(folder)
    return folder


def run(swarm: Run, leader: Leader, *words: str) -> bool:
    """Whether a command succeeds; if not, it says why in our own words."""
    done = swarm(*words)
    leader.settle()
    assert not done.code or (leader.has_died and "Unexpected" not in done.err), done.err
    return not done.code


def contents(folder: Path) -> dict[str, bytes]:
    return {one.name: one.read_bytes() for one in folder.iterdir()}


def test_a_push_loses_the_leader_at_each_step(swarm: Run, leader: Leader, engines: dict[str, Engine]) -> None:
    for _ in leader.deaths():
        if not run(swarm, leader, "image", "push", "web:1"):
            assert swarm("image", "push", "web:1").code == 0
        for name, engine in engines.items():
            assert engine.names == {"web:1": WEB.id}
            assert [one.is_managed for one in leader.nodes[name].images.service.store.all()] == [True]
            assert not list(leader.nodes[name].images.service.store.incoming.iterdir())
            engine.clear()


def test_a_transfer_loses_the_leader_at_each_step(
    cluster: ServedCluster, swarm: Run, leader: Leader, engines: dict[str, Engine], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each piece that arrives is a step, too. The registry, which may have another image, is never asked."""
    (manager := cluster.node("n1")).description.images.add(names=["web:1"], id=id_bytes(WEB.id))
    cluster.put(manager)
    assert swarm("service", "create", "-d", "--constraint", "node.hostname==n2", "web:1").code == 0
    engines["n1"].put(WEB, "web:1")  # only now, so that the service is not pinned
    leader.caller, reader = Caller(WORKER, "n2"), leader.nodes["n2"]
    read = reader.transfers.read

    async def stepped_read(source: TransferSource, part: str, offset: int) -> AsyncGenerator[bytes, None]:
        async with aclosing(read(source, part, offset)) as pieces:
            async for piece in pieces:
                if leader.is_last_step():
                    await asyncio.to_thread(leader.settle)
                yield piece

    async def pull() -> None:
        raise AssertionError("the registry is asked")

    def supply() -> None:
        search = Supply(reader.images.service, lambda: grpc.aio.insecure_channel(leader.address, OWN), "web:1", print)
        try:
            in_background(search.run(pull, trusts_workers=True)).result()
        finally:
            leader.settle()

    monkeypatch.setattr(reader.transfers, "read", stepped_read)
    monkeypatch.setattr(transfers, "RETRY_FOR_S", 0)
    for _ in leader.deaths():
        try:
            supply()
        except UnavailableError:  # the task stays, and tries again
            supply()
        assert engines["n2"].names == {"web:1": WEB.id}
        engines["n2"].clear()


def test_a_build_loses_the_leader_at_each_step(
    swarm: Run, leader: Leader, engines: dict[str, Engine], project: Path
) -> None:
    for _ in leader.deaths():
        if not run(swarm, leader, "build"):
            assert swarm("build").code == 0
        assert engines["n2"].names[pinned_name("shop-web", WEB.id)] == WEB.id
        assert [one.is_managed for one in leader.nodes["n2"].images.service.store.all()] == [True]
        in_background(until(lambda: not list(leader.nodes["n2"].folder.glob("build-*/")))).result()
        engines["n2"].clear()


def test_the_context_of_an_interrupted_build_is_deleted(leader: Leader) -> None:
    node = leader.nodes["n2"]

    async def requests() -> AsyncIterator[bytes]:
        yield BuildImageRequest(start=BuildStart(service="web", image="web")).SerializeToString()
        yield BuildImageRequest(context=b"the first half").SerializeToString()
        await asyncio.Future()

    async def interrupt() -> None:
        build = asyncio.ensure_future(anext(leader.nodes.call("n2", "BuildImage", requests())))
        await until(lambda: nameless_files_in(node.folder))
        build.cancel()
        await until(lambda: not nameless_files_in(node.folder))

    in_background(interrupt()).result()


def test_a_backup_loses_the_leader_at_each_step(swarm: Run, leader: Leader, data: Path, tmp_path: Path) -> None:
    (folder := tmp_path / "backups").mkdir()
    for _ in leader.deaths():
        (folder / "db.tgz").write_bytes(b"earlier")
        if not run(swarm, leader, "volume", "backup", "--force", "db", str(folder / "db.tgz")):
            assert contents(folder) == {"db.tgz": b"earlier"}
            assert swarm("volume", "backup", "--force", "db", str(folder / "db.tgz")).code == 0
        with tarfile.open(folder / "db.tgz") as saved:
            assert (saved.extractfile("./old") or io.BytesIO()).read() == b"o" * 2**20


def test_a_restore_loses_the_leader_at_each_step(swarm: Run, leader: Leader, data: Path, tmp_path: Path) -> None:
    swarm("volume", "backup", "db", file := str(tmp_path / "db.tgz"))
    saved = contents(data)
    for _ in leader.deaths():
        (data / "old").rename(data / "later")
        before = contents(data)
        if not run(swarm, leader, "volume", "restore", "--force", "db", file):
            assert contents(data) in (before, saved)
            assert list(data.parent.iterdir()) == [data]
            assert swarm("volume", "restore", "--force", "db", file).code == 0
        assert contents(data) == saved


def test_a_push_does_not_depend_on_a_worker_that_claims_the_image(
    swarm: Run, leader: Leader, engines: dict[str, Engine]
) -> None:
    engines["n2"].put(WEB)
    assert "sent 0 MB to n1" in swarm("image", "push", "web:1").err
    assert [one.names for one in engines.values()] == [{"web:1": WEB.id}] * 2
    assert "sent" not in swarm("image", "push", "web:2").err


def test_a_push_of_a_name_without_a_tag_sends_no_other_tag(
    swarm: Run, engines: dict[str, Engine], tmp_path: Path
) -> None:
    """Given a repository, `docker save` writes the images of all its tags."""
    older = Content(b"older")
    (tmp_path / "layer").write_bytes(older.layer)
    (tmp_path / "all.tar").write_bytes(b"".join(loadable(older.config, {digest_of(older.layer): tmp_path / "layer"})))
    saves = f"save/web) /bin/cat {tmp_path}/all.tar;; save/*) /bin/cat {tmp_path}/web.tar;;"
    (tmp_path / "docker").write_text(f"#!/bin/sh\ncase $1/$2 in {saves} *) echo {WEB.id};; esac\n")
    assert swarm("image", "push", "web").code == 0
    assert [list(engine.names.values()) for engine in engines.values()] == [[WEB.id]] * 2


def test_a_node_that_never_counts_does_not_hold_up_the_sizes(
    swarm: Run, leader: Leader, data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def hang(_: object) -> None:
        await asyncio.Future()

    swarm("volume", "create", "other")
    swarm("volume", "move", "other", "n2")
    monkeypatch.setattr(leader.nodes["n2"].service, "MeasureVolume", hang)
    monkeypatch.setattr(volume_rpcs, "MEASURE_TIMEOUT_S", 0.05, raising=False)
    sizes = json.loads(swarm("volume", "ls", "--size", "--format", "json").out)
    assert ["in time" in one["error"] for one in sizes] == [True, True]


def test_a_client_learns_that_a_busy_node_may_build_later(leader: Leader, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(build_rpcs, "MAX_BUILDS", 0)
    start = BuildStart(service="shop_web", image="web", node="n2")
    with (
        Client(Access((Endpoint(leader.address),))) as client,
        pytest.raises(PreconditionError, match="builds already") as raised,
    ):
        list(build_image(client.connection, start, (), lambda _: b""))
    assert raised.value.remedy is not None
    assert raised.value.remedy.rpc == "BuildImage"


def test_a_node_runs_few_builds_and_no_namespace_takes_them_all(leader: Leader) -> None:
    async def requests(service: str) -> AsyncIterator[bytes]:
        yield BuildImageRequest(start=BuildStart(service=service, image="web")).SerializeToString()
        yield BuildImageRequest(context=bytes(2 * tarfile.BLOCKSIZE)).SerializeToString()
        yield BuildImageRequest(context=b"").SerializeToString()

    async def build() -> None:
        async def begin(service: str) -> AsyncGenerator[bytes, None]:
            answers = leader.nodes.call("n2", "BuildImage", requests(service))
            await anext(await builds.enter_async_context(aclosing(answers)))
            return answers

        async with AsyncExitStack() as builds:
            first, _ = await begin("shop_web"), await begin("shop_eu_web")
            with pytest.raises(StatusError, match="2 builds of shop"):
                await begin("shop_db")
            await begin("blog_web")
            await begin("wiki_web")
            with pytest.raises(StatusError, match="4 builds already"):
                await begin("mail_web")
            await first.aclose()
            await begin("shop_db")

    in_background(build()).result()

"""A node removes only the images that the cluster brought to it."""

from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any, cast

import pytest
from swarm_api.images_pb2 import Image, ImageOnNode
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import TASK_STATE_RUNNING
from swarm_worker.config import Config
from swarm_worker.images.garbage import collect, garbage
from swarm_worker.images.store import ImageStore
from swarm_worker.node.images import Images

from tests.unit.worker.image_engine import Content, MemoryEngine, service_of
from tests.unit.worker.story import make_task
from tests.unit.worker.test_agent import at_work
from tests.unit.worker.waiting import until

WEB, OTHER = Content(b"web"), Content(b"other")
PINNED = f"web:sha256-{'a' * 64}"


async def collect_all(store: ImageStore, *kept: str, meanwhile: Callable[[], object] = lambda: None) -> None:
    """Collect as if every image were too old; `meanwhile` happens while the managers are asked."""

    async def kept_of(_: list[str]) -> tuple[str, ...]:
        meanwhile()
        return kept

    await collect(store, kept_of, max_age_s=-1, limit_bytes=0)


async def test_what_the_cluster_brought_goes_when_no_service_names_it(tmp_path: Path) -> None:
    images = service_of(engine := MemoryEngine(), tmp_path)
    engine.put(WEB, PINNED)
    await images.adopt(PINNED)
    images.store.name(WEB.id, "web")
    await collect_all(images.store, PINNED)
    assert list(engine.layers) == [WEB.id]
    await collect_all(service_of(engine, tmp_path).store)  # after a restart of the worker
    assert not engine.layers


@pytest.mark.parametrize("own", ["mine:1", "web:latest"])
async def test_an_own_image_stays_when_the_cluster_builds_or_pulls_the_same(tmp_path: Path, own: str) -> None:
    images = service_of(engine := MemoryEngine(), tmp_path)
    engine.put(WEB, own, PINNED)
    await images.adopt(PINNED)
    images.store.name(WEB.id, "web")
    await collect_all(images.store)
    assert engine.names.get(own) == WEB.id


def test_the_image_of_a_stack_that_is_down_goes_last_and_only_for_room() -> None:
    awaited, other = Image(names=[PINNED], size_bytes=10), Image(names=["other:1"], size_bytes=10)
    unused = [(9e6, awaited), (9e3, other)]
    assert list(garbage(unused, 1, 100, [PINNED])) == [other]
    assert list(garbage(unused, 1e9, 10, [PINNED])) == [other]
    assert list(garbage(unused, 1e9, 0, [PINNED])) == [other, awaited]


async def test_a_collection_spares_what_a_deploy_will_take(tmp_path: Path) -> None:
    images = service_of(engine := MemoryEngine(), tmp_path)
    for content, name in ((WEB, PINNED), (OTHER, "other:1")):
        engine.put(content, name)
        await images.adopt(name)

    async def answer(wanted: set[str], names: list[str]) -> set[str]:
        return wanted.intersection(names)

    await collect(images.store, partial(answer, set()), -1, 2**40, partial(answer, {PINNED}))
    assert list(engine.layers) == [WEB.id]


async def test_a_node_tells_its_own_pull_from_a_persons_tag(tmp_path: Path) -> None:
    engine = MemoryEngine()

    async def pull() -> None:
        engine.put(WEB, "web:latest")

    await service_of(engine, tmp_path).adopt_pulled("web", pull)
    restarted = service_of(engine, tmp_path)
    assert (await restarted.LookUpImage(ImageOnNode(name="web:latest"))).is_pulled
    engine.put(OTHER, "web:latest")
    assert not (await restarted.LookUpImage(ImageOnNode(name="web:latest"))).is_pulled


async def test_an_image_stays_that_someone_names_while_it_is_in_use(tmp_path: Path) -> None:
    images = service_of(engine := MemoryEngine(), tmp_path)
    engine.put(WEB, PINNED)
    await images.adopt(PINNED)
    await collect_all(images.store, PINNED, meanwhile=lambda: engine.tag(WEB.id, "mine:1"))
    await collect_all(images.store)
    assert engine.names.get("mine:1") == WEB.id


async def test_an_image_stays_that_takes_the_name_of_garbage_during_a_collection(tmp_path: Path) -> None:
    images = service_of(engine := MemoryEngine(), tmp_path)
    engine.put(WEB)
    await images.adopt(WEB.id)
    images.store.name(WEB.id, "web")
    await collect_all(images.store, meanwhile=lambda: engine.put(OTHER, "web"))
    assert engine.names == {"web:latest": OTHER.id}


async def test_an_image_stays_that_is_pushed_again_while_older_garbage_is_removed(tmp_path: Path) -> None:
    class Busy(MemoryEngine):
        def remove(self, image: Image) -> None:
            super().remove(image)
            if image.engine_id == OTHER.id:
                images.store.name(WEB.id, "web")

    images = service_of(engine := Busy(), tmp_path)
    for content, name in ((OTHER, "other"), (WEB, "web")):
        engine.put(content, name)
        await images.adopt(name)
    await collect_all(images.store)
    assert engine.names == {"web:latest": WEB.id}


@pytest.mark.parametrize(("limit_bytes", "removed"), [(99, "a"), (20, "ab"), (0, "abc")])
def test_garbage_is_too_old_or_too_much_but_never_new(limit_bytes: int, removed: str) -> None:
    unused = [
        (hours * 3600, Image(id=name, size_bytes=10)) for name, hours in {"c": 2, "a": 30, "d": 0, "b": 9}.items()
    ]
    assert "".join(image.id for image in garbage(unused, 24 * 3600, limit_bytes)) == removed


async def test_what_is_pulled_for_each_task_goes_unless_it_was_here_before(tmp_path: Path) -> None:
    """A pull that finds the user's own image up to date does not make it the cluster's."""

    async def provide_by_pull(name: str, pull: Callable[[], Awaitable[None]], progress: Callable[[str], None]) -> None:
        async def pull_into_engine() -> None:
            await pull()
            engine.put(registry[name], name)

        await images.provide_by_pull(name, pull_into_engine, progress)

    images = Images(Config(), cast("Any", None), cast("Any", None), cast("Any", None))
    images.service = service_of(engine := MemoryEngine(), tmp_path)
    registry = {"remote/web": WEB, "remote/own": OTHER}
    engine.put(OTHER, "remote/own")
    async with at_work(tmp_path, provide_by_pull=provide_by_pull) as worker:
        tasks = [make_task("t1"), make_task("t2")]
        for task, name in zip(tasks, registry, strict=True):
            task.spec.container.image, task.spec.container.pull_policy = name, ContainerSpec.PULL_POLICY_ALWAYS
        worker.assign(*tasks)
        await until(lambda: {worker.state("t1"), worker.state("t2")} == {TASK_STATE_RUNNING})
    assert len(engine.layers) == 2
    await collect_all(images.service.store)
    assert engine.names == {"remote/own:latest": OTHER.id}

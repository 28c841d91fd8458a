"""A task that is pinned to the id of a manager's image starts although no other node supplies that image."""

import io
import json
import tarfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, cast

import pytest
from swarm_api.images.image_archive import loadable
from swarm_api.images.image_names import digest_of, make_pin, pinned_name
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import TASK_STATE_REJECTED, TASK_STATE_RUNNING, RegistrySource
from swarm_worker.config import Config
from swarm_worker.engine.folders import Storage
from swarm_worker.node.images import Images
from swarm_worker.tasks.runtime import RefusedError

from tests.unit.worker.fakes import FakeEngine
from tests.unit.worker.image_engine import Content, MemoryEngine, layer_with, service_of
from tests.unit.worker.story import make_task
from tests.unit.worker.test_agent import at_work
from tests.unit.worker.waiting import until

WANTED, OTHER = Content(layer_with("wanted")), Content(layer_with("other"))
TAG, MANIFEST = "nginx:1", digest_of(b"manifest")


class ContainerdImages(MemoryEngine):
    """Knows its only image by the digest of the manifest, and tells the id only in an export."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self._layer = folder / "layer"

    def put(self, content: Content, *names: str) -> None:
        self._layer.write_bytes(content.layer)
        self.layers[MANIFEST] = [digest_of(content.layer)]
        self.names.update(dict.fromkeys(names, MANIFEST))

    def storage(self) -> Storage:
        return Storage(is_containerd=True, folder=None)

    def save(self, engine_id: str) -> Iterator[bytes]:
        return loadable(Content(self._layer.read_bytes()).config, {self.layers[engine_id][0]: self._layer})


class HollowImages(ContainerdImages):
    """Its pull has left out a layer, so its export has only the index."""

    def save(self, _engine_id: str) -> Iterator[bytes]:
        index = json.dumps([{"Config": f"blobs/{Content(self._layer.read_bytes()).id.replace(':', '/')}"}]).encode()
        (header := tarfile.TarInfo("manifest.json")).size = len(index)
        with tarfile.open(fileobj=(archive := io.BytesIO()), mode="w") as writer:
            writer.addfile(header, io.BytesIO(index))
        yield archive.getvalue()


class Engine(FakeEngine):
    """Pulls from a registry that, like all of them, serves no image by its id."""

    def __init__(self, store: MemoryEngine, published: Content | None) -> None:
        super().__init__()
        self._store, self._published = store, published

    def has_image(self, image: str) -> bool:
        return image in self._store.names

    def resolve(self, image: str, sources: Sequence[RegistrySource]) -> str:
        return MANIFEST if self._published else super().resolve(image, sources)

    def pull(self, image: str, _sources: Sequence[RegistrySource], _progress: Callable[[str], object]) -> None:
        if self._published is None or image not in (TAG, pinned_name(TAG, MANIFEST)):
            raise RefusedError("manifest unknown")
        self._store.put(self._published, image)


@pytest.fixture(params=[MemoryEngine, ContainerdImages, HollowImages])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> MemoryEngine:
    return MemoryEngine() if request.param is MemoryEngine else request.param(tmp_path)


async def outcome(folder: Path, store: MemoryEngine, published: Content | None, **settings: Any) -> str:
    """`running`, or why the task was rejected."""
    images = Images(Config(), cast("Any", None), cast("Any", None), cast("Any", None))
    images.service = service_of(store, folder / "images")
    task, engine = make_task(), Engine(store, published)
    task.spec.container.MergeFrom(ContainerSpec(image=TAG, image_pin=make_pin(TAG, WANTED.id), **settings))
    async with at_work(folder, engine, provide_by_pull=images.provide_by_pull, pin_copy=images.pin_copy) as worker:
        worker.assign(task)
        await until(lambda: worker.state() in (TASK_STATE_RUNNING, TASK_STATE_REJECTED))
        return worker.error() or "running"


async def test_the_registry_supplies_the_same_image(tmp_path: Path, store: MemoryEngine) -> None:
    assert await outcome(tmp_path, store, WANTED) == "running"


async def test_the_nodes_own_copy_needs_no_registry(tmp_path: Path, store: MemoryEngine) -> None:
    store.put(WANTED, TAG)
    assert await outcome(tmp_path, store, None) == "running"


async def test_another_image_gets_neither_the_pin_nor_the_tag(tmp_path: Path, store: MemoryEngine) -> None:
    assert "its registry has another image named nginx:1" in await outcome(tmp_path, store, OTHER)
    assert list(store.names) == [pinned_name(TAG, MANIFEST)]


async def test_without_the_tag_the_first_reason_stands(tmp_path: Path, store: MemoryEngine) -> None:
    assert (await outcome(tmp_path, store, None)).endswith("manifest unknown")


async def test_the_policy_never_asks_no_registry(tmp_path: Path, store: MemoryEngine) -> None:
    assert "policy is never" in await outcome(tmp_path, store, WANTED, pull_policy=ContainerSpec.PULL_POLICY_NEVER)
    assert not store.layers

"""Transfers, pulls and disks with the store of a containerd that runs apart from Docker, on a small disk."""

import asyncio
import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import cast

import pytest
from swarm_api.files.machine_files import ROOT_VARIABLE
from swarm_api.images.image_archive import SavedImage, layers_of, sizes_of
from swarm_api.images.image_names import digest_of, pinned_name
from swarm_worker.engine import registry
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.images import DockerImages
from swarm_worker.engine.node_description import describe
from swarm_worker.errors import CallError
from swarm_worker.images.service import ImageService
from swarm_worker.images.store import ImageStore
from swarm_worker.net.kernel.host import LastingPorts
from swarm_worker.transfers.service import Transfers

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import load
from testbed.images.random_layers import make_image
from testbed.registry import Registry
from tests.engines import EACH_OTHER, fetched

DISK_BYTES = 2**31
Content = tuple[bytes, dict[str, bytes]]


@pytest.fixture(scope="module", params=EACH_OTHER)
def host(request: pytest.FixtureRequest) -> Iterator[Host]:
    with Testbed(f"cs{os.getpid()}") as bed:
        (host,) = bed.up(1, images=[], engine=fetched(request.param))
        host.run(["mount", "--mkdir", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "disk", host.engine.containerd_root])
        host.engine.configure([f"--insecure-registry={host.address}:5000"])
        host.engine.use_containerd_store(apart=True)
        yield host


@pytest.fixture
def api(host: Host, monkeypatch: pytest.MonkeyPatch) -> DockerApi:
    """The engine, without images. The test sees the host's files as the container image sees its machine's."""
    remove_images(host)
    init = host.init()
    assert init is not None
    monkeypatch.setenv(ROOT_VARIABLE, f"/proc/{init.pid}/root")
    return DockerApi(f"unix://{host.engine.socket}")


@pytest.fixture
def store(api: DockerApi, tmp_path: Path) -> ImageStore:
    return ImageStore(DockerImages(api), tmp_path)


@pytest.fixture
def images(store: ImageStore) -> ImageService:
    return ImageService(store, cast("Transfers", None), lambda: asyncio.sleep(0))


@pytest.fixture(scope="module")
def published(host: Host, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Content]:
    """Two versions in a registry, by name. Each adds a compressed layer."""
    folder = tmp_path_factory.mktemp("registry")
    (server := Registry(host, 5000, folder)).start()
    load([host], [base := "busybox:local"])
    contents = {}
    for name in (f"{server.address}/web:1", f"{server.address}/web:2"):
        make_image(host, name, 0, base=base)
        host.run(["sh", "-c", f"docker push {name} && docker save -o {folder}/saved {name}"])
        saved, base = SavedImage(folder / "saved"), name
        contents[name] = saved.config, {digest: b"".join(saved.layer(digest)) for digest in layers_of(saved.config)}
    return contents


def remove_images(host: Host) -> None:
    host.engine.request("POST", "/images/prune", query={"filters": {"dangling": ["false"]}})


def digest_in_registry(api: DockerApi, name: str) -> str:
    with api.call(60) as client:
        return str(client.inspect_distribution(name)["Descriptor"]["digest"])


def receive(store: ImageStore, content: Content) -> str:
    """Load an image as from another node; return its id."""
    config, layers = content
    folder = store.incoming / digest_of(config)
    prepared = store.prepare(config, {digest: len(layer) for digest, layer in layers.items()}, folder)
    for digest, path in prepared.missing.items():
        path.write_bytes(layers[digest])
    store.load(config, folder, prepared)
    return digest_of(config)


def read_all(store: ImageStore, name: str) -> Content:
    """An image's config and its layers, as other nodes get them."""
    with contextlib.ExitStack() as stack:
        image, manifest = store.open(name, stack)
        return manifest.config, {digest: b"".join(image.layer(digest)) for digest in sizes_of(manifest)}


def test_an_image_reuses_the_layers_of_another_and_keeps_them_without_it(host: Host, store: ImageStore) -> None:
    load([host], ["busybox:local"])
    make_image(host, "base:1", 1)  # the engine compresses this layer
    make_image(host, "top:1", 1, base="base:1")
    config, layers = read_all(store, "top:1")
    host.run(["docker", "rmi", "top:1"])

    folder = store.incoming / digest_of(config)
    prepared = store.prepare(config, {digest: len(layer) for digest, layer in layers.items()}, folder)
    assert list(prepared.missing) == list(layers)[-1:] and not list(folder.iterdir())
    for digest, path in prepared.missing.items():
        path.write_bytes(layers[digest])
    store.load(config, folder, prepared)
    store.name(digest_of(config), "top:1")

    host.run(["docker", "rmi", "base:1", "busybox:local"])
    host.run(["docker", "image", "prune", "--force"])
    assert host.run(["docker", "run", "--rm", "top:1", "cat", "/name"]).stdout == "top:1 of n1"
    assert read_all(store, "top:1") == (config, layers)


@pytest.mark.parametrize("form", ["tag", "pin", "digest"])
async def test_a_copy_stays_whole_when_a_pull_confirms_it(
    api: DockerApi, images: ImageService, published: dict[str, Content], form: str
) -> None:
    tag, _ = published
    digest = digest_in_registry(api, tag)
    name = {"tag": tag, "pin": pinned_name(tag, digest), "digest": f"{tag.removesuffix(':1')}@{digest}"}[form]
    image_id = receive(images.store, published[tag])
    await images.adopt_pulled(name, lambda: asyncio.to_thread(registry.pull, api, name, []))
    await images.discard(image_id, name)
    assert read_all(images.store, name) == published[tag]
    assert all(image.is_managed for image in images.store.all())


async def test_a_version_that_is_pulled_onto_a_received_one_outlasts_it(
    host: Host, api: DockerApi, images: ImageService, published: dict[str, Content]
) -> None:
    old, new = published
    images.store.name(receive(images.store, published[old]), old)
    await images.adopt_pulled(new, lambda: asyncio.to_thread(registry.pull, api, new, []))
    host.run(["sh", "-c", f"docker rmi {old} && docker image prune --force"])
    assert read_all(images.store, new) == published[new]
    assert host.engine.request("GET", f"/images/{new}/json")["Config"]["Cmd"] == ["sleep", "3600"]
    assert host.run(["docker", "run", "--rm", "--network=none", new, "cat", "/name"]).stdout == f"{new} of n1"


async def test_a_received_image_can_be_pulled_again_and_again(
    api: DockerApi, images: ImageService, published: dict[str, Content]
) -> None:
    tag, _ = published
    name, image_id = pinned_name(tag, digest_in_registry(api, tag)), receive(images.store, published[tag])
    images.store.name(image_id, name)
    for _ in range(2):
        registry.pull(api, name, [])
        assert await images.adopt(name) == image_id
        assert read_all(images.store, name) == published[tag]
    assert [list(image.names) for image in images.store.all()] == [[name]]


def test_an_image_does_not_pass_for_one_of_the_classic_store(host: Host, store: ImageStore) -> None:
    load([host], ["busybox:local"])
    image = store.get("busybox:local")
    assert store.id_of(image) != image.engine_id


def test_the_disk_of_containerd_is_watched(host: Host, api: DockerApi, store: ImageStore) -> None:
    root = host.engine.containerd_root
    store.incoming.mkdir()
    host.run(["mount", "-o", "remount,size=32m", root])
    try:
        disk = describe(api, LastingPorts()).disk
        assert (disk.folder, disk.size_bytes, disk.is_full) == (str(root), 32 * 2**20, True)
        with pytest.raises(CallError, match=f"free in .*{root}"):
            store.require_room_for(1)
    finally:
        host.run(["mount", "-o", f"remount,size={DISK_BYTES}", root])

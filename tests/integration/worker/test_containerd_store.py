"""Images go into the containerd store without the layers that it has."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.images.image_archive import sizes_of
from swarm_api.images.image_names import digest_of
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.images import DockerImages
from swarm_worker.images.store import ImageStore

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import load
from testbed.images.random_layers import make_image
from tests.engines import OTHERS, fetched


@pytest.fixture(params=OTHERS)
def host(request: pytest.FixtureRequest) -> Iterator[Host]:
    with Testbed(f"cs{os.getpid()}") as bed:
        (host,) = bed.up(1, images=[], engine=fetched(request.param))
        host.engine.use_containerd_store()
        load([host], ["busybox:local"])
        yield host


def read_all(store: ImageStore, name: str) -> tuple[bytes, dict[str, bytes]]:
    """An image's config and its layers, as other nodes get them."""
    with contextlib.ExitStack() as stack:
        image, manifest = store.open(name, stack)
        return manifest.config, {digest: b"".join(image.layer(digest)) for digest in sizes_of(manifest)}


def test_an_image_reuses_the_layers_of_another_and_keeps_them_without_it(host: Host, tmp_path: Path) -> None:
    store = ImageStore(DockerImages(DockerApi(f"unix://{host.engine.socket}")), tmp_path)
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

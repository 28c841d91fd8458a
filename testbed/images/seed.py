"""Images for hosts that have never been booted, in no time: their engine finds them on its disk.

`docker load` takes two seconds an engine, and five engines share this machine. So what one engine has made of an
archive is kept as a seed, and a blank host's /var/lib/docker starts as a copy of it. Layers are hard links where the
file system allows: an engine never writes to a layer, only to the copy that a container has on top; and hosts that
share their layers' files share the memory these take in the page cache too.
"""

from __future__ import annotations

import hashlib
import shutil
from collections.abc import Sequence
from pathlib import Path

from testbed.host import Host
from testbed.images.archive import Image
from testbed.images.catalogue import cache_folder, locked, prune
from testbed.process import run

_KEPT = 16
_PLUGIN = "containerd/daemon/io.containerd"
#: What each store keeps in Docker's folder: the parts that are copied, and those whose files may be linked.
_CLASSIC_PARTS = (("image",), ("overlay2",))
_CONTAINERD_PARTS = (
    (f"{_PLUGIN}.metadata.v1.bolt", f"{_PLUGIN}.snapshotter.v1.overlayfs/metadata.db"),
    (f"{_PLUGIN}.content.v1.content", f"{_PLUGIN}.snapshotter.v1.overlayfs/snapshots"),
)


def is_blank(host: Host) -> bool:
    """Whether the host's engine has never been started."""
    return not any(host.folder.glob("docker/*"))


def exists(host: Host, images: Sequence[Image]) -> bool:
    """Whether there is a seed of these images for the host's engine."""
    return _seed(host, images).exists()


def capture(host: Host, images: Sequence[Image]) -> None:
    """Keep what the host's engine, idle and just loaded with exactly these images, has on its disk.

    Nothing happens when the engine stores layers in another way than with overlays.
    """
    source = host.folder / "docker"
    _, layers = _parts(host)
    if not all((source / part).is_dir() for part in layers):
        return
    with locked(_folder()):
        partial = _folder() / "partial"
        shutil.rmtree(partial, ignore_errors=True)
        _copy(host, source, partial)
        shutil.rmtree(_seed(host, images), ignore_errors=True)
        partial.rename(_seed(host, images))
        prune(_folder(), _KEPT)


def plant(host: Host, images: Sequence[Image]) -> bool:
    """Put the seed of these images on a blank host's disk, and return whether there is one."""
    with locked(_folder()):
        seed = _seed(host, images)
        if not seed.exists():
            return False
        _copy(host, seed, host.folder / "docker")
        return True


def _folder() -> Path:
    return cache_folder() / "seeds"


def _seed(host: Host, images: Sequence[Image]) -> Path:
    """The folder of the seed for these images and the version and store of the host's engine."""
    version = run(["dockerd", "--version"], env=host.environment()).stdout
    if host.engine.has_containerd_store():
        version += "containerd"
    names = sorted(f"{image.name} {image.id}" for image in images)
    return _folder() / hashlib.sha256("\n".join([version, *names]).encode()).hexdigest()[:24]


def _parts(host: Host) -> tuple[Sequence[str], Sequence[str]]:
    return _CONTAINERD_PARTS if host.engine.has_containerd_store() else _CLASSIC_PARTS


def _copy(host: Host, source: Path, target: Path) -> None:
    records, layers = _parts(host)
    for part in (*records, *layers):
        (target / part).parent.mkdir(parents=True, exist_ok=True)
    for part in records:
        run(["cp", "-a", source / part, target / part])
    for part in layers:
        if run(["cp", "-al", source / part, target / part], check=False).returncode != 0:  # another file system
            shutil.rmtree(target / part, ignore_errors=True)
            run(["cp", "-a", source / part, target / part])

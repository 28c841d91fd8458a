"""Makes the folders at which volumes are mounted inside a read-only volume: the engine cannot write them there."""

import posixpath
from collections.abc import Iterable

from swarm_api.files.machine_files import on_machine
from swarm_api.spec.host_paths import canonical, with_parents
from swarm_api.types_pb2 import Mount

from swarm_worker.engine.api import SHORT_TIMEOUT_S, DockerApi
from swarm_worker.tasks.pinned_binds import opened
from swarm_worker.tasks.runtime import RefusedError


def make_mount_points(api: DockerApi, mounts: Iterable[Mount]) -> None:
    """Make them for a container that was created, and so has its volumes.  Raises RefusedError when one fails."""
    by_target = {canonical(mount.target): mount for mount in mounts}
    for target, inner in by_target.items():
        around = next((parent for parent in with_parents(posixpath.dirname(target)) if parent in by_target), None)
        if around is None or inner.type != Mount.TYPE_VOLUME:
            continue
        outer = by_target[around]
        if outer.type == Mount.TYPE_VOLUME and outer.source and outer.read_only and not outer.volume_subpath:
            _make(api, outer.source, posixpath.relpath(target, around))


def _make(api: DockerApi, name: str, path: str) -> None:
    with api.call(SHORT_TIMEOUT_S) as client:
        volume = client.inspect_volume(name)
    if volume["Driver"] != "local" or volume.get("Options"):  # its files are not in the engine's folder
        return
    try:
        with opened(on_machine(volume["Mountpoint"]), path, create=True):  # no link leads out of the volume
            return
    except OSError as error:
        raise RefusedError(f"The folder {path} could not be made in the volume {name}: {error.strerror}.") from error

"""Where an engine keeps its data.

With the containerd store, images and the files of containers are in containerd's folder.  Packages run containerd as a
service of its own, so that folder is outside of Docker's, and may be on another disk.
"""

import os
import shutil
from pathlib import Path
from typing import NamedTuple

import grpc
import structlog
from swarm_api.containerd_pb2 import Plugins
from swarm_api.defaults import MIN_FREE_DISK_BYTES
from swarm_api.files.machine_files import on_machine
from swarm_api.objects_pb2 import Disk

from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.content_store import read_id
from swarm_worker.engine.parse import Json

#: For engines that do not name it: the socket of a containerd that Docker has started, and that of the system's.
_USUAL_SOCKETS = ("/run/docker/containerd/containerd.sock", "/run/containerd/containerd.sock")
_LIST_PLUGINS = "/containerd.services.introspection.v1.Introspection/Plugins"
_CONTENT_PLUGIN = "io.containerd.content.v1"
_TIMEOUT_S = 5

log = structlog.get_logger(__name__)


class Storage(NamedTuple):
    """How an engine keeps its images. The folders are paths of the machine; None: the worker does not see one."""

    is_containerd: bool
    folder: Path | None  # Docker's
    content_folder: Path | None = None  # containerd's, with the manifests, configs and layers of images

    def id_of(self, engine_id: str) -> str:
        """Return what all nodes call an image; the engine's own id if only an export would tell. Blocks."""
        if self.content_folder is None:
            return engine_id
        return read_id(on_machine(self.content_folder), engine_id) or engine_id

    def fullest_disk(self) -> Disk | None:
        """Return the engine's disk with the least room: tasks need both, for their volumes and for their images."""
        containerd_root = self.content_folder.parent if self.content_folder else None
        disks: dict[int, Disk] = {}  # by device
        for folder in filter(None, (self.folder, containerd_root)):
            size, _, free = shutil.disk_usage(on_machine(folder))
            disk = Disk(folder=str(folder), size_bytes=size, free_bytes=free, is_full=free < MIN_FREE_DISK_BYTES)
            disks.setdefault(on_machine(folder).stat().st_dev, disk)
        return min(disks.values(), key=lambda disk: disk.free_bytes, default=None)


def storage_of(api: DockerApi, info: Json) -> Storage:
    """Return the storage of the engine with this `GET /info`. Blocks."""
    is_containerd = "io.containerd.snapshotter" in str(info.get("DriverStatus"))
    folder = _if_visible(info.get("DockerRootDir")) if api.address.startswith("unix://") else None
    return Storage(is_containerd, folder, _content_folder(info) if folder and is_containerd else None)


def _content_folder(info: Json) -> Path | None:
    """Ask containerd, because Docker's API does not tell."""
    named = (info.get("Containerd") or {}).get("Address")
    sockets = [named] if named else _USUAL_SOCKETS
    for socket in filter(_if_visible, sockets):
        try:
            with grpc.insecure_channel(
                f"unix://{on_machine(socket)}", [("grpc.default_authority", "localhost")]
            ) as channel:
                answer: bytes = channel.unary_unary(_LIST_PLUGINS, None, None)(b"", timeout=_TIMEOUT_S)
        except grpc.RpcError as error:
            log.info("containerd does not name its folder", socket=socket, error=str(error))
            continue
        for plugin in Plugins.FromString(answer).plugins:
            if plugin.type == _CONTENT_PLUGIN:
                return _if_visible(plugin.exports.get("root"))
    return None


def _if_visible(path: str | None) -> Path | None:
    return Path(path) if path and os.access(on_machine(path), os.F_OK) else None

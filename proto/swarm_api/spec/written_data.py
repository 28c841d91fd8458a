"""The data on its node that a task writes: local volumes by their names, and folders by their absolute paths."""

import re
from collections.abc import Collection, Iterator

from swarm_api.naming import LOCAL_VOLUME_DRIVERS
from swarm_api.spec.host_paths import canonical, data_folder
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.types_pb2 import Mount, UpdateConfig

#: The `FoundData.id` of what exists, and cannot be told from another of its name.
NO_IDENTITY = "-"
#: Options by which the driver `local` mounts a filesystem that all nodes reach.
_SHARED_TYPES = frozenset({"nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs"})
#: No later task finds the data of a volume with such a name.
_OF_ONE_TASK = re.compile(r"\{\{\s*\.Task\.(ID|Name)\s*\}\}")


def is_of_one_task(mount: Mount) -> bool:
    """Say whether each task gets a volume of another name."""
    return bool(_OF_ONE_TASK.search(mount.source))


def is_local(mount: Mount) -> bool:
    """Say whether the mount is a volume whose data later tasks find, and only on that node."""
    if mount.type != Mount.TYPE_VOLUME or not mount.source or is_of_one_task(mount):
        return False
    return mount.volume_driver in LOCAL_VOLUME_DRIVERS and mount.volume_driver_opts.get("type", "") not in _SHARED_TYPES


def written_data(spec: TaskSpec) -> frozenset[str]:
    """Return the local volumes and data folders that the task may write. Templates in them stay as they are."""
    return frozenset(data for mount in spec.container.mounts for data in _written_through(mount))


def _written_through(mount: Mount) -> Iterator[str]:
    if mount.read_only or is_of_one_task(mount):
        return
    if folder := data_folder(mount):
        yield folder
    elif is_local(mount):
        yield mount.source
        if (device := mount.volume_driver_opts.get("device", "")).startswith("/"):  # another name for the same data
            yield canonical(device)


def common_data(ours: Collection[str], theirs: Collection[str]) -> str | None:
    """Return one of `ours` that is in `theirs`, or is a folder inside or around one of them."""
    for data in sorted(ours):
        if any(data == other or data.startswith(f"{other}/") or other.startswith(f"{data}/") for other in theirs):
            return data
    return None


def prevents_start_first(config: UpdateConfig, old: TaskSpec, new: TaskSpec) -> str | None:
    """Return the volume or folder because of which the old task stops first, although `config` says start-first."""
    if config.order != UpdateConfig.ORDER_START_FIRST or config.allow_overlap:
        return None
    return common_data(written_data(new), written_data(old))


def describe_data(data: str) -> str:
    """Name it for people: `the volume shop_db`, or `the folder /srv/db`."""
    return f"the folder {data}" if data.startswith("/") else f"the volume {data}"

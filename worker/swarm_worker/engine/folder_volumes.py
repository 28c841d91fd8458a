"""The engine's side of the volumes that stand for a project's folders, and their first owner."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from swarm_api import naming
from swarm_api.files.machine_files import on_machine
from swarm_api.spec.host_paths import canonical
from swarm_api.spec.project_folders import folder_of_volume
from swarm_api.specs_pb2 import ContainerSpec

from swarm_worker.engine.api import SHORT_TIMEOUT_S, DockerApi
from swarm_worker.engine.parse import Json
from swarm_worker.tasks.runtime import NotFoundError
from swarm_worker.volumes.first_owner import give_owner, give_owner_once
from swarm_worker.volumes.sent_list import FolderVolume


def folder_mounts(inspected: Json) -> list[Json]:
    """Return the mounts of such volumes that a task's container has."""
    if naming.STANDALONE_LABEL in (inspected["Config"].get("Labels") or {}):
        return []
    local = (mount for mount in inspected.get("Mounts") or () if mount.get("Driver") == "local")
    return [mount for mount in local if folder_of_volume(mount["Name"])]  # a plugin's volume may have such a name


def folder_volumes(inspected: Json) -> Iterator[FolderVolume]:
    """Yield those that a started container may write."""
    for mount in folder_mounts(inspected) if inspected["State"]["Status"] != "created" else ():
        if mount["RW"]:
            yield FolderVolume(canonical(mount["Destination"]), on_machine(mount["Source"]))


@contextmanager
def giving_owners(api: DockerApi, spec: ContainerSpec) -> Iterator[None]:
    """Give the empty volumes of a container that the block creates the owners of their folders."""
    empty = [mount for mount in spec.mounts if mount.HasField("volume_owner") and _is_empty(api, mount.source)]
    yield
    for mount in empty:
        with suppress(OSError):  # the engine is on another machine
            folder = _folder(api, mount.source)
            if mount.volume_no_copy:
                give_owner_once(folder, mount.volume_owner)
            elif not _is_for_user_of_image(folder, spec.user):
                give_owner(folder, mount.volume_owner)


def _is_empty(api: DockerApi, name: str) -> bool:
    try:
        return not any(_folder(api, name).iterdir())
    except (NotFoundError, OSError):
        return True


def _folder(api: DockerApi, name: str) -> Path:
    with api.call(SHORT_TIMEOUT_S) as client:
        return on_machine(client.inspect_volume(name)["Mountpoint"])


def _is_for_user_of_image(folder: Path, user: str) -> bool:
    """Say whether the engine has copied a folder that the image has for its own user, who could not write another's."""
    of_image = folder.stat().st_uid
    uid = user.partition(":")[0]
    return bool(of_image) and (not uid.isdecimal() or int(uid) == of_image)

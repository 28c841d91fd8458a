"""What clients, managers and nodes know of a project's folders for data, such as `./data`."""

import re
from hashlib import sha256
from pathlib import PurePosixPath

from swarm_api.control_pb2 import FolderMount
from swarm_api.objects_pb2 import NodeDescription
from swarm_api.spec.archives import archives_of
from swarm_api.spec.templates import as_pattern
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import Mount

SQLITE_HEADER = b"SQLite format 3\0"
FIRST_ENGINE_WITH_SUBPATHS = 26
_PLACEHOLDERS = frozenset({".gitkeep", ".gitignore", ".keep", ".empty"})  # by which git has an empty folder
_OF_FILE_MANAGERS = re.compile(r"\.DS_Store|\._.+|\.localized|\.directory|Thumbs\.db|[Dd]esktop\.ini")
_FOLDER_VOLUME = re.compile(r"(.+-[0-9a-f]{8})(\.[0-9a-f]{8})?")
_CACHE = re.compile(r"__pycache__|\.(cache|npm|vite|turbo|parcel-cache|(pytest|mypy|ruff)_cache)|.+\.(pyc|pid)")


def is_ignored(name: str) -> bool:
    """Say whether a folder that has only such files counts as empty."""
    return name in _PLACEHOLDERS or bool(_OF_FILE_MANAGERS.fullmatch(name))


def is_cache(name: str) -> bool:
    """Say whether the archives that 0.5 has stored leave out a file or folder of this name."""
    return bool(_CACHE.fullmatch(name))


def path_digest(relative_path: str) -> str:
    """Return the end of the name of the volume or config that stands for a path of the project."""
    return sha256(relative_path.encode()).hexdigest()[:8]


def is_folder_volume(name: str) -> bool:
    """Say whether a volume is named as those are that stand for a folder."""
    return bool(_FOLDER_VOLUME.fullmatch(name))


def is_volume_for(name: str, absolute_path: str) -> bool:
    """Say whether the volume stands for this folder, in a project that lies anywhere above it."""
    path = PurePosixPath(absolute_path)
    return any(name.endswith(f"-{path_digest(str(path.relative_to(project)))}") for project in path.parents)


def folder_of_volume(name: str) -> str:
    """Return the `Mount.project_folder` that this volume was made for; empty for any other volume."""
    match = _FOLDER_VOLUME.fullmatch(name)
    return match[1] if match and match[2] else ""


def folder_of_mount(mount: Mount) -> str:
    """Return the name that stands for the project's folder behind a mount; empty for any other mount."""
    name = mount.project_folder or mount.source
    return name if mount.type == Mount.TYPE_VOLUME and is_folder_volume(name) else ""


def mounts_single_files(node: NodeDescription) -> bool:
    """Say whether the node's Docker can mount one file of a volume. Otherwise containers get a read-only copy."""
    major = node.engine.version.partition(".")[0]
    return not major.isdecimal() or int(major) >= FIRST_ENGINE_WITH_SUBPATHS


def filled_mounts(container: ContainerSpec) -> list[Mount]:
    """Return the mounts of volumes into which the project's files go."""
    archives = archives_of(container)
    return [mount for mount in container.mounts if mount.type == Mount.TYPE_VOLUME and mount.target in archives]


def files_digest(container: ContainerSpec, mount: Mount) -> str:
    """Return what tells the files that were sent for this mount from those of other releases."""
    parts = archives_of(container).get(mount.target, ())
    return path_digest(" ".join(part.config_name for part in parts))


def first_volume(container: ContainerSpec, mount: Mount) -> str:
    """Name the volume of a folder that no one has written yet.

    Each release has its own, so an update does not change the files of the tasks that still run.
    """
    return f"{mount.project_folder}.{files_digest(container, mount)}"


def open_folders(container: ContainerSpec) -> list[Mount]:
    """Return the mounts of the project's folders for which a task has not inherited a volume."""
    folders = [mount for mount in container.mounts if mount.project_folder]
    settled = {mount.target for mount in folders if mount.inherited}
    return [mount for mount in folders if mount.target not in settled]


def inherit_folder(container: ContainerSpec, mount: Mount, volume: str) -> None:
    """Give a task this volume for one of its `open_folders`."""
    inherited = Mount(source=volume, inherited=True)
    inherited.MergeFrom(mount)
    container.mounts.append(inherited)


def volume_pattern(mount: Mount) -> str:
    """Return the name of a mount's volume, with `*` for what is not known before a task has it."""
    if mount.project_folder and not mount.source:
        return f"{mount.project_folder}.*"
    return as_pattern(mount.source)


def put_in(container: ContainerSpec, folder: FolderMount) -> None:
    """Give the container a folder in the place of what it has there."""
    for file in [file for file in container.configs if file.target.name in folder.replaced]:
        container.configs.remove(file)
    container.configs.extend(folder.files)
    present = next((mount for mount in container.mounts if mount.target == folder.mount.target), None)
    (present or container.mounts.add()).CopyFrom(folder.mount)

"""Files of the project's folder that services mount: `./nginx.conf:/etc/nginx/nginx.conf`.

On one machine such a path leads to the user's files.  On a cluster the containers run elsewhere, so the files go with
the deployment, as configs.  A change of a file then updates the services that mount it.

    a file, or a folder with a few small files    carried to the nodes, read-only
    a folder that is missing or empty             a named volume: it is for data of the container
    anything else                                 a path of the node, as an absolute path is; the user is warned
"""

import os
import posixpath
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path

from swarm_api.compose.file_source import DISK, FileSource
from swarm_api.compose.names import Names
from swarm_api.compose.nested_folders import DataFolders, is_empty
from swarm_api.control_pb2 import NestedMount
from swarm_api.naming import STACK_LABEL
from swarm_api.spec.host_paths import is_below
from swarm_api.spec.project_folders import path_digest
from swarm_api.specs_pb2 import ConfigSpec
from swarm_api.types_pb2 import ConfigReference, FileTarget

MAX_FILES = 50  # in a folder: each is a mount
_READABLE = 24  # characters of a name
MAX_SIZE_BYTES = 256 * 1024  # of all files together: the stack is one entry of the managers' log


@dataclass(slots=True)
class CarriedFiles:
    """What a project carries, by the files' paths."""

    names: Names
    configs: dict[Path, ConfigSpec] = field(default_factory=dict)
    files: FileSource = DISK
    data_folders: DataFolders | None = None  # found with the first relative path
    nested: list[NestedMount] = field(default_factory=list)

    def carry(self, source: Path, target: str, project: Path, mounted: Iterable[str]) -> list[ConfigReference] | None:
        """The references by which a container sees a file or a folder at `target`; None when it cannot be carried.

        `project` is the folder of the compose file, which the names do not depend on.  `mounted` has the targets of all
        mounts: those inside the folder hide its files.
        """
        inner = [one for one in map(posixpath.normpath, mounted) if not is_below(posixpath.normpath(target), one)]

        def is_shown(path: Path) -> bool:
            return not any(is_below(_place(path, source, target), one) for one in inner)

        shown = [source] if self.files.is_file(source) else _small_folder(source, is_shown, self.files)
        if shown is None:
            return None
        size_bytes = sum(len(spec.data) for spec in self.configs.values())
        size_bytes += sum(self.files.size(path) for path in shown if path not in self.configs)
        if size_bytes > MAX_SIZE_BYTES:
            return None
        return [self._reference(path, _place(path, source, target), project) for path in shown]

    def _reference(self, path: Path, target: str, project: Path) -> ConfigReference:
        if path not in self.configs:
            data = self.files.read(path, MAX_SIZE_BYTES) or b"\n"  # 0.1 refuses an empty config
            spec = self.configs[path] = ConfigSpec(data=data)
            spec.annotations.name = self._unique_name(path, project)
            spec.annotations.labels[STACK_LABEL] = self.names.stack
        mode = self.files.mode(path)
        return ConfigReference(
            config_name=self.configs[path].annotations.name, target=FileTarget(name=target, uid="0", gid="0", mode=mode)
        )

    def volume_for(self, folder: Path, project: Path) -> str:
        """The name of the volume that stands for an empty folder."""
        return self._unique_name(folder, project)

    def _unique_name(self, path: Path, project: Path) -> str:
        """The path's last part, and something that differs for every path."""
        readable = re.sub(r"[^A-Za-z0-9.-]+", "-", path.name)[-_READABLE:].strip("-.") or "file"
        digest = path_digest(os.path.relpath(path, project))
        return f"{self.names.stack[: 62 - _READABLE - 9]}_{readable}-{digest}"


def is_for_data(source: Path, files: FileSource = DISK) -> bool:
    """Whether a container is to fill this folder: it is missing, or empty."""
    return is_empty(source, files)


def _small_folder(folder: Path, is_shown: Callable[[Path], bool], files: FileSource) -> list[Path] | None:
    """The shown files below the folder; None when it has no files, too many, or others than plain files."""
    found: list[Path] = []
    has_entries = False
    for inner, folders, names in files.walk(folder):
        shown = [name for name in folders if is_shown(Path(inner, name))]
        has_entries = has_entries or bool(names) or shown != folders
        folders[:] = shown
        found += filter(is_shown, (Path(inner, name) for name in names))
        if len(found) > MAX_FILES or not all(map(files.is_file, found)):
            return None
    return sorted(found) if has_entries else None


def _place(path: Path, source: Path, target: str) -> str:
    return target if path == source else f"{target.rstrip('/')}/{path.relative_to(source)}"

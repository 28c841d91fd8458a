"""Files of the project's folder that services mount: `./nginx.conf:/etc/nginx/nginx.conf`.

On one machine such a path leads to the user's files.  On a cluster the containers run elsewhere, so the files go with
the deployment, as configs.  A change of a file then updates the services that mount it.

    a small file, or a folder with a few          a config for each file, read-only
    a larger file or folder                       an archive (`swarm_api.spec.archives`), read-only
    a folder that is missing or empty             a named volume: it is for data of the container
    anything else                                 a path of the node, as an absolute path is; the user is warned

A path that a service may write gets a volume in the place of the first two (`_written_folders.py`).
In the place of the last, the manager may take a part of the folder and have the rest uploaded (`_sent_folders.py`).
"""

import os
import posixpath
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path

from swarm_api.compose._file_scan import FileScan
from swarm_api.compose.file_source import DISK
from swarm_api.compose.names import Names
from swarm_api.compose.nested_folders import DataFolders, SentBind, is_empty
from swarm_api.control_pb2 import NestedMount, SentFolder
from swarm_api.naming import STACK_LABEL
from swarm_api.spec._folder_names import folder_namespace
from swarm_api.spec._sent_files import is_within
from swarm_api.spec.archives import MAX_ARCHIVE_BYTES, MAX_ARCHIVE_ENTRIES, references_to, split
from swarm_api.spec.project_folders import path_digest
from swarm_api.specs_pb2 import ConfigSpec
from swarm_api.types_pb2 import ConfigReference, FileArchive, FileTarget

MAX_FILES = 50  # in a folder: each is a mount
_NOT_UTF_8 = re.compile(r"[\udc80-\udcff]")
_READABLE = 24  # characters of a name
MAX_SIZE_BYTES = 256 * 1024  # of all files outside archives: they share an entry of the managers' log with the stack


class NotCarriedError(Exception):
    """A path cannot be sent.  The text continues a sentence that begins with its mount."""


@dataclass(slots=True)
class CarriedFiles:
    """What a project carries, by the files' paths."""

    names: Names
    configs: dict[Path, ConfigSpec] = field(default_factory=dict)
    files: FileScan = field(default_factory=lambda: FileScan(DISK))
    data_folders: DataFolders | None = None  # found with the first relative path
    nested: list[NestedMount] = field(default_factory=list)
    parts: dict[str, ConfigSpec] = field(default_factory=dict)  # of archives, by name
    _archives: dict[tuple[Path, ...], list[str]] = field(default_factory=dict)  # the names of their parts
    _archived_bytes: int = 0
    _config_bytes: int = 0
    sent: list[SentBind] = field(default_factory=list)
    writable: dict[Path, list[ConfigReference]] = field(default_factory=dict)  # no parts: it stays read-only
    without_git: set[Path] = field(default_factory=set)  # those that had no room for their .git
    described: list[SentFolder] = field(default_factory=list)
    can_upload: bool = False
    per_replica: dict[tuple[str, str], bool] = field(default_factory=dict)  # by service and target

    def carry(self, source: Path, target: str, project: Path, mounted: Iterable[str]) -> list[ConfigReference] | None:
        """The references by which a container sees a file or a folder at `target`; None when it is not small.

        `project` is the folder of the compose file, which the names do not depend on.  `mounted` has the targets of all
        mounts: those inside the folder hide its files.
        """
        is_shown = outside_of(hidden_in(source, target, mounted))
        shown = [source] if self.files.is_file(source) else _small_folder(source, is_shown, self.files)
        if shown is None:
            return None
        new_bytes = sum(self.files.status(path).size_bytes for path in shown if path not in self.configs)
        if self._config_bytes + new_bytes > MAX_SIZE_BYTES:
            return None
        return [self._reference(path, _place(path, source, target), project) for path in shown]

    def archive(self, source: Path, target: str, mounted: Iterable[str]) -> list[ConfigReference]:
        """Return the references for what is too much for `carry`.  Raises NotCarriedError."""
        return self.archive_of(source, target, outside_of(hidden_in(source, target, mounted)), needs_a_file=True)

    def archive_of(
        self, source: Path, target: str, is_shown: Callable[[Path], bool], *, needs_a_file: bool = False
    ) -> list[ConfigReference]:
        """Return the references for the shown paths below `source`.  Raises NotCarriedError."""
        try:
            paths = _tree(source, is_shown, self.files)
            if needs_a_file and not any(map(self.files.is_file, paths)):
                raise NotCarriedError("has only empty subfolders, which are not sent to the nodes")
            if paths not in self._archives:
                parts = list(split(self._pack(paths), self.names.stack))
                self.parts.update((part.annotations.name, part) for part in parts)
                self._archives[paths] = [part.annotations.name for part in parts]
        except OSError as error:
            raise NotCarriedError(f"cannot be read, and is not sent to the nodes ({error.strerror})") from error
        return references_to(self._archives[paths], target)

    @property
    def room_bytes(self) -> int:
        """How much more the stack may send in archives."""
        return MAX_ARCHIVE_BYTES - self._archived_bytes

    def _pack(self, paths: tuple[Path, ...]) -> FileArchive:
        archive, depth = FileArchive(), len(paths[0].parts)
        statuses = list(map(self.files.status, paths))
        self._require_room(sum(status.size_bytes for status in statuses if status.is_file))  # before anything is read
        for path, status in zip(paths, statuses, strict=True):
            entry = archive.entries.add(is_folder=not status.is_file, mode=status.mode)
            entry.path = "/".join(path.parts[depth:]).encode(errors="surrogateescape")
            entry.uid, entry.gid = status.owner
            if status.is_file:
                entry.data = self.files.read(path, status.size_bytes)
        self._require_room(archive.ByteSize())
        self._archived_bytes += archive.ByteSize()
        return archive

    def _require_room(self, size_bytes: int) -> None:
        if self._archived_bytes + size_bytes > MAX_ARCHIVE_BYTES:
            used = f", of which other mounts use {self._archived_bytes / 2**20:.1f}" if self._archived_bytes else ""
            raise NotCarriedError(
                f"is too large to send to the nodes (it has {size_bytes / 2**20:.1f} MiB, and a stack may send "
                f"{MAX_ARCHIVE_BYTES // 2**20} MiB{used})"
            )

    def _reference(self, path: Path, target: str, project: Path) -> ConfigReference:
        if path not in self.configs:
            data = self.files.read(path, MAX_SIZE_BYTES)
            spec = self.configs[path] = ConfigSpec(data=data)
            self._config_bytes += len(data)
            spec.annotations.name = self._unique_name(path, project)
            spec.annotations.labels[STACK_LABEL] = self.names.stack
        mode = self.files.status(path).mode
        uid, gid = map(str, self.files.status(path).owner)
        return ConfigReference(
            config_name=self.configs[path].annotations.name, target=FileTarget(name=target, uid=uid, gid=gid, mode=mode)
        )

    def volume_for(self, folder: Path, project: Path) -> str:
        """The name of the volume that stands for an empty folder."""
        return self._unique_name(folder, project)

    def _unique_name(self, path: Path, project: Path) -> str:
        """The path's last part, and something that differs for every path."""
        is_project = project.is_relative_to(path) and not is_empty(path, self.files)  # it may be renamed or copied
        name = "project" if is_project else path.name
        readable = re.sub(r"[^A-Za-z0-9.-]+", "-", name)[-_READABLE:].strip("-.") or "file"
        digest = path_digest(os.path.relpath(path, project))
        return f"{folder_namespace(self.names.stack)}_{readable}-{digest}"


def hidden_in(source: Path, target: str, mounted: Iterable[str]) -> frozenset[str]:
    """Return the paths below `source` on which a container that has it at `target` has another mount."""
    outer, folder = f"{target.rstrip('/')}/", str(source).rstrip("/")
    inner = (other for other in map(posixpath.normpath, mounted) if other.startswith(outer) and other != outer)
    return frozenset(f"{folder}/{other.removeprefix(outer)}" for other in inner)


def outside_of(hidden: frozenset[str]) -> Callable[[Path], bool]:
    """Return a test of whether a path is neither one of these nor below one."""
    if not hidden:
        return lambda _: True
    return lambda path: not is_within(str(path), hidden)


def _tree(source: Path, is_shown: Callable[[Path], bool], files: FileScan) -> tuple[Path, ...]:
    """Return the path and all that is shown below it, sorted.  Raises NotCarriedError."""
    found, listed = [source], set()
    for inner, folders, others in files.walk(source):
        listed.add(inner)
        folders[:] = filter(is_shown, folders)
        found += [*folders, *filter(is_shown, others)]
        if len(found) > MAX_ARCHIVE_ENTRIES:
            raise NotCarriedError(f"has more than the {MAX_ARCHIVE_ENTRIES:,} files and folders that a mount may send")
    for path in found:
        if path not in listed and not files.is_file(path):
            raise NotCarriedError(f"is not sent, because {path.name!r} is not a regular file or a readable folder")
    return tuple(sorted(found, key=lambda path: path.parts))


def _small_folder(folder: Path, is_shown: Callable[[Path], bool], files: FileScan) -> list[Path] | None:
    """The shown files below the folder; None when it has no files, too many, or others than plain files."""
    found: list[Path] = []
    has_entries = False
    for _, folders, others in files.walk(folder):
        shown = list(filter(is_shown, folders))
        has_entries = has_entries or bool(others) or shown != folders
        folders[:] = shown
        new = list(filter(is_shown, others))
        found += new
        if len(found) > MAX_FILES or not all(map(files.is_file, new)):
            return None
        if any(_NOT_UTF_8.search(str(path.relative_to(folder))) for path in new):  # only an archive has such names
            return None
    return sorted(found) if has_entries else None


def _place(path: Path, source: Path, target: str) -> str:
    return target if path == source else f"{target.rstrip('/')}/{path.relative_to(source)}"

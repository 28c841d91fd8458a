"""Folders for data that lie inside other mounted folders of the project: `./data/uploads` in `./data`."""

import posixpath
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from swarm_api.compose._file_scan import FileScan
from swarm_api.spec.host_paths import with_parents
from swarm_api.spec.project_folders import is_ignored
from swarm_api.types_pb2 import Checkout


class ProjectBind(NamedTuple):
    """A service's mount of a path of the project."""

    source: Path
    target: str
    targets: frozenset[str]  #: of all mounts of the service
    read_only: bool
    takes_any_node: bool = False


class SentBind(NamedTuple):
    """Such a mount of a service that is being deployed."""

    service: str
    bind: ProjectBind
    replaced: list[str]  #: the targets of the configs in its read-only form
    remark: Callable[[], None] | None  #: says what the user has to know if that form stays
    project: Path | None = None  #: the folder that its path was written relative to


class DataFolders:
    """Those of a project's mounted folders that containers are to fill, each of which becomes a volume."""

    def __init__(
        self,
        mounted: Mapping[Path, str],
        files: FileScan,
        written: Collection[Path] = (),
        binds: Iterable[ProjectBind] = (),
        whose: Mapping[Path, Checkout.Files.ValueType] | None = None,
    ) -> None:
        """`mounted` has the name of the volume for each relative path of the project's services."""
        expected = {parent for path in mounted for parent in (path, *path.parents)}
        self.names = mounted
        self.volumes = {path: name for path, name in mounted.items() if is_empty(path, files, expected)}
        self.written = frozenset(written)
        self.whose = whose or {}  #: the `x-files` of the paths that have the key
        self.too_large_for_copies: set[Path] = set()  #: those of them that need a volume, even to be read
        self.of_databases: set[str] = set()  #: the volumes that a known database writes
        self._written = self.volumes.keys() & written
        self._written_names = {self.volumes[path] for path in self._written}
        self._keyed_below = _by_parent(self.whose)
        self._inside = _by_parent(self.volumes)
        self._sent_inside = _by_parent(path for path in mounted.keys() - self.volumes if not files.is_file(path))
        self._binds: dict[Path, list[ProjectBind]] = {}
        for bind in binds:
            self._binds.setdefault(bind.source, []).append(bind)

    def binds_of(self, source: Path) -> list[ProjectBind]:
        """Return the mounts of this path, by all services."""
        return self._binds.get(source, [])

    def sent_inside(self, source: Path) -> list[Path]:
        """Return the mounted folders with files that lie inside this one."""
        return self._sent_inside.get(source, [])

    def mounted_inside(self, source: Path) -> list[Path]:
        """Return all mounted folders that lie inside this one, also the empty ones."""
        return [*self.sent_inside(source), *self._inside.get(source, ())]

    def belongs_to_cluster(self, source: Path) -> bool:
        """Say whether a mount of this path has `x-files: cluster`."""
        return self.whose.get(source) == Checkout.FILES_CLUSTER

    def is_only_read(self, name: str) -> bool:
        """Say whether no service writes to this volume by a mount of its own."""
        return name not in self._written_names

    def is_filled(self, source: Path) -> bool:
        """Say whether a service writes to this folder, or to a folder for data in it or around it."""
        return not self._written.isdisjoint((source, *source.parents, *self._inside.get(source, ())))

    def inside(self, source: Path, target: str, targets: Collection[str]) -> Iterator[tuple[str, str]]:
        """Yield the volume and the target of each folder inside a mounted one, unless another mount hides it."""
        for path, place in _shown(self._inside.get(source, ()), source, target, targets):
            yield self.volumes[path], place

    def keyed_below(self, source: Path) -> list[Path]:
        """Return the paths with `x-files` that lie inside this one. None of them is a part of its files."""
        return self._keyed_below.get(source, [])

    def keyed_inside(self, bind: ProjectBind) -> Iterator[tuple[Path, str]]:
        """Yield each path with `x-files` inside a mounted folder, and its target, unless another mount hides it."""
        return _shown(self.keyed_below(bind.source), bind.source, bind.target, bind.targets)


def _shown(paths: Iterable[Path], source: Path, target: str, targets: Collection[str]) -> Iterator[tuple[Path, str]]:
    for path in paths:
        place = posixpath.join(target, path.relative_to(source))
        if next((parent for parent in with_parents(place) if parent in targets), target) == target:
            yield path, place


def _by_parent(paths: Iterable[Path]) -> dict[Path, list[Path]]:
    inside: dict[Path, list[Path]] = {}
    for path in sorted(paths):
        for parent in path.parents:
            inside.setdefault(parent, []).append(path)
    return inside


def is_empty(source: Path, files: FileScan, expected: Collection[Path] = ()) -> bool:
    """Say whether a folder is missing, or has nothing but placeholders and `expected` folders that are empty, too."""
    is_folder = False
    for _, folders, others in files.walk(source):
        is_folder = True
        folders[:] = [folder for folder in folders if not is_ignored(folder.name)]
        if not all(is_ignored(path.name) for path in others) or any(folder not in expected for folder in folders):
            return False
    return is_folder or not files.exists(source)

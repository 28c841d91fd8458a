"""Folders for data that lie inside other mounted folders of the project: `./data/uploads` in `./data`."""

import posixpath
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

from swarm_api.compose.file_source import FileSource
from swarm_api.spec.host_paths import with_parents
from swarm_api.spec.project_folders import is_ignored


class DataFolders:
    """Those of a project's mounted folders that containers are to fill, each of which becomes a volume."""

    def __init__(self, mounted: Mapping[Path, str], files: FileSource, written: Collection[Path] = ()) -> None:
        """`mounted` has the name of the volume for each relative path of the project's services."""
        expected = {parent for path in mounted for parent in (path, *path.parents)}
        self.volumes = {path: name for path, name in mounted.items() if is_empty(path, files, expected)}
        self._written = self.volumes.keys() & written
        self._inside: dict[Path, list[Path]] = {}
        for path in sorted(self.volumes):
            for parent in path.parents:
                self._inside.setdefault(parent, []).append(path)

    def is_filled(self, source: Path) -> bool:
        """Say whether a service writes to this folder, or to a folder for data in it or around it."""
        return not self._written.isdisjoint((source, *source.parents, *self._inside.get(source, ())))

    def inside(self, source: Path, target: str, targets: Collection[str]) -> Iterator[tuple[str, str]]:
        """Yield the volume and the target of each folder inside a mounted one, unless another mount hides it."""
        for path in self._inside.get(source, ()):
            place = posixpath.join(target, path.relative_to(source))
            if next((parent for parent in with_parents(place) if parent in targets), target) == target:
                yield self.volumes[path], place


def is_empty(source: Path, files: FileSource, expected: Collection[Path] = ()) -> bool:
    """Say whether a folder is missing, or has nothing but placeholders and `expected` folders that are empty, too."""
    is_folder = False
    for inner, folders, names in files.walk(source):
        is_folder = True
        folders[:] = [name for name in folders if not is_ignored(name)]
        if not all(map(is_ignored, names)) or any(Path(inner, f) not in expected for f in folders):
            return False
    return is_folder or not files.exists(source)

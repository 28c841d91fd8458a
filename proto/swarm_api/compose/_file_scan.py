"""What one conversion has seen of a project's files.

A folder may be mounted by many services, lie inside other mounts, and be sent in two forms and a listing. All of these
get their answers from here, so each folder is listed once, each file is read once, and they agree.
"""

from collections.abc import Iterator
from pathlib import Path

from swarm_api.compose.file_source import DiskFiles, FileSource, FileStatus
from swarm_api.files._repository import Repository
from swarm_api.files.bounded_file import within_limit

#: In a project's folder, it has what the client remembers of the checkout. No deploy sends a folder whose name
#: begins so.
RECORD_FOLDER = ".raftswarm"


class FileScan:
    """The files of a source, as they were when they were first asked for."""

    def __init__(self, source: FileSource) -> None:
        self.source = source
        self.disk = source if isinstance(source, DiskFiles) else None
        self._listings: dict[Path, tuple[list[Path], list[Path]] | None] = {}
        self._statuses: dict[Path, FileStatus] = {}
        self._contents: dict[Path, bytes] = {}
        self._repositories: dict[Path, Repository | None] = {}

    def walk(self, top: Path) -> Iterator[tuple[Path, list[Path], list[Path]]]:
        """Yield each readable folder with its folders and its other entries. Remove a folder to have it skipped."""
        unvisited = [top]
        while unvisited:
            folder = unvisited.pop()
            if (listing := self._listing(folder)) is not None:
                folders, others = list(listing[0]), listing[1]
                yield folder, folders, others
                unvisited += reversed(folders)

    def _listing(self, folder: Path) -> tuple[list[Path], list[Path]] | None:
        if folder not in self._listings:
            self._listings[folder] = None
            for _, folders, others in self.source.walk(folder):
                inner = [folder / name for name in folders if not name.startswith(RECORD_FOLDER)]
                self._listings[folder] = inner, [folder / name for name in others]
                break
        return self._listings[folder]

    def status(self, path: Path) -> FileStatus:
        """Describe an existing file or folder. Raises OSError."""
        if (status := self._statuses.get(path)) is None:
            status = self._statuses[path] = self.source.status(path)
        return status

    def is_file(self, path: Path) -> bool:
        """Say whether the path names a regular file."""
        try:
            return self.status(path).is_file
        except (OSError, ValueError):  # the path may have a NUL
            return False

    def exists(self, path: Path) -> bool:
        """Say whether the path names anything."""
        return self.source.exists(path)

    def read(self, file: Path, limit_bytes: int) -> bytes:
        """Return a file's content. Raises OSError."""
        if file not in self._contents:
            self._contents[file] = self.source.read(file, limit_bytes)
        return within_limit(self._contents[file], limit_bytes)

    def repository_of(self, path: Path) -> Repository | None:
        """Return the git repository that has the path. It remembers what git has said."""
        if path not in self._repositories:
            self._repositories[path] = self.disk.repository_of(path) if self.disk else None
        return self._repositories[path]

"""Files on their way into a volume.  They gather next to its folder, and take its place at once when all are on disk.

The engine keeps a volume in `NAME/_data`, and deletes all of `NAME` with it, and so the files next to it.
Files that no later attempt continues have a note, a link to them, by which the next worker finds them if this one dies.
"""

import errno
import os
import shutil
from contextlib import suppress
from pathlib import Path

import structlog
from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import sync_folder
from swarm_api.volumes_pb2 import VolumeChunk

from swarm_worker.libc import checked, libc
from swarm_worker.transfers.disk import require_room
from swarm_worker.volumes.own_entries import REPLACED, RESTORES, is_half_swapped
from swarm_worker.volumes.reader import opened
from swarm_worker.volumes.writer import write_chunk

_AT_FDCWD, _RENAME_EXCHANGE = -100, 2

log = structlog.get_logger(__name__)


class Staging:
    """The next content of the volume whose folder is `data`. It gathers in `home`, or else next to that."""

    def __init__(self, data: Path, name: str, home: Path | None = None) -> None:
        self._data = data
        self._private = (home or data.parent) / name  # keeps the node's users from the files, whatever their modes
        self._files = self._private / "files"

    @classmethod
    def inside(cls, data: Path, name: str) -> "Staging":
        """Gather the files in the folder itself, for `entry_swap.py`."""
        home = data / RESTORES
        if home.is_symlink():
            raise OSError(errno.ELOOP, "restores need this name, so delete the link", RESTORES)
        home.mkdir(0o700, exist_ok=True)
        return cls(data, name, home)

    @property
    def is_inside(self) -> bool:
        """Whether the files gather in the volume's own folder."""
        return self._private.parent == self._data / RESTORES

    @property
    def data(self) -> Path:
        """The volume's folder."""
        return self._data

    @property
    def files(self) -> Path:
        """Where the files gather, and where `exchange` leaves the old ones."""
        return self._files

    @property
    def old_files(self) -> Path:
        """Where a swap leaves the old files."""
        return self._private / REPLACED if self.is_inside else self._files

    def note_as(self, note: Path) -> None:
        """Make the note for `clear_noted`, before the first file."""
        note.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        note.symlink_to(self._private)
        sync_folder(note.parent)
        sync_folder(note.parent.parent)

    def write(self, chunk: VolumeChunk) -> None:
        """Add files; CallError when the disk is nearly full."""
        require_room(self._data, 0)
        if not is_there(self._files):
            self._private.mkdir(0o700, exist_ok=True)
            self._files.mkdir()
            self._files.chmod(0o755)
        write_chunk(self._files, chunk)

    def sync(self) -> None:
        """Have all that was written on the disk."""
        sync_file_system(self._data)

    def publish(self) -> None:
        """Make the files the volume's, which has to be empty; nothing happens if they are already."""
        if is_there(self._files):
            self._files.rename(self._data)

    def exchange(self) -> None:
        """Make the files the volume's, and keep the volume's here."""
        checked(libc.renameat2(_AT_FDCWD, bytes(self._files), _AT_FDCWD, bytes(self._data), _RENAME_EXCHANGE))

    def sync_name(self) -> None:
        """Have the outcome of `publish` or `exchange` on the disk."""
        sync_folder(self._data.parent)

    def clear(self) -> None:
        """Delete the files that are here."""
        if is_there(self._private):
            shutil.rmtree(self._private)


def clear_noted(note: Path) -> None:
    """Delete the files of a note, and then the note. If that fails, the next worker tries again."""
    try:
        if not note.is_symlink() or is_half_swapped(private := note.readlink()):
            return
        if is_there(private):
            shutil.rmtree(private)
        if private.parent.name == RESTORES:
            with suppress(OSError):  # other files are kept there
                private.parent.rmdir()
        note.unlink(missing_ok=True)
    except OSError as error:
        log.warning("the files of a restore could not be deleted", error=str(error))


def sync_file_system(folder: Path) -> None:
    """Have the folder's files on the disk: one call for the file system is far faster than one for each file."""
    with opened(bytes(folder), os.O_RDONLY) as handle:
        checked(libc.syncfs(handle))

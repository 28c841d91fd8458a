"""Moves the files of an exchange for `x-files: checkout`, while containers may go on writing the volume.

Only the files that the decision has named are moved, one by one. A folder never is: it may have become a container's
since, or be a mount point. Each step can be repeated after a power cut.

A container loses a mount if the file under it is moved. So such a file stays, and only its content leaves and arrives.
"""

import posixpath
from collections.abc import Callable, Collection, Container, Iterable
from contextlib import suppress
from stat import S_ISDIR, S_ISREG

from swarm_api.spec._ignore_rules import parents_of

from swarm_worker.volumes.folder_files import OBSTACLES, FolderFiles


def take_out(
    volume: FolderFiles, aside: FolderFiles, files: Collection[str], folders: Iterable[str], mounted_on: Container[str]
) -> None:
    """Set these files aside, and remove those of the folders that are empty then. Raises OSError."""
    _copy_folders(volume, aside, {folder for path in files for folder in parents_of(path)})
    for path in files:
        if not _is_file(volume, path) or aside.status(path) is not None:
            continue
        if path in mounted_on and empty_in_place(volume, aside, path):
            continue
        with suppress(FileNotFoundError):
            volume.move_to(aside, path, is_synced=False)
    for folder in set(map(posixpath.dirname, files)):
        with suppress(OSError):
            volume.remove_bytecode(folder)  # a new source may have the size and time of the old one
    for folder in sorted(folders, reverse=True):
        with suppress(OSError):
            volume.remove_empty_folder(folder)


def bring_in(
    source: FolderFiles,
    volume: FolderFiles,
    files: Iterable[str],
    mounted_on: Container[str],
    rescue: Callable[[], FolderFiles],
) -> list[str]:
    """Move these files in, and return those that meet an obstacle. Raises OSError.

    What a container has put at one of the paths since the decision goes to `rescue`.
    """
    _copy_folders(source, volume, source.folders())
    blocked = []
    for path in (path for path in files if _is_file(source, path)):
        if path in mounted_on and _fill_in_place(source, volume, path):
            continue
        try:
            if _is_file(volume, path):
                volume.move_to(rescue(), path)
            source.move_to(volume, path, is_synced=False)
        except OSError as error:
            if error.errno not in OBSTACLES:
                raise
            blocked.append(path)
    return blocked


def empty_in_place(volume: FolderFiles, aside: FolderFiles, path: str) -> bool:
    """Set a file's content aside. Say whether that was possible; it is not for a program that runs, for example."""
    with suppress(OSError):
        if _size_of_plain_file(volume, path) is not None:
            aside.make_folder(posixpath.dirname(path))
            volume.copy_to(aside, path)
            volume.truncate(path)
            return True
    return False


def _fill_in_place(source: FolderFiles, volume: FolderFiles, path: str) -> bool:
    """Say whether that was possible."""
    with suppress(OSError):
        if _size_of_plain_file(volume, path) == 0:
            source.pour_into(volume, path)
            return True
    return False


def _size_of_plain_file(files: FolderFiles, path: str) -> int | None:
    """Return None unless it is a regular file without another name, under which a write would show too."""
    status = files.status(path)
    return status.st_size if status and S_ISREG(status.st_mode) and status.st_nlink == 1 else None


def _is_file(files: FolderFiles, path: str) -> bool:
    return (status := files.status(path)) is not None and not S_ISDIR(status.st_mode)


def _copy_folders(source: FolderFiles, target: FolderFiles, folders: Iterable[str]) -> None:
    """Make the folders that the target lacks, with their owners and modes."""
    for folder in sorted(folders):
        if target.status(folder) is None and (access := source.access(folder)):
            with suppress(NotADirectoryError):
                target.make_folder(folder)
                target.set_access(folder, access)

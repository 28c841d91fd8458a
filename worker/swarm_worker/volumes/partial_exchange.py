"""Moves the files of an exchange for `x-files: checkout`, while containers may go on writing the volume.

Only the files that the decision has named are moved, one by one. A folder never is: it may have become a container's
since, or be a mount point. Each step can be repeated after a power cut.
"""

import posixpath
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from stat import S_ISDIR

from swarm_api.spec._ignore_rules import parents_of

from swarm_worker.volumes.folder_files import OBSTACLES, FolderFiles


def take_out(volume: FolderFiles, aside: FolderFiles, files: Collection[str], folders: Iterable[str]) -> None:
    """Set these files aside, and remove those of the folders that are empty then. Raises OSError."""
    _copy_folders(volume, aside, {folder for path in files for folder in parents_of(path)})
    for path in files:
        if _is_file(volume, path) and aside.status(path) is None:
            with suppress(FileNotFoundError):
                volume.move_to(aside, path, is_synced=False)
    for folder in set(map(posixpath.dirname, files)):
        with suppress(OSError):
            volume.remove_bytecode(folder)  # a new source may have the size and time of the old one
    for folder in sorted(folders, reverse=True):
        with suppress(OSError):
            volume.remove_empty_folder(folder)


def bring_in(
    source: FolderFiles, volume: FolderFiles, files: Iterable[str], rescue: Callable[[], FolderFiles]
) -> list[str]:
    """Move these files in, and return those that meet an obstacle. Raises OSError.

    What a container has put at one of the paths since the decision goes to `rescue`.
    """
    _copy_folders(source, volume, source.folders())
    blocked = []
    for path in (path for path in files if _is_file(source, path)):
        try:
            if _is_file(volume, path):
                volume.move_to(rescue(), path)
            source.move_to(volume, path, is_synced=False)
        except OSError as error:
            if error.errno not in OBSTACLES:
                raise
            blocked.append(path)
    return blocked


def _is_file(files: FolderFiles, path: str) -> bool:
    return (status := files.status(path)) is not None and not S_ISDIR(status.st_mode)


def _copy_folders(source: FolderFiles, target: FolderFiles, folders: Iterable[str]) -> None:
    """Make the folders that the target lacks, with their owners and modes."""
    for folder in sorted(folders):
        if target.status(folder) is None and (access := source.access(folder)):
            with suppress(NotADirectoryError):
                target.make_folder(folder)
                target.set_access(folder, access)

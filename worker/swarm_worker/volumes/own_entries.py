"""Tells the data in a folder from what its file system and restores keep there."""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

#: Restores work in here if they cannot work next to the folder. No backup has it.
RESTORES = ".raftswarm-restore"
LOST_AND_FOUND = "lost+found"
#: The names of the folder for the old entries, by how far a swap is (`entry_swap.py`).
LEAVING, LEFT, REPLACED = "leaving", "left", "old"


def data_entries(folder: Path) -> Iterator[Path]:
    """Yield the entries that are the user's."""
    with os.scandir(folder) as entries:
        yield from (folder / entry.name for entry in entries if entry.name not in (RESTORES, LOST_AND_FOUND))


def is_half_swapped(private: Path) -> bool:
    """Say whether the restore that works in this folder has moved only some of the entries."""
    return is_real_folder(private / LEAVING) or is_real_folder(private / LEFT)


def half_swaps(folder: Path) -> list[str]:
    """Name the restores that broke off in a folder. Their journals may be on other nodes."""
    with suppress(OSError, ValueError):  # a file server may distrust root, and others judge the path
        if is_real_folder(folder / RESTORES):
            found = filter(is_real_folder, (folder / RESTORES).iterdir())
            return [one.name for one in found if one.stat().st_uid == os.geteuid() and is_half_swapped(one)]
    return []


def refuse_half_swapped(folder: Path) -> None:
    """Raise OSError if the folder has only a part of its files."""
    if half_swaps(folder):
        raise OSError(errno.EBUSY, "a restore broke off while it replaced the files; restore it again")


def is_real_folder(path: Path) -> bool:
    """Say whether there is a folder, and no link that a container may have put in its place."""
    try:
        return stat.S_ISDIR(path.lstat().st_mode)
    except (FileNotFoundError, NotADirectoryError):
        return False

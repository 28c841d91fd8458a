"""Replaces the entries of a folder that cannot be exchanged as a whole, such as a mount point.

All old entries leave before the first new one comes. The name of the folder that takes them says how far that is, so
each step can be taken back, also after an attempt to do so broke off.
"""

import errno
import os
import shutil
from pathlib import Path

from swarm_api.files.atomic_file import sync_folder

from swarm_worker.volumes.own_entries import LEAVING, LEFT, REPLACED, data_entries, is_real_folder
from swarm_worker.volumes.staging import Staging

_ACL_PREFIX = "system.posix_acl_"


def swap_entries(staging: Staging) -> None:
    """Give the volume's folder the staged entries, owner and mode."""
    old = staging.files.with_name("prepared")
    old.mkdir(exist_ok=True)
    _copy_properties(staging.data, old)
    old = _renamed(old, LEAVING)
    _move_entries(staging.data, old)
    old = _renamed(old, LEFT)
    _move_entries(staging.files, staging.data)
    _copy_properties(staging.files, staging.data)
    _renamed(old, REPLACED)


def undo_entry_swap(staging: Staging) -> None:
    """Take back as much of `swap_entries` as has happened."""
    private = staging.files.parent
    if not (is_real_folder(private) and is_real_folder(staging.files)):
        return
    if is_real_folder(private / REPLACED):
        _renamed(private / REPLACED, LEFT)
    if is_real_folder(private / LEFT):
        _move_entries(staging.data, staging.files)
        _renamed(private / LEFT, LEAVING)
    if is_real_folder(private / LEAVING):
        _move_entries(private / LEAVING, staging.data)
        _copy_properties(private / LEAVING, staging.data)
        (private / LEAVING).rmdir()
        sync_folder(private)


def _renamed(folder: Path, name: str) -> Path:
    renamed = folder.rename(folder.with_name(name))
    sync_folder(folder.parent)
    return renamed


def _move_entries(source: Path, target: Path) -> None:
    for entry in list(data_entries(source)):
        entry.rename(target / entry.name)
    sync_folder(target)
    sync_folder(source)


def _copy_properties(source: Path, target: Path) -> None:
    status = source.stat()
    os.chown(target, status.st_uid, status.st_gid)
    try:
        for name in os.listxattr(target):
            if name.startswith(("user.", _ACL_PREFIX)):
                os.removexattr(target, name)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
    shutil.copystat(source, target)
    sync_folder(target)

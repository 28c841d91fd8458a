"""Replacing all Raft data of a manager, so that a crash at any moment leaves the old data or the new, complete.

    raft.making       the new data while they are written
    raft.next         the same, complete and durable: from the rename to this name on, the new data count
    raft.before-TIME  the old data, kept until the node leaves or is demoted, or an operator removes them
    raft              what a manager runs on
    raft.given-up     a mark: the cluster continued without these data, so they go aside and the manager joins again

A manager that starts, and every command that is about to replace the data, first completes what a crash interrupted:
`finish_swap`.
"""

import contextlib
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import sync_folder, write_private
from swarm_api.security.identity import utc_now

from swarm_manager.config import Settings
from swarm_manager.raft.storage.data_keys import KeyFile, KeyRing
from swarm_manager.raft.storage.disk import Disk, LocalDisk
from swarm_manager.raft.storage.encrypted_disk import EncryptedDisk, open_folder


@contextlib.contextmanager
def opened(settings: Settings, unlock_key: bytes | None = None) -> Iterator[EncryptedDisk]:
    """The data of a manager that does not run.

    KeysUnusable, such as when they are locked and no unlock key is given; InvalidConfig when the manager runs.
    """
    with (
        contextlib.closing(KeyFile(LocalDisk(settings.key_dir))) as key_file,
        contextlib.closing(open_folder(settings.raft_dir, key_file, unlock_key)) as disk,
    ):
        yield disk


def prepare_swap(settings: Settings, ring: KeyRing, write: Callable[[Disk], None]) -> None:
    """Have new data written next to those in use, durably; nothing counts yet.  OSError when the disk refuses."""
    making = _making(settings)
    shutil.rmtree(making, ignore_errors=True)
    making.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    try:
        with contextlib.closing(EncryptedDisk(LocalDisk(making), ring)) as disk:
            write(disk)
    except BaseException:
        shutil.rmtree(making, ignore_errors=True)
        raise


def commit_swap(settings: Settings) -> None:
    """From now on the data that were prepared count; `finish_swap` puts them in place."""
    _making(settings).rename(settings.new_raft_dir)
    sync_folder(settings.raft_dir.parent)


def finish_swap(settings: Settings) -> None:
    """Complete a replacement that was committed, and drop one that was not.  OSError when the disk refuses."""
    making, following = _making(settings), settings.new_raft_dir
    if is_there(making):
        shutil.rmtree(making)
    if is_there(_superseded_mark(settings)):
        settings.members_file.unlink(missing_ok=True)  # first: without data, it must not start as the member it was
        _move_aside(settings)
        _superseded_mark(settings).unlink()
    if is_there(following):
        _move_aside(settings)
        following.rename(settings.raft_dir)
        sync_folder(settings.raft_dir.parent)


def set_aside(settings: Settings) -> None:
    """Move the data aside, because the cluster continued without them in a later epoch: the manager can join again."""
    write_private(_superseded_mark(settings), b"")
    finish_swap(settings)


def _move_aside(settings: Settings) -> None:
    if is_there(settings.raft_dir):
        settings.raft_dir.rename(settings.raft_dir.with_name(f"raft.before-{utc_now():%Y%m%dT%H%M%S.%f}"))
        sync_folder(settings.raft_dir.parent)


def _superseded_mark(settings: Settings) -> Path:
    return settings.raft_dir.with_name("raft.given-up")


def _making(settings: Settings) -> Path:
    return settings.raft_dir.with_name("raft.making")

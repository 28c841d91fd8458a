"""Keeps the folders that `restricted` tasks mount from being exchanged for others.

Theory of operation
    The engine takes a path for a bind and follows its links: when the container starts, and again for each `cp`.  Who
    may write to a folder on that path can put a link there at any time, and so get any folder of the node.  So the node
    opens the path itself, one name at a time, and mounts what it has opened at a path of its own, which the engine gets
    (docs/internals/design.md#pinned-bind-mounts).

    Each task has a tmpfs, with a mount point for each of its binds.  An engine that does not see these mounts finds no
    source and says so; it would take a bare mount point for an empty folder.
"""

import contextlib
import ctypes
import errno
import json
import os
import posixpath
import stat
import threading
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from swarm_api.files.machine_files import MAX_LINKS, machine_mount_namespace, on_machine
from swarm_api.naming import BINDS_LABEL
from swarm_api.objects_pb2 import Task
from swarm_api.spec.host_paths import BINDS_SUFFIX, as_bind, canonical, data_folder, folder_of, is_below, is_unmountable

from swarm_worker.libc import checked, libc
from swarm_worker.tasks.runtime import RefusedError

_CLONE_FS, _CLONE_NEWNS = 0x200, 0x20000
_MS_BIND, _MS_REC, _MS_PRIVATE = 0x1000, 0x4000, 0x40000
_MNT_DETACH = 2


class PinnedBinds:
    """The mounts that stand for the sources of binds. Methods block, and may run in parallel for different tasks."""

    def __init__(self, run_dir: Path) -> None:
        # Not in the run directory: `rm -r` of that would delete the files of users.
        self._folder = run_dir.with_name(run_dir.name + BINDS_SUFFIX)
        self._releasing = threading.Lock()  # a task's removal and a sweep may both ask for it

    def pin(self, task: Task, files_id: str = "") -> Task:
        """The task as the engine gets it: if it is restricted, with sources that no container can change.

        Raises RefusedError for a source that is missing, or behind a link that `opened` does not follow.
        """
        if not task.restricted or not any(map(folder_of, task.spec.container.mounts)):
            return task
        files_id = files_id or task.id  # see files.py
        self.release(files_id)  # those of an earlier attempt or task
        pinned = Task()
        pinned.CopyFrom(task)
        writable = (mount for mount in task.spec.container.mounts if data_folder(mount) and not mount.read_only)
        sources = {canonical(mount.target): data_folder(mount) for mount in writable}
        pinned.spec.container.labels[BINDS_LABEL] = json.dumps(sources)  # the pins are gone after a reboot
        _among_mounts_of_machine(lambda: _pin(pinned, self._folder / files_id))
        return pinned

    def release(self, task_id: str) -> None:
        """Remove the task's mounts, if it has any. Its container keeps its own."""
        with self._releasing:
            if on_machine(self._folder / task_id).exists():
                _among_mounts_of_machine(lambda: _release(self._folder / task_id))

    def keep_only(self, task_ids: Collection[str]) -> None:
        """Remove the mounts of all other tasks."""
        folder = on_machine(self._folder)
        for entry in folder.iterdir() if folder.is_dir() else ():
            if entry.name not in task_ids:
                self.release(entry.name)

    def close(self) -> None:
        """Remove the mounts of all tasks, and their folder."""
        self.keep_only(())
        with contextlib.suppress(FileNotFoundError):
            on_machine(self._folder).rmdir()


def make_folder(path: str) -> None:
    """Make a folder of the machine, and its parents. RefusedError for a link that `opened` does not follow."""
    with opened(on_machine("/"), path, create=True):
        return


@contextlib.contextmanager
def opened(root: Path, path: str, *, create: bool = False) -> Iterator[tuple[int, str]]:
    """A descriptor (O_PATH) of `path` on the machine whose root is `root`, and the path without links.

    It follows a link only to where its maker could go anyway: into the folder that holds the link, or from a folder
    that only the operator can write to, such as /etc.  RefusedError for others.  `create` makes missing folders.
    """
    found, here, rest, links = os.open(root, os.O_PATH), "/", _names(path), 0
    try:
        while rest:
            folder, here = here, posixpath.join(here, name := rest.pop(0))
            found = _replaced(found, _open_name(found, name, create=create))
            if not stat.S_ISLNK(os.fstat(found).st_mode):
                continue
            target = canonical(posixpath.join(folder, os.readlink("", dir_fd=found)))
            if not (is_below(target, folder) or is_unmountable(folder)):
                raise RefusedError(
                    f"{here} is a link to {target} on this node, and the policy restricted follows no link out of its "
                    "folder: mount what it leads to"
                )
            if links == MAX_LINKS:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
            found, here, rest, links = _replaced(found, os.open(root, os.O_PATH)), "/", _names(target) + rest, links + 1
        yield found, here
    finally:
        os.close(found)


def _replaced(old: int, new: int) -> int:
    os.close(old)
    return new


def _names(path: str) -> list[str]:
    return list(filter(None, canonical(path).split("/")))


def _open_name(folder: int, name: str, *, create: bool) -> int:
    """What has this name in the folder; of a link, the link."""
    try:
        return os.open(name, os.O_PATH | os.O_NOFOLLOW | os.O_DIRECTORY, dir_fd=folder)  # only this wakes autofs
    except NotADirectoryError:
        return os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=folder)
    except FileNotFoundError:
        if not create:
            raise
    with contextlib.suppress(FileExistsError):  # another task was faster
        os.mkdir(name, dir_fd=folder)
    return _open_name(folder, name, create=False)


def _pin(task: Task, folder: Path) -> None:
    """Mount the task's sources in `folder`, and name these mounts in the task."""
    folder.parent.mkdir(mode=0o700, exist_ok=True)
    folder.mkdir()
    _mount("raftswarm", folder, kind=b"tmpfs")
    for number, mount in enumerate(task.spec.container.mounts):
        if not folder_of(mount):
            continue
        mount.CopyFrom(as_bind(mount))
        try:
            with opened(Path("/"), mount.source) as (source, path):
                # No container can exchange what is in `/` or /run, and a mount of these would contain itself.
                is_fixed = is_unmountable(posixpath.dirname(path))
                mount.source = path if is_fixed else _bind(source, folder / str(number))
        except OSError as error:
            raise RefusedError(f"{mount.source} could not be mounted on this node: {error.strerror}") from error


def _bind(source: int, point: Path) -> str:
    if stat.S_ISDIR(os.fstat(source).st_mode):
        point.mkdir()
    else:
        point.touch()
    _mount(str(source), point, _MS_BIND | _MS_REC)
    return str(point)


def _release(folder: Path) -> None:
    if folder.is_mount():
        _mount("", folder, _MS_PRIVATE | _MS_REC)  # or the disks that are mounted in the sources would go, too
        checked(libc.umount2(bytes(folder), _MNT_DETACH))
    folder.rmdir()


def _among_mounts_of_machine(work: Callable[[], None]) -> None:
    """Call `work` where paths and mounts are the machine's, and the number of a descriptor is a path to it.

    The kernel binds only what is in the caller's own mount namespace, and the container image has another.
    """

    def enter_and_work() -> None:
        checked(libc.unshare(_CLONE_FS))
        with contextlib.ExitStack() as stack:
            descriptors = os.open("/proc/self/fd", os.O_PATH)
            stack.callback(os.close, descriptors)
            if namespace := machine_mount_namespace():
                checked(libc.setns(stack.enter_context(namespace.open("rb")).fileno(), _CLONE_NEWNS))
            os.fchdir(descriptors)
        work()

    with ThreadPoolExecutor(1) as thread:  # of its own: it stays there until it ends
        thread.submit(enter_and_work).result()


def _mount(source: str, point: Path, flags: int = 0, kind: bytes | None = None) -> None:
    checked(libc.mount(source.encode(), bytes(point), kind, ctypes.c_ulong(flags), None))

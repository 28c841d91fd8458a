"""One reading of a folder whose files may change meanwhile, which can tell whether it is of one moment.

Theory of operation
    A file is either sent, and then it cannot be taken back, or held: copied aside, as often as it changes. Folders are
    always held. If a later walk finds the same names with the same versions as were read, then all of them were as read
    at the moment before that walk began.

    That needs every change to give a new change time. Two kinds of changes would not, so each file is prepared before
    it is read: see `_wait_for_next_tick` and `_protect_pages`.
"""

import errno
import os
import stat
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from swarm_api.volumes_pb2 import FilePart

from swarm_worker.libc import write_out
from swarm_worker.volumes.aside import Aside, Copy
from swarm_worker.volumes.reader import (
    CLOCK_OF_FILES,
    File,
    described,
    is_folder,
    opened,
    parts_with_data,
    path_of,
    walk,
)

_SECOND_NS = 10**9
_BUSY_NS = 2 * _SECOND_NS  # a file that has changed so recently is likely to change again
_TICK_POLL_S = 0.002

_Inode = tuple[int, int]
#: Raises to end the work.
GoOn = Callable[[], None]


@dataclass
class Differences:
    """How a folder differs from what was read."""

    changed: int = 0
    vanished: int = 0
    is_sent_outdated: bool = False  #: then only a new reading can be of one moment

    def __bool__(self) -> bool:
        return bool(self.changed or self.vanished)


class _Held(NamedTuple):
    version: int
    status: os.stat_result
    part: FilePart


class Reading:
    """The files of a folder for one archive: `older_than`, then `rest`, or `hold` and `held`. All raise OSError."""

    def __init__(self, folder: Path, aside: Aside) -> None:
        self._folder = bytes(folder)
        self._aside = aside
        self._sent: dict[int, int] = {}  # versions by the hash of the path, as there may be millions
        self._first_names: dict[_Inode, bytes] = {}
        self._around_sent: dict[bytes, FilePart] = {}  # the folders that the archive needs, whatever becomes of them
        self._held: dict[bytes, _Held] = {}
        self._copies: dict[_Inode, tuple[int, Copy]] = {}  # with their versions
        self._lacked_sent = False  # at the latest `hold`
        self.has_passed_over = True  #: `older_than` has left files out

    def older_than(self, time_ns: int) -> Iterator[FilePart]:
        """Yield the files that are not yet sent, and have not changed since that time or just now. Hold the folders."""
        self.has_passed_over = False
        filled: set[bytes] = set()
        folders = {}
        for file in walk(self._folder, skips=self._is_sent):
            if is_folder(file):
                held = folders[file.path] = self._hold(file, lambda: None)
                if file.path in filled:
                    self._around_sent[file.path] = held.part
                    filled.add(file.path.rpartition(b"/")[0])
            elif _is_older(file.status, time_ns):
                filled.add(file.path.rpartition(b"/")[0])
                yield from self._send(file)
            else:
                self.has_passed_over = True
        self._held = folders

    def rest(self) -> Iterator[FilePart]:
        """Yield all that is not yet sent, as it is now."""
        self._held.clear()
        for file in walk(self._folder, skips=self._is_sent):
            if is_folder(file):
                self._around_sent.pop(file.path, None)
                self._held[file.path] = self._hold(file, lambda: None)
            elif file.path not in self._around_sent:  # no archive can have a file with files in it
                yield from self._send(file)
        yield from self._around_sent.values()
        yield from self.held()

    def hold(self, go_on: GoOn) -> None:
        """Copy aside all that is not sent, unless its copy is up to date. Raises NoRoomError."""
        sent_count = 0

        def skips(path: bytes) -> bool:
            nonlocal sent_count
            is_sent = self._is_sent(path)
            sent_count += is_sent
            return is_sent

        self._held = {file.path: self._hold(file, go_on) for file in walk(self._folder, skips=skips)}
        self._lacked_sent = sent_count != len(self._sent)

    def held(self) -> Iterator[FilePart]:
        """Yield what is held."""
        for _, status, part in self._held.values():
            self._link(part, status)
            if stat.S_ISREG(part.mode) and not part.same_as:
                yield from self._aside.parts(part, self._copies[_inode(status)][1])
            else:
                yield part

    def differences(self, go_on: GoOn, *, with_sent: bool = True) -> Differences:
        """Compare the folder with what was sent and held."""
        found = Differences(is_sent_outdated=with_sent and self._lacked_sent)
        unseen_sent, unseen_held = len(self._sent) if with_sent else 0, len(self._held)
        has_changed_folder = False
        for file in walk(self._folder, skips=(lambda _: False) if with_sent else self._is_sent):
            go_on()
            version, held = _version(file.status), self._held.get(file.path)
            if (sent_version := self._sent.get(hash(file.path))) is not None:
                unseen_sent -= 1
                is_same = version == sent_version
                found.is_sent_outdated |= not is_same
            else:
                unseen_held -= held is not None
                is_same = held is not None and held.version == version
            if not is_same and held and is_folder(file):
                has_changed_folder = True
            elif not is_same:
                found.changed += 1
        found.vanished = unseen_sent + unseen_held
        found.is_sent_outdated |= unseen_sent > 0
        if not found and (has_changed_folder or found.is_sent_outdated):  # a file has come and gone, for example
            found.changed = 1
        return found

    def _is_sent(self, path: bytes) -> bool:
        return hash(path) in self._sent

    def _send(self, file: File) -> Iterator[FilePart]:
        _wait_for_next_tick(file.status)
        self._sent[hash(file.path)] = _version(file.status)
        part = described(file)
        self._link(part, file.status)
        if stat.S_ISREG(part.mode) and not part.same_as:
            with opened(path_of(file.handle), os.O_RDONLY) as handle:
                _protect_pages(handle, file.status)
                yield from parts_with_data(handle, file.status.st_size, part)
        else:
            yield part

    def _hold(self, file: File, go_on: GoOn) -> _Held:
        go_on()
        version, inode = _version(file.status), _inode(file.status)
        if (held := self._held.get(file.path)) and held.version == version:
            return held
        _wait_for_next_tick(file.status)
        copied_version, earlier = self._copies.get(inode, (None, None))
        if stat.S_ISREG(file.status.st_mode) and copied_version != version:
            with opened(path_of(file.handle), os.O_RDONLY) as handle:
                _protect_pages(handle, file.status)
                self._copies[inode] = version, self._aside.copy(handle, file.status.st_size, earlier, go_on)
        return _Held(version, file.status, described(file))

    def _link(self, part: FilePart, status: os.stat_result) -> None:
        """Make it a hard link if the archive has its file under another name."""
        if status.st_nlink > 1 and not stat.S_ISDIR(status.st_mode):
            first_name = self._first_names.setdefault(_inode(status), part.path)
            part.same_as = b"" if first_name == part.path else first_name


def file_time_ns() -> int:
    """Return the time that a file would get now."""
    return time.clock_gettime_ns(CLOCK_OF_FILES)


def _inode(status: os.stat_result) -> _Inode:
    return status.st_dev, status.st_ino


def _version(status: os.stat_result) -> int:
    access = status.st_mode, status.st_uid, status.st_gid
    return hash((status.st_dev, status.st_ino, status.st_ctime_ns, status.st_mtime_ns, status.st_size, access))


def _is_older(status: os.stat_result, time_ns: int) -> bool:
    """Guess that the file will not change. A time in the future is from before the clock was set back."""
    now_ns = file_time_ns()
    return status.st_ctime_ns < min(time_ns, now_ns - _BUSY_NS) or status.st_ctime_ns > now_ns + _BUSY_NS


def _wait_for_next_tick(status: os.stat_result) -> None:
    """Wait until a change would get another time than the file has. The clock of files moves in steps."""
    has_whole_seconds = status.st_ctime_ns % _SECOND_NS == 0  # as on ext4 with small inodes
    latest_ns = status.st_ctime_ns + (_SECOND_NS - 1 if has_whole_seconds else 0)
    while 0 <= latest_ns - file_time_ns() < _BUSY_NS:
        time.sleep(_TICK_POLL_S)


def _protect_pages(handle: int, status: os.stat_result) -> None:
    """Have the next write through a mapping, as SQLite and LMDB make them, give the file a new time.

    The kernel notices only the first write to a page since that was last written to the disk.
    """
    try:
        if os.major(status.st_dev):
            write_out(handle)
        else:  # the pages may be those of another file, as on an overlay
            os.fdatasync(handle)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.EROFS, errno.ENOSYS):
            raise

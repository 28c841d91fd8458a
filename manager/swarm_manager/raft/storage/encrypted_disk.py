"""A `Disk` over another Disk that encrypts every file as a sequence of frames (encrypted_frames.py).

What it promises in addition to `Disk`
    * data that was not written by a holder of the keys is never returned;
    * where a file cannot be decrypted - a torn tail, damage, a forgery - it reads as zeros, as a lost page does.  Every
      reader has a checksum of its own, and names the file; `read` raises only when it knows more than that;
    * `open_append` takes the size in bytes of data, as everything above it counts.

`open_folder` is the one way to a manager's Raft data.
"""

import errno
import os
from collections.abc import Iterable
from pathlib import Path

from swarm_manager.raft.errors import KeysUnusable
from swarm_manager.raft.storage.data_keys import KeyFile, KeyRing
from swarm_manager.raft.storage.disk import AppendFile, Disk, LocalDisk, ReadFile
from swarm_manager.raft.storage.encrypted_frames import (
    HEAD_BYTES,
    START,
    Opened,
    Opener,
    Place,
    RandomBytes,
    Writer,
    body_bytes,
    is_encrypted,
)

_MARKER_BYTES = 16


def open_folder(folder: Path, key_file: KeyFile, unlock_key: bytes | None = None) -> "EncryptedDisk":
    """`open_disk` on a folder of this machine, locked until the disk is closed; the caller closes the key file."""
    disk = LocalDisk(folder)
    try:
        return open_disk(disk, key_file, unlock_key)
    except BaseException:
        disk.close()
        raise


def open_disk(
    data: Disk, key_file: KeyFile, unlock_key: bytes | None = None, *, random: RandomBytes = os.urandom
) -> "EncryptedDisk":
    """A manager's Raft data, for reading and writing; creates keys where there are neither keys nor data.

    Data from a version of raftswarm that did not encrypt is encrypted now; if the process is killed meanwhile, the next
    call continues.  Closing the disk closes `data`, but not the key file, which may open several.  KeysUnusable,
    WrongUnlockKey, OSError: nothing is closed.
    """
    if key_file.is_there:
        ring = key_file.open(unlock_key)
    else:
        if any(is_encrypted(_beginning(data, name)) for name in data.names()):
            raise KeysUnusable(
                f"the data in {data.describe()} is encrypted, but its key file is missing: restore that file from a "
                "copy, or let this manager join again"
            )
        ring = key_file.create(adopts_plain=bool(data.names()))
    disk = EncryptedDisk(data, ring, random=random)
    if ring.adopts_plain:
        disk.adopt_plain()
    return disk


def _beginning(disk: Disk, name: str) -> bytes:
    file = disk.open_read(name)
    try:
        return file.read(_MARKER_BYTES)
    finally:
        file.close()


class EncryptedDisk:
    """A `Disk` whose files are encrypted with the keys of a ring."""

    def __init__(self, disk: Disk, ring: KeyRing, *, random: RandomBytes = os.urandom) -> None:
        self.ring = ring
        self._disk = disk
        self._random = random
        self._opener = Opener(lambda: ring.by_id)
        self._key_ids: dict[str, frozenset[bytes]] = {}
        self._ends: dict[str, Place] = {}  # of files that were read, and not written since

    def names(self) -> list[str]:
        return self._disk.names()

    def read(self, name: str) -> bytes:
        file = self._disk.read(name)
        opened = self._open(name, file)
        return opened.data + bytes(len(file) - opened.end.file_bytes)

    def open_read(self, name: str) -> ReadFile:
        return _EncryptedReader(self._disk.open_read(name), self._opener, name)

    def create(self, name: str, head: bytes) -> AppendFile:
        writer = self._writer(name)
        self._key_ids[name] = frozenset({writer.key_id})
        self._ends.pop(name, None)
        return _EncryptedAppender(self._disk.create(name, writer.encrypt(head)), writer)

    def open_append(self, name: str, size_bytes: int) -> AppendFile:
        end = self._ends.get(name) or self._open(name, self._disk.read(name)).end
        if size_bytes != end.data_bytes:  # it had a torn tail when it was encrypted: not a boundary of frames
            end = self._replace(name, [self.read(name)[:size_bytes]])
        self._ends.pop(name, None)
        writer = self._writer(name, end)
        self._key_ids[name] |= {writer.key_id}
        return _EncryptedAppender(self._disk.open_append(name, end.file_bytes), writer)

    def replace(self, name: str, chunks: Iterable[bytes]) -> None:
        self._replace(name, chunks)

    def remove(self, name: str) -> None:
        self._disk.remove(name)
        self._key_ids.pop(name, None)
        self._ends.pop(name, None)

    def describe(self) -> str:
        return self._disk.describe()

    def close(self) -> None:
        self._disk.close()

    # -------------------------------------------------------------------------------------------- keys

    def keys_in_use(self) -> frozenset[bytes]:
        """The ids of the keys that any file is encrypted with."""
        for name in self._disk.names():
            if name not in self._key_ids:
                self.read(name)
        return frozenset().union(*list(self._key_ids.values()))

    def adopt_plain(self) -> None:
        """Encrypt what is still plaintext, file by file; from then on accept encrypted files only."""
        for name in self._disk.names():
            if not is_encrypted(_beginning(self._disk, name)):
                self._replace(name, [self._disk.read(name)])
        self.ring.refuse_plain()

    # ----------------------------------------------------------------------------------------- helpers

    def _open(self, name: str, file: bytes) -> Opened:
        opened = self._opener.open_file(name, file, self._disk.describe())
        self._key_ids[name] = opened.key_ids
        self._ends[name] = opened.end
        return opened

    def _writer(self, name: str, place: Place = START) -> Writer:
        return Writer(self.ring.current, name, self._random, place)

    def _replace(self, name: str, chunks: Iterable[bytes]) -> Place:
        writer = self._writer(name)
        self._ends.pop(name, None)
        before = self._key_ids.get(name, frozenset())
        # Until `replace` returns, the file may be the old or the new one.
        self._key_ids[name] = before | {writer.key_id}
        self._disk.replace(name, writer.encrypt_all(chunks))
        self._key_ids[name] = frozenset({writer.key_id})
        return writer.place


class _EncryptedAppender:
    """Writes one frame for each `append`; `truncate` goes back to a boundary since the last sync."""

    def __init__(self, file: AppendFile, writer: Writer) -> None:
        self._file = file
        self._writer = writer
        self._synced_bytes = writer.place.file_bytes
        self._places = {writer.place.data_bytes: writer.place}  # the boundaries since the last sync

    def append(self, data: bytes) -> None:
        frame = self._writer.encrypt(data, synced=self._synced_bytes)
        self._file.append(frame)
        self._places[self._writer.place.data_bytes] = self._writer.place

    def sync(self) -> None:
        self._file.sync()
        place = self._writer.place
        self._synced_bytes = place.file_bytes
        self._places = {place.data_bytes: place}

    def truncate(self, size_bytes: int) -> None:
        place = self._places[size_bytes]
        self._file.truncate(place.file_bytes)
        self._writer.place = place
        self._synced_bytes = min(self._synced_bytes, place.file_bytes)

    def close(self) -> None:
        self._file.close()


class _EncryptedReader:
    """The data of a file, frame by frame.  OSError when one is not valid, or the end of the file is missing."""

    def __init__(self, file: ReadFile, opener: Opener, name: str) -> None:
        self._file = file
        self._opener = opener
        self._name = name
        self._previous = START.previous
        self._may_end = False
        self._ahead = bytearray()

    def read(self, size_bytes: int) -> bytes:
        while len(self._ahead) < size_bytes and self._read_frame():
            continue
        out = bytes(self._ahead[:size_bytes])
        del self._ahead[:size_bytes]
        return out

    def close(self) -> None:
        self._file.close()

    def _read_frame(self) -> bool:
        head = self._file.read(HEAD_BYTES)
        if not head and self._may_end:
            return False
        frame = head + self._file.read(body_bytes(head) or 0)
        found = self._opener.open_next(self._name, frame, self._previous)
        if found is None:
            raise OSError(errno.EIO, f"the file {self._name!r} is damaged")
        data, self._previous, self._may_end = found
        self._ahead += data
        return True

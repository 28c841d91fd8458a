"""Both ends of a volume's copy to another node: checked, and resumable after either end was lost.

Theory of operation
    A frame is a chunk after the digest of that chunk and the digest before it, so each digest covers all so far.  It
    guards against accidents, and misses one in 2**113; TLS guards against others, and the sender decides anyway.  The
    receiver writes only what matches.  Now and then it syncs its disk and notes how far it is.  To resume, the sender
    reads its files from the start but leaves out the frames that the receiver has.  If the first frame that it sends
    matches, both have the same files up to there; if not, the receiver starts again with nothing.
"""

import errno
import hashlib
from collections.abc import Generator
from contextlib import closing
from pathlib import Path

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from google.protobuf.message import DecodeError
from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import sync_folder, write_private
from swarm_api.node_volumes_pb2 import CopyCheckpoint
from swarm_api.volumes_pb2 import VolumeChunk

from swarm_worker.volumes.own_entries import is_real_folder
from swarm_worker.volumes.reader import disk_usage, read_folder
from swarm_worker.volumes.removed_files import removed_files_of
from swarm_worker.volumes.staging import Staging

CHECKPOINT_CHUNKS = 256  # at most 128 MiB
_DIGEST_BYTES = 32
_NONCE = bytes(12)  # each chunk has its own key


class DamagedError(OSError):
    """A frame does not match its digest; another attempt may succeed."""


def frames(folder: Path, offset: int = 0) -> Generator[bytes]:
    """The frames of a folder.  Those within the first `offset` bytes are empty: they only show that work goes on."""
    digest = b""
    with closing(_chunks(folder)) as chunks:
        for chunk in chunks:
            content = chunk.SerializeToString()
            digest = _chained(digest, content)
            yield digest + content if offset <= 0 or chunk.is_last else b""
            offset -= _DIGEST_BYTES + len(content)


def _chunks(folder: Path) -> Generator[VolumeChunk]:
    if is_real_folder(removed_files_of(folder)):
        with closing(read_folder(removed_files_of(folder), live=True)) as chunks:
            yield from (VolumeChunk(set_aside=chunk.parts) for chunk in chunks)
    yield from read_folder(folder, live=True)  # the move compares fingerprints


def copied_bytes(folder: Path) -> int:
    """Return the room that a volume takes, with the files that deploys have set aside."""
    set_aside = removed_files_of(folder)
    return disk_usage(folder) + (disk_usage(set_aside) if is_real_folder(set_aside) else 0)


class Receiver:
    """One attempt to fill the empty volume whose folder is `data`; it continues where the last one ended."""

    def __init__(self, data: Path) -> None:
        self._staging = Staging(data, "incoming")
        self._set_aside = Staging(removed_files_of(data), "incoming-removed")
        self._note = data.with_name("incoming.progress")
        self.progress = CopyCheckpoint.FromString(self._note.read_bytes() if is_there(self._note) else b"")
        self._has_matched = False
        if not self.progress.chunks:
            self._staging.clear()
            self._set_aside.clear()

    def take(self, frame: bytes) -> None:
        """Check a frame and write its files; DamagedError if it does not match."""
        if not frame:
            return
        progress, content = self.progress, memoryview(frame)[_DIGEST_BYTES:]
        digest = _chained(progress.digest, content)
        if digest != frame[:_DIGEST_BYTES]:
            if not self._has_matched:
                self._note.unlink(missing_ok=True)
                sync_folder(self._note.parent)
            raise DamagedError(errno.EBADMSG, f"chunk {progress.chunks + 1} does not match its digest")
        try:
            chunk = VolumeChunk.FromString(content)  # type: ignore[arg-type]  # any buffer will do
        except DecodeError as error:
            raise OSError(errno.EBADMSG, "the other node sends something else than files") from error
        if chunk.set_aside:
            self._set_aside.data.mkdir(0o700, exist_ok=True)
            self._set_aside.write(VolumeChunk(parts=chunk.set_aside))
        self._staging.write(chunk)
        self._has_matched = True
        self.progress = CopyCheckpoint(
            chunks=progress.chunks + 1,
            digest=digest,
            copied_bytes=progress.copied_bytes + len(frame),
            is_complete=chunk.is_last,
        )
        if not self.progress.chunks % CHECKPOINT_CHUNKS:
            self._checkpoint()

    def close(self) -> None:
        """Keep what has arrived.  If that is all, it is the volume's content afterwards, and on the disk."""
        if self._has_matched:
            self._checkpoint()
        if self.progress.is_complete:
            self._set_aside.publish()
            self._staging.publish()
            self._staging.sync_name()

    def _checkpoint(self) -> None:
        try:
            self._staging.sync()
        except OSError:  # Linux reports a lost write once: a second sync would succeed without the data
            self._has_matched = self.progress.is_complete = False
            raise
        write_private(self._note, self.progress.SerializeToString())


def _chained(before: bytes, content: bytes | memoryview) -> bytes:
    """GMAC first shortens the content to 16 bytes: without SHA instructions, SHA-256 takes fifteen times as long."""
    key = hashlib.sha256(before).digest()
    return hashlib.sha256(key + AESGCM(key).encrypt(_NONCE, b"", content)).digest()

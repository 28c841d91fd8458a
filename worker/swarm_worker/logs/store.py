"""The folder of kept logs: for each task its frames in TASK.gz, and its record in TASK.json.

A log exists once its record does, which is written last and removed first.  The files alone count, so any thread or
process may read.  All methods block.
"""

import dataclasses
import json
import os
import re
import shutil
import tempfile
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import suppress
from errno import ENOSPC
from pathlib import Path
from typing import BinaryIO, NamedTuple

from swarm_api.containers_pb2 import LogRead
from swarm_api.files.atomic_file import replacing, write_private

from swarm_worker.core.kept_logs import KeptLog
from swarm_worker.engine.frames import split_frames
from swarm_worker.engine.log_frames import nanoseconds
from swarm_worker.logs.blocks import Block, DamagedLogError, blocks_of, packed
from swarm_worker.logs.selection import selected

RESERVE_BYTES = 256 * 2**20  # of the disk stay free for the cluster's state
_BLOCK_BYTES = 128 * 1024  # each reader holds one, and a search may read hundreds of logs at once
_SMALL_BYTES = 64 * 1024  # such a log may use a part of the reserve: it may tell why the disk is full
_TASK_ID = re.compile(r"[\w-]{1,128}", re.ASCII)
_FIELDS = frozenset(field.name for field in dataclasses.fields(KeptLog))


class _FileVersion(NamedTuple):
    """Tells the file of a record from the one that replaces it."""

    task_id: str
    inode: int
    changed_ns: int
    size_bytes: int


class KeptLogs:
    """The logs of this node's removed containers."""

    def __init__(self, folder: Path, reserve_bytes: int = RESERVE_BYTES) -> None:
        self._folder = folder
        self._reserve_bytes = reserve_bytes
        self._listed: dict[_FileVersion, KeptLog | None] = {}

    @property
    def folder(self) -> Path:
        """Where the logs are."""
        return self._folder

    def all(self) -> list[KeptLog]:
        """Return the records, by the time of their first lines. Only those written since the last call are read."""
        before = self._listed
        listed = {version: before.get(version) or self.find(version.task_id) for version in self._record_files()}
        self._listed = listed
        return sorted(filter(None, listed.values()), key=lambda log: log.first_ns)

    def find(self, task_id: str) -> KeptLog | None:
        """Return the record of a task's log, if it is kept."""
        try:
            fields = json.loads(self._path(task_id, ".json").read_bytes())
            return KeptLog(**{name: fields[name] for name in _FIELDS.intersection(fields)})
        except (FileNotFoundError, NotADirectoryError, IsADirectoryError, ValueError, TypeError):
            return None

    def frames(self, log: KeptLog, read: LogRead) -> Generator[bytes, None, None]:
        """Yield what the engine would have sent, in chunks of whole frames. Raises OSError."""
        path = self._path(log.task_id, ".gz")
        if log.lacks_end and not path.exists():
            return
        with path.open("rb") as file:
            if os.fstat(file.fileno()).st_size == 0:
                raise DamagedLogError
            yield from filter(None, selected(file, read, log.attributes))

    def write(
        self,
        log: KeptLog,
        chunks: Iterable[bytes],
        max_bytes: int = 2**40,
        has_earlier: Callable[[], bool] = lambda: False,
    ) -> KeptLog | None:
        """Keep the end of a stream of frames, and return the completed record; None if there is nothing to keep.

        If the stream or the disk fails, what was kept of the task before stays.  `has_earlier` is asked after the
        stream, whether that lacked the start of the log.
        """
        target = self._path(log.task_id, ".gz")
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with tempfile.TemporaryFile(dir=self._folder) as spool:
            for frames in _batches(chunks, min(_BLOCK_BYTES, max_bytes // 4)):
                self._require_room(min(spool.tell(), _BLOCK_BYTES))
                spool.write(packed(frames))
            blocks = _last_blocks(spool, max_bytes)
            if not blocks:
                return None
            log = _completed(log, blocks, has_earlier=has_earlier())
            self._require_room(log.size_bytes)
            spool.seek(blocks[0].offset)
            with replacing(target) as file:
                shutil.copyfileobj(spool, file)
        self._write_record(log)
        return log

    def note_lost_end(self, log: KeptLog) -> None:
        """Record that the log went on after what is kept of it, which may be nothing. This may use the reserve."""
        kept = self.find(log.task_id) or log
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._write_record(dataclasses.replace(kept, lacks_end=True, last_ns=max(kept.last_ns, log.ended_ns)))

    def remove(self, task_id: str) -> None:
        """Delete a log. Those who are reading it read on."""
        for suffix in (".json", ".gz"):
            self._path(task_id, suffix).unlink(missing_ok=True)

    def remove_leftovers(self, logs: Iterable[KeptLog], written_before: float) -> None:
        """Delete the older files that belong to none of these logs, such as those of an interrupted write."""
        names = {log.task_id + suffix for log in logs for suffix in (".json", ".gz")}
        for path in self._folder.glob("*"):
            with suppress(FileNotFoundError, IsADirectoryError):
                if path.name not in names and path.stat().st_mtime < written_before:
                    path.unlink()

    def free_bytes(self) -> int:
        """Return the room on the folder's disk."""
        existing = next(folder for folder in (self._folder, *self._folder.parents) if folder.exists())
        return shutil.disk_usage(existing).free

    def _record_files(self) -> Iterator[_FileVersion]:
        for path in self._folder.glob("*.json"):
            with suppress(FileNotFoundError):
                status = path.stat()
                yield _FileVersion(path.stem, status.st_ino, status.st_ctime_ns, status.st_size)

    def _write_record(self, log: KeptLog) -> None:
        write_private(self._path(log.task_id, ".json"), json.dumps(dataclasses.asdict(log)).encode())

    def _require_room(self, size_bytes: int) -> None:
        reserve_bytes = self._reserve_bytes // 4 if size_bytes <= _SMALL_BYTES else self._reserve_bytes
        if self.free_bytes() - size_bytes < reserve_bytes:
            raise OSError(ENOSPC, "the disk is nearly full")

    def _path(self, task_id: str, suffix: str) -> Path:
        if not _TASK_ID.fullmatch(task_id):
            raise FileNotFoundError(f"{task_id!r} is not the id of a task")
        return self._folder / (task_id + suffix)


def _batches(chunks: Iterable[bytes], size_bytes: int) -> Iterator[list[bytes]]:
    """Yield whole frames, about so many bytes at a time."""
    batch: list[bytes] = []
    size, rest = 0, b""
    for chunk in chunks:
        frames, rest = split_frames(rest + chunk)
        for frame in frames:
            batch.append(frame)
            size += len(frame)
            if size >= size_bytes:
                yield batch
                batch, size = [], 0
    if batch:
        yield batch


def _last_blocks(file: BinaryIO, max_bytes: int) -> list[Block]:
    end = file.seek(0, os.SEEK_END)
    return [block for block in blocks_of(file) if end - block.offset <= max_bytes]


def _completed(log: KeptLog, blocks: list[Block], *, has_earlier: bool) -> KeptLog:
    return dataclasses.replace(
        log,
        first_ns=nanoseconds(min(block.earliest for block in blocks).decode()),
        last_ns=nanoseconds(max(block.latest for block in blocks).decode()),
        is_cut=log.is_cut or has_earlier or blocks[0].offset > 0,
        entries=sum(block.entries for block in blocks),
        size_bytes=sum(block.size for block in blocks),
    )

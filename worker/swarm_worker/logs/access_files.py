"""The files of the access log: NUMBER.gz, each with the lines of at most an hour, in the blocks of blocks.py.

Each run of the daemon begins a new file, so nothing follows a block that a crash has cut short. All methods block.
"""

import json
import shutil
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from errno import ENOSPC
from pathlib import Path
from typing import NamedTuple

from swarm_api.files.atomic_file import open_log, write_private

from swarm_worker.core.kept_logs import AccessFile, Bounds, surplus_access_files
from swarm_worker.core.proxy.access_log import DISORDER_US
from swarm_worker.logs.blocks import DamagedLogError, blocks_of, unpacked
from swarm_worker.logs.store import RESERVE_BYTES


class Place(NamedTuple):
    """Where a block begins."""

    number: int
    offset: int


class AccessFiles:
    """The requests that this node's proxy has answered."""

    def __init__(self, kept_logs_dir: Path, reserve_bytes: int = 2 * RESERVE_BYTES) -> None:
        """The reserve is larger than that of the tasks' logs, so those still find room."""
        self._folder = kept_logs_dir / "access"
        self._marks_file = self._folder / "marks.json"
        self._reserve_bytes = reserve_bytes

    def all(self) -> list[AccessFile]:
        """Return the files, the oldest first."""
        found = []
        for path in self._folder.glob("*.gz"):
            with suppress(FileNotFoundError, ValueError):
                status = path.stat()
                found.append(AccessFile(int(path.stem), status.st_mtime_ns, status.st_size))
        return sorted(found)

    def append(self, number: int, block: bytes) -> Place:
        """Add a block to a file, and return the file's end. Raises OSError."""
        if self._free_bytes() - len(block) < self._reserve_bytes:
            raise OSError(ENOSPC, "the disk is nearly full")
        self._folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with open_log(self._path(number)) as file:
            file.write(block)
            return Place(number, file.tell())

    def marks(self) -> dict[str, bytes]:
        """Return the mark of the last line that is kept of each of HAProxy's processes."""
        try:
            return {pid: mark.encode() for pid, mark in json.loads(self._marks_file.read_bytes()).items()}
        except (OSError, ValueError):
            return {}

    def note_marks(self, marks: Mapping[str, bytes]) -> None:
        """Tell the next daemon which lines it need not take again. Raises OSError."""
        texts = {pid: mark.decode(errors="replace") for pid, mark in marks.items()}
        write_private(self._marks_file, json.dumps(texts).encode(), durable=False)

    def prune(self, bounds: Bounds, first_number: int = 0) -> Bounds:
        """Delete what exceeds the bounds among the files from this number on. Return the bounds for this disk."""
        files = [file for file in self.all() if file.number >= first_number]
        bounds = bounds.on_disk(self._free_bytes() + sum(file.size_bytes for file in files))
        for file in surplus_access_files(files, bounds, time.time_ns()):
            self._path(file.number).unlink(missing_ok=True)
        return bounds

    def blocks(
        self, start: Place, end: Place, since_us: int, until_us: int, *, backwards: bool = False
    ) -> Iterator[tuple[Place, bytes]]:
        """Yield the lines of each block between two places that may have some of this period."""
        since_us, until_us = since_us - DISORDER_US, until_us + DISORDER_US
        numbers = [file.number for file in self.all() if file.written_ns // 1000 >= since_us]
        for number in sorted(numbers, reverse=backwards):
            if not start.number <= number <= end.number:
                continue
            with suppress(FileNotFoundError), self._path(number).open("rb") as file:
                wanted = []
                with suppress(DamagedLogError):  # a write that is under way, or was cut short
                    for block in blocks_of(file):
                        is_of_period = int(block.latest) >= since_us and int(block.earliest) <= until_us
                        if is_of_period and start <= (number, block.offset) < end:
                            wanted.append(block)
                for block in sorted(wanted, reverse=backwards):
                    with suppress(DamagedLogError):
                        yield Place(number, block.offset), unpacked(file, block)

    def _free_bytes(self) -> int:
        return shutil.disk_usage(next(folder for folder in self._folder.parents if folder.exists())).free

    def _path(self, number: int) -> Path:
        return self._folder / f"{number:08}.gz"

"""A disk that tells how long each sync of a growing file takes: with the journal there, how slow the disk is."""

import math
import time
from collections.abc import Callable, Iterable

from swarm_manager.raft.storage.disk import AppendFile, Disk, ReadFile

OnSync = Callable[[float], None]
REMEMBERED_S = 300.0


class SyncTimes:
    """Remembers the syncs that outlast a limit, for `REMEMBERED_S`.  From any thread."""

    def __init__(self, limit_s: float, on_sync: OnSync, clock: Callable[[], float] = time.monotonic) -> None:
        """`on_sync` gets the seconds of every sync."""
        self._limit_s = limit_s
        self._on_sync = on_sync
        self._clock = clock
        self._began_at: dict[object, float] = {}  # of the syncs under way
        self._slow_s = 0.0
        self._slow_until = -math.inf

    def measure(self, sync: Callable[[], None]) -> None:
        """Run the sync, and note how long it took."""
        began_at = self._began_at[sync] = self._clock()
        try:
            sync()
        finally:
            self._began_at.pop(sync, None)
        now = self._clock()
        self._on_sync(now - began_at)
        if now - began_at > self._limit_s:
            self._slow_s, self._slow_until = now - began_at, now + REMEMBERED_S

    @property
    def slow_s(self) -> float:
        """The seconds of the latest slow sync, or of a longer one that is under way; 0 if there is neither."""
        now = self._clock()
        remembered_s = self._slow_s if now < self._slow_until else 0.0
        under_way_s = now - min(self._began_at.copy().values(), default=now)
        return max(remembered_s, under_way_s) if under_way_s > self._limit_s else remembered_s


class MeasuredDisk:
    """A `Disk` like another one, which measures each `AppendFile.sync`."""

    def __init__(self, disk: Disk, times: SyncTimes) -> None:
        self._disk = disk
        self._times = times

    def names(self) -> list[str]:
        return self._disk.names()

    def read(self, name: str) -> bytes:
        return self._disk.read(name)

    def open_read(self, name: str) -> ReadFile:
        return self._disk.open_read(name)

    def create(self, name: str, head: bytes) -> AppendFile:
        return _MeasuredFile(self._disk.create(name, head), self._times)

    def open_append(self, name: str, size_bytes: int) -> AppendFile:
        return _MeasuredFile(self._disk.open_append(name, size_bytes), self._times)

    def replace(self, name: str, chunks: Iterable[bytes]) -> None:
        self._disk.replace(name, chunks)

    def remove(self, name: str) -> None:
        self._disk.remove(name)

    def describe(self) -> str:
        return self._disk.describe()

    def close(self) -> None:
        self._disk.close()


class _MeasuredFile:
    def __init__(self, file: AppendFile, times: SyncTimes) -> None:
        self._times = times
        self._sync = file.sync
        self.append = file.append
        self.truncate = file.truncate
        self.close = file.close

    def sync(self) -> None:
        self._times.measure(self._sync)

"""Stores folders as they all were at one moment, while tasks write them.

Theory of operation
    Files that have not changed lately go straight to restic, the oldest first. The others are copied aside. If nothing
    has changed by then, that is all. Otherwise the writers are paused, and what has changed is copied once more. The
    files that restic already has are compared after the pause, so their size does not lengthen it.

    An archive has each file once. So if one of those has changed, restic begins again, and the file now counts as busy.
    The last attempt copies all files aside. If anything else goes wrong, the rest is read live, and changes count.
"""

import asyncio
import math
import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, closing
from functools import partial
from pathlib import Path
from typing import NamedTuple, TypeVar

from swarm_api.node_backups_pb2 import StoredSnapshot
from swarm_api.restic.process import Process
from swarm_api.runtime.uninterrupted import uninterrupted
from swarm_api.streams.volume_file import TAR_END

from swarm_worker.tasks.freezer import TOO_SHORT, PauseError
from swarm_worker.tasks.runtime import EngineError
from swarm_worker.volumes.aside import Aside, NoRoomError, spare_bytes
from swarm_worker.volumes.reading import Differences, GoOn, Reading, file_time_ns
from swarm_worker.volumes.snapshots import send_parts

T = TypeVar("T")

_DAY_NS = 24 * 3600 * 10**9

#: Pauses the writers, and gives the time of the monotonic clock at which they continue at the latest.
Pause = Callable[[], AbstractAsyncContextManager[float]]


class Source(NamedTuple):
    """A folder to store."""

    folder: Path
    begin: Callable[[], Awaitable[Process]]  #: returns a restic that has none of its files yet


class _OutdatedError(Exception):
    """A file has changed after restic got it."""


async def send_moment(sources: Sequence[Source], disk: Path, pause: Pause, *, may_pause: bool) -> StoredSnapshot:
    """Give restic an archive of each folder. Return their changed and vanished files, and why there are any."""
    began_ns = file_time_ns()
    oldest_first = (began_ns - _DAY_NS, began_ns)
    plans = [oldest_first, oldest_first, ()] if may_pause else [oldest_first]
    while True:
        with closing(Aside(disk)) as aside:
            attempt = _Attempt([Reading(source.folder, aside) for source in sources])
            await attempt.send_quiet_files(sources, plans.pop(0))
            try:
                await attempt.hold_busy_files(pause)
            except _OutdatedError:
                if plans and (plans[0] or attempt.sent_bytes < spare_bytes(disk)):
                    continue
                why = "the node's disk has no room to spare for a copy of them" if plans else "no task may be paused"
            except NoRoomError:
                why = "the node's disk has no room to spare for a copy of them"
            except PauseError as error:
                why = str(error)
            except EngineError:
                why = "Docker did not answer, so their writers were not paused"
            else:
                await attempt.send_held_files()
                return StoredSnapshot()
        return await attempt.send_rest(why)


class _Attempt:
    """One archive of each folder."""

    def __init__(self, readings: Sequence[Reading]) -> None:
        self._readings = readings
        self._streams: list[tuple[Reading, Process]] = []

    @property
    def sent_bytes(self) -> int:
        return sum(restic.passed_bytes for _, restic in self._streams)

    async def send_quiet_files(self, sources: Sequence[Source], times_ns: Sequence[int]) -> None:
        """Send the files from before each of these times in turn."""
        for reading, source in zip(self._readings, sources, strict=True):
            self._streams.append((reading, await source.begin()))
        for time_ns in times_ns:
            for reading, restic in self._streams:
                if reading.has_passed_over:
                    await restic.on_thread(send_parts, reading.older_than(time_ns), restic)

    async def hold_busy_files(self, pause: Pause) -> None:
        """Have the other files of a moment at which the sent ones were as sent."""
        await _on_thread(partial(_hold, [reading for reading in self._readings if reading.has_passed_over]))
        if not await self._has_changed():
            return
        await _on_thread(partial(_hold, [reading for reading in self._readings if not reading.has_passed_over]))
        async with pause() as end_s:
            await _on_thread(self._hold_at_rest, end_s)
        await self._has_changed()

    async def send_held_files(self) -> None:
        for reading, restic in self._streams:
            await restic.on_thread(send_parts, reading.held(), restic)
            await restic.on_thread(restic.write, TAR_END)

    async def send_rest(self, why: str) -> StoredSnapshot:
        """Complete the archives from the live files, which may still turn out to be of one moment."""
        for reading, restic in self._streams:
            await restic.on_thread(send_parts, reading.rest(), restic)
            await restic.on_thread(restic.write, TAR_END)
        found = await _on_thread(self._differences)
        return StoredSnapshot(
            changed_files=sum(differences.changed for differences in found),
            vanished_files=sum(differences.vanished for differences in found),
            why_torn=f"Files changed while they were read, and {why}." if any(found) else "",
        )

    async def _has_changed(self) -> bool:
        """Say whether held files have changed. Raises _OutdatedError if sent ones have."""
        found = await _on_thread(self._differences)
        if any(differences.is_sent_outdated for differences in found):
            raise _OutdatedError
        return any(found)

    def _hold_at_rest(self, go_on: GoOn) -> None:
        _hold(self._readings, go_on)
        if any(self._differences(go_on, with_sent=False)):
            raise PauseError("something other than their tasks wrote to them during the pause")

    def _differences(self, go_on: GoOn, *, with_sent: bool = True) -> list[Differences]:
        return [reading.differences(go_on, with_sent=with_sent) for reading in self._readings]


def _hold(readings: Sequence[Reading], go_on: GoOn) -> None:
    for reading in readings:
        reading.hold(go_on)


async def _on_thread(work: Callable[[GoOn], T], end_s: float = math.inf) -> T:
    """Do work that ends with the call, or with PauseError at that time."""
    is_cancelled = threading.Event()

    def go_on() -> None:
        if is_cancelled.is_set() or time.monotonic() > end_s:
            raise PauseError(TOO_SHORT)

    result = asyncio.ensure_future(asyncio.to_thread(work, go_on))
    try:
        return await asyncio.shield(result)
    finally:
        is_cancelled.set()
        await uninterrupted(asyncio.gather(result, return_exceptions=True))

"""Ends a test restore before it takes the disk or the memory that the node's services need."""

import asyncio
import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import NamedTuple

from swarm_api.defaults import MIN_FREE_DISK_BYTES
from swarm_api.text.sizes import size

from swarm_worker.tasks.runtime import RefusedError

_POLL_INTERVAL_S = 0.1
_GB = 1_000_000_000
_LOAD_FACTOR = 3  # the dump, its tables, and their indexes and log


class Room(NamedTuple):
    """What a node has, in bytes."""

    disk: int
    free_disk: int
    memory: int
    free_memory: int


class NoRoomError(RefusedError):
    """A test would leave too little for the services."""


def room_at(folder: Path) -> Room:
    """Measure the machine's memory, and the disk that has the folder."""
    disk = shutil.disk_usage(folder)
    lines = map(str.split, Path("/proc/meminfo").read_text().splitlines())
    memory = {line[0]: int(line[1]) * 1024 for line in lines}
    return Room(disk.used + disk.free, disk.free, memory["MemTotal:"], memory["MemAvailable:"])


def require_headroom(room: Room, dump_bytes: int, *, is_default: bool) -> None:
    """Raise NoRoomError unless a test may go on, and load dumps of this size.

    A test that someone has asked for may take all but the last of the disk.
    """
    disk = MIN_FREE_DISK_BYTES
    memory = 0
    if is_default:
        disk = min(max(room.disk // 10, _GB), 10 * _GB) + _LOAD_FACTOR * dump_bytes
        memory = min(room.memory // 10, _GB)
    for what, free, needed in (("disk", room.free_disk, disk), ("memory", room.free_memory, memory)):
        if free < needed:
            raise NoRoomError(f"The test needs {size(needed)} of free {what}, and {size(free)} are left; make room.")


@asynccontextmanager
async def keeping_headroom(measure: Callable[[], Room], dump_bytes: int, *, is_default: bool) -> AsyncIterator[None]:
    """Begin the block only with room for it, and end it with NoRoomError as soon as that runs out.

    The size of a dump says little about that of its database, so the estimate alone would not do.
    """
    require_headroom(await asyncio.to_thread(measure), dump_bytes, is_default=is_default)

    async def watch(limit: asyncio.Timeout) -> None:
        try:
            while True:
                await asyncio.sleep(_POLL_INTERVAL_S)
                require_headroom(await asyncio.to_thread(measure), 0, is_default=is_default)
        except (NoRoomError, OSError):
            limit.reschedule(0)
            raise

    try:
        async with asyncio.timeout(None) as limit:
            watcher = asyncio.create_task(watch(limit))
            try:
                yield
            finally:
                watcher.cancel()
    except TimeoutError:
        if limit.expired():
            watcher.result()
        raise

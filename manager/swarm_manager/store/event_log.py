"""The latest changes, for those that follow the state: watchers, the dispatcher, the planner.

Theory of operation
    The Raft thread applies commits and hands each one's events to the asyncio loop, where they enter a bounded ring.
    A follower is only a position in that ring, so a slow one costs nothing and delays no one.  When the ring has
    dropped its position, or a snapshot was installed in place of single commits, it gets TooOldError, reads the state
    again and follows from there.  Everything that follows is level-triggered, so nothing is lost.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from itertools import takewhile

from swarm_api.kinds import Stored

from swarm_manager.core.state.diff import Event
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import TooOldError

RING_SIZE = 4096  # commits
RING_SIZE_BYTES = 4 * 1024 * 1024  # of serialized changes; they take about twenty times that in memory


@dataclass(frozen=True, slots=True)
class Batch:
    """What one commit changed."""

    index: int  # of the commit
    at_ns: int  # when it was proposed, on the cluster clock
    events: Sequence[Event]
    snapshot: Snapshot  # right after it
    size_bytes: int = 0  # of the commit


class EventRing:
    """The last commits' events.  All methods belong to the asyncio loop's thread."""

    def __init__(self, index: int = 0, size: int = RING_SIZE, size_bytes: int = RING_SIZE_BYTES) -> None:
        self._batches: deque[Batch] = deque()
        self._size = size
        self._limit_bytes = size_bytes
        self._size_bytes = 0
        self._first = 0  # sequence number of the oldest batch kept
        self._floor = index  # all changes after this index are kept
        self._wake = asyncio.Event()

    def publish(self, batches: Sequence[Batch]) -> None:
        """Add commits, and drop the oldest beyond the limits."""
        self._batches.extend(batches)
        self._size_bytes += sum(batch.size_bytes for batch in batches)
        while len(self._batches) > self._size or self._size_bytes > self._limit_bytes:
            oldest = self._batches.popleft()
            self._size_bytes -= oldest.size_bytes
            self._floor = oldest.index
            self._first += 1
        self._wake_all()

    def reset(self, index: int) -> None:
        """Forget all commits: the state jumped to `index`, because a snapshot was installed."""
        self._first += len(self._batches) + 1  # every position from before becomes invalid
        self._batches.clear()
        self._size_bytes = 0
        self._floor = index
        self._wake_all()

    def object_at(self, kind: int, object_id: str, version: int) -> Stored | None:
        """The object as it was at that version of it, while the commit that made it is remembered."""
        for batch in reversed(self._batches):
            if batch.index < version:
                return None
            for event in batch.events if batch.index == version else ():
                if (event.kind, event.id) == (kind, object_id):
                    return event.new
        return None

    def since(self, at_ns: int) -> list[Batch]:
        """Return the remembered commits from that time on, the newest first."""
        return list(takewhile(lambda batch: batch.at_ns >= at_ns, reversed(self._batches)))

    def _wake_all(self) -> None:
        self._wake.set()
        self._wake = asyncio.Event()

    async def follow(self, after: int, idle_s: float | None = None) -> AsyncIterator[Sequence[Batch]]:
        """Every commit after index `after`, in order, all that are available at a time.

        That index may still be ahead: a manager that restarts publishes again what it applies from its log.  With
        `idle_s`, an empty sequence comes whenever there was no commit for so many seconds.  Raises TooOldError when
        some of the commits were dropped.
        """
        if after < self._floor:
            raise TooOldError(
                f"Changes are remembered from version {self._floor} on, not from {after}; list again, then watch from "
                "there."
            )
        newer = sum(1 for batch in self._batches if batch.index > after)
        position = self._first + len(self._batches) - newer
        while True:
            wake = self._wake
            if position < self._first:
                raise TooOldError("The watch fell behind; list again, then watch from there.")
            # By index: the new ones are at the end, and an iterator would begin with the oldest.
            fresh = [self._batches[at] for at in range(position - self._first, len(self._batches))]
            position += len(fresh)
            if news := [batch for batch in fresh if batch.index > after]:
                yield news
            elif not fresh and not await _is_set(wake, idle_s):
                yield ()


async def _is_set(event: asyncio.Event, within_s: float | None) -> bool:
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(event.wait(), within_s)
    return event.is_set()

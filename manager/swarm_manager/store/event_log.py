"""The latest changes, for those that follow the state: watchers, the dispatcher, the planner.

Theory of operation
    The Raft thread applies commits and hands each one's events to the asyncio loop, where they enter a bounded ring.
    A follower is only a position in that ring, so a slow one costs nothing and delays no one.  When the ring has
    dropped its position, or a snapshot was installed in place of single commits, it gets TooOldError, reads the state
    again and follows from there.  Everything that follows is level-triggered, so nothing is lost.

    Commits wake only those whom they concern (`subscriptions.py`), and a follower that sleeps through others does not
    fall behind.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncIterator, Iterable, Sequence
from dataclasses import dataclass
from itertools import islice, takewhile

from swarm_api.kinds import Stored

from swarm_manager.core.state.diff import Event
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.errors import TooOldError
from swarm_manager.store.subscriptions import (
    Inputs,
    Key,
    Listeners,
    Subscription,
    Topic,
    keys_of_commit,
    keys_of_topics,
)

RING_SIZE = 4096  # commits
RING_SIZE_BYTES = 4 * 1024 * 1024  # of serialized changes; they take about twenty times that in memory
#: The whole ring is for bursts. Older commits get only a share of it, or each manager would fill it with age.
_RECENT_NS = 600 * SECOND_NS
_SHARE_OF_OLD = 1 / 8


@dataclass(frozen=True, slots=True)
class Batch:
    """What one commit changed."""

    index: int  # of the commit
    at_ns: int  # when it was proposed, on the cluster clock
    events: Sequence[Event]
    snapshot: Snapshot  # right after it
    size_bytes: int = 0  # of the commit
    is_merged: bool = False  # it stands for several commits, whose states in between are unknown (`following.py`)


class EventRing:
    """The last commits' events.  All methods belong to the asyncio loop's thread."""

    def __init__(self, index: int = 0, size: int = RING_SIZE, size_bytes: int = RING_SIZE_BYTES) -> None:
        self._batches: deque[Batch] = deque()
        self._size = size
        self._limit_bytes = size_bytes
        self._size_bytes = 0
        self._first = 0  # sequence number of the oldest batch kept
        self._floor = index  # all changes after this index are kept
        self._listeners = Listeners()

    @property
    def _end(self) -> int:
        """The sequence number of the next batch."""
        return self._first + len(self._batches)

    def publish(self, batches: Sequence[Batch]) -> None:
        """Add commits, and drop the oldest beyond the limits."""
        for batch in batches:
            self._listeners.notify(keys_of_commit(batch.events))  # first: followers note the position that it gets
            self._batches.append(batch)
            self._size_bytes += batch.size_bytes
        while self._batches and self._is_too_full():
            oldest = self._batches.popleft()
            self._size_bytes -= oldest.size_bytes
            self._floor = oldest.index
            self._first += 1

    def _is_too_full(self) -> bool:
        has_old = self._batches[-1].at_ns - self._batches[0].at_ns > _RECENT_NS
        share = _SHARE_OF_OLD if has_old else 1
        return len(self._batches) > share * self._size or self._size_bytes > share * self._limit_bytes

    def reset(self, index: int) -> None:
        """Forget all commits: the state jumped to `index`, because a snapshot was installed."""
        self._listeners.notify_all()
        self._first += len(self._batches) + 1  # every position from before becomes invalid
        self._batches.clear()
        self._size_bytes = 0
        self._floor = index

    def object_at(self, kind: int, object_id: str, version: int) -> Stored | None:
        """Return an earlier version of an object, while the commit that replaced it is remembered."""
        for batch in takewhile(lambda batch: batch.index > version, reversed(self._batches)):
            for event in batch.events:
                if (
                    (event.kind, event.id) == (kind, object_id)
                    and event.old
                    and event.old.meta.version.index == version
                ):
                    return event.old
        return None

    def since(self, at_ns: int) -> list[Batch]:
        """Return the remembered commits from that time on, the newest first."""
        return list(takewhile(lambda batch: batch.at_ns >= at_ns, reversed(self._batches)))

    @contextlib.asynccontextmanager
    async def subscribe(self, *topics: Topic, inputs: Inputs | None = None) -> AsyncIterator[Subscription]:
        """Notify the subscription of each commit about these topics, and whenever the state jumps."""
        subscription = Subscription(inputs)
        with self._listeners.listening(keys_of_topics(topics), subscription.notify):
            yield subscription

    async def follow(
        self, after: int, idle_s: float | None = None, about: Iterable[Topic] = ()
    ) -> AsyncIterator[Sequence[Batch]]:
        """Every commit after index `after`, in order, all that are available at a time.

        That index may still be ahead: a manager that restarts publishes again what it applies from its log.  With
        `idle_s`, an empty sequence comes whenever there was no commit for so many seconds.  Raises TooOldError when
        some of the commits were dropped.

        With `about`, only commits about these topics end a wait, and others may be left out. The latest of the others
        comes after `idle_s`, to tell how far the state is.
        """
        if after < self._floor:
            raise TooOldError(
                f"Changes are remembered from version {self._floor} on, not from {after}; list again, then watch from "
                "there."
            )
        keys = keys_of_topics(about)
        position = self._end - sum(1 for _ in takewhile(lambda batch: batch.index > after, reversed(self._batches)))
        while True:
            news = [batch for batch in self._from(position) if batch.index > after]
            if not any(None in keys or keys & keys_of_commit(batch.events) for batch in news):
                if (concerning := await self._wait_for(keys, idle_s)) is not None:
                    position = concerning
                    continue
                news = [batch for batch in islice(reversed(self._batches), 1) if batch.index > after]
            position = self._end
            if news:
                after = news[-1].index
            yield news

    def _from(self, position: int) -> list[Batch]:
        if position < self._first:
            raise TooOldError("The watch fell behind; list again, then watch from there.")
        # By index: the new ones are at the end, and an iterator would begin with the oldest.
        return [self._batches[at] for at in range(position - self._first, len(self._batches))]

    async def _wait_for(self, keys: set[Key], timeout_s: float | None) -> int | None:
        """Return the position of the next commit with one of these keys; None if there is none in time."""
        positions: list[int] = []
        has_come = asyncio.Event()

        def note() -> None:
            positions.append(self._end)
            has_come.set()

        with self._listeners.listening(keys, note), contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await has_come.wait()
        return positions[0] if positions else None

"""Keeps one picture of the cluster (`core/overview/`) up to date for all who watch, and none while no one does.

A picture is made on a thread, because the first one of a large cluster takes too long for the event loop. Commits that
come meanwhile, or in the pause after it, go into the next one together.
"""

import asyncio
import contextlib
import contextvars
import time
from collections.abc import Iterator
from functools import partial

from swarm_api.runtime._restarts import contained

from swarm_manager.core.overview.difference import Difference, difference
from swarm_manager.core.overview.managers import Managers
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.store.cluster_clock import STEP_NS
from swarm_manager.store.interface import Store
from swarm_manager.store.managers import health, wrong_clocks
from swarm_manager.store.subscriptions import Subscription
from swarm_manager.time_zones import zone_of

STALE_AFTER_NS = 5 * SECOND_NS  # without a leader; an election takes less
_HEARD_MARGIN_S = 1.0  # the silence is as of Raft's last tick
_BATCH_WINDOW_S = 0.03
_POLL_INTERVAL_S = 0.25  # for Raft's links and the time, which change without a commit
#: A costly picture is followed by a longer pause, so that a busy manager spends most of its time on its work.
_PAUSE_PER_COST, _LONGEST_PAUSE_S = 4, 1.0


class OverviewFeed:
    """The latest picture. A reader holds only the one that it was sent last, so nothing queues up for a slow one."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._readers = 0
        self._task: asyncio.Task[None] | None = None
        self._latest: Difference | None = None
        self._wake = asyncio.Event()
        self._leaderless_since_ns = 0

    def look_for_leader(self) -> None:
        """Note since when no leader is known. Call it once a second, for readers who come after the loss."""
        raft, now_ns = self._store.raft, self._store.clock.read().now_ns
        # A manager that pauses again and again knows no leader whenever it wakes, but hears one a moment later.
        was_heard = (raft.leader_silence_s + _HEARD_MARGIN_S) * SECOND_NS < now_ns - self._leaderless_since_ns
        if raft.leader_id:
            self._leaderless_since_ns = 0
        elif was_heard or not self._leaderless_since_ns:
            self._leaderless_since_ns = now_ns

    @contextlib.contextmanager
    def reading(self) -> Iterator[None]:
        """Keep pictures coming."""
        if self._task is None or self._task.done():
            # It outlives the call that starts it, and must not inherit that caller.
            self._task = asyncio.create_task(self._run(), context=contextvars.Context())
            self._task.add_done_callback(lambda _: self._wake_all())
        self._readers += 1
        try:
            yield
        finally:
            self._readers -= 1
            if not self._readers:
                self._task.cancel()
                self._task = self._latest = None

    async def after(self, seen: Picture | None) -> Picture:
        """Wait for a later picture than this one. If making it fails, every reader gets the error."""
        while self._latest is None or self._latest.new is seen:
            if self._task is not None and self._task.done():
                self._task.result()
            await self._wake.wait()
        return self._latest.new

    async def picture_after(self, earlier: Picture) -> Picture:
        """Return a picture of the present problems, for a reader that asks too seldom to keep pictures coming."""
        if self._latest is not None and self._task is not None and not self._task.done():
            return self._latest.new  # it is one pause old at most
        moment = self._moment(earlier.moment.wall_ahead_ns)._replace(is_watched=False)
        return earlier if earlier.holds_at(moment) else await asyncio.to_thread(next_picture, earlier, moment)

    def between(self, old: Picture, new: Picture) -> Difference:
        """Compare two pictures. Readers that keep up share the result."""
        latest = self._latest
        return latest if latest is not None and latest.old is old and latest.new is new else difference(old, new)

    async def _run(self) -> None:
        async with self._store.subscribe() as commits:
            await self._make_pictures(commits)

    async def _make_pictures(self, commits: Subscription) -> None:
        picture = Picture()
        while True:
            moment = self._moment(picture.moment.wall_ahead_ns)
            if picture.holds_at(moment):
                await commits.wait(_POLL_INTERVAL_S)
                continue
            is_first = self._latest is None
            self._latest, cost_s = await asyncio.to_thread(_advance, picture, moment)
            picture = self._latest.new
            self._wake_all()
            pause_s = 0.0 if is_first else min(_PAUSE_PER_COST * cost_s, _LONGEST_PAUSE_S)
            await asyncio.sleep(max(pause_s, _BATCH_WINDOW_S))

    def _moment(self, wall_ahead_ns: int) -> Moment:
        """Read the present. The wall clock counts as being so far ahead, unless it was set since."""
        self.look_for_leader()
        raft, clock = self._store.raft, self._store.clock
        reading, since_ns = clock.read(), self._leaderless_since_ns
        managers = Managers(
            own_id=raft.node_id,
            leader_id=raft.leader_id,
            members=tuple(health(raft)),
            stale_since_ns=since_ns if reading.now_ns - since_ns > STALE_AFTER_NS else 0,
            journal_error=raft.journal_error,
            snapshot_error=raft.snapshot_error,
            clocks=wrong_clocks(self._store),
            stalled_s=raft.stalled_s,
        )
        if abs(reading.wall_ahead_ns - wall_ahead_ns) >= STEP_NS:
            wall_ahead_ns = reading.wall_ahead_ns
        # Without a leader the time stands still: a task does not prove itself because its crash goes unreported.
        now_ns = since_ns or reading.now_ns
        return Moment(
            self._store.snapshot, managers, now_ns, wall_ahead_ns, zone_of, guard=partial(contained, "overview")
        )

    def _wake_all(self) -> None:
        self._wake.set()
        self._wake = asyncio.Event()


def _advance(picture: Picture, moment: Moment) -> tuple[Difference, float]:
    """Return the step to the next picture, and the seconds of processor time that it took."""
    began_s = time.thread_time()
    return difference(picture, next_picture(picture, moment)), time.thread_time() - began_s

"""How much of a manager's time one caller may take, by its role.

Users' calls take turns (`fair_queue.py`), reads apart from writes.  A call has its place while it works, and steps
aside while it waits: for news, for a node, or for the leader.  Nodes' and managers' own calls need no place.

Every call of a node costs the leader work, and most cost a commit.  A worker that calls without pause, because it is
broken or not its owner's any more, waits here, before its request is read.  It needs no error for that: a worker waits
for the answer to one report before it sends the next.

Each machine that joins becomes a node, which stays in the state.  A join token admits any number of them, and a thief
of one is not held up by waiting.  So beyond a number that no cluster needs, machines of one address are refused.

Guests may be anyone, and so may machines that join with a stolen token.  A request's size is known only when it has
been read: so few of theirs are read at a time, and only for a moment.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextvars import ContextVar
from typing import TypeVar

from swarm_api.security.identity import GUEST, JOINER_MANAGER, JOINER_ROLES, JOINER_WORKER
from swarm_api.types_pb2 import Remedy

from swarm_manager.errors import RefusedError
from swarm_manager.rpc.auth import MANAGER, USER, WORKER, Caller
from swarm_manager.rpc.fair_queue import FairQueue, Ticket
from swarm_manager.rpc.peer_address import source_of
from swarm_manager.rpc.permissions import Rule

T = TypeVar("T")

READS_AT_ONCE = 4
WRITES_AT_ONCE = 64  # they mostly wait for their commit, and share it
QUEUED_CALLS = 512  # reads, and as many writes; waiting costs less than being refused and coming again
_SLICE_S = 0.002  # of a long conversion, for each turn
CALLS_PER_S = 50.0  # of one worker; one that starts a hundred tasks at once needs about ten
BURST = 200.0
TUNNELS_PER_S, TUNNELS = 500.0, 2000.0  # of one worker: hundreds of people may follow the logs of its tasks at once
BYTES_PER_CALL = 64 * 1024  # a larger request counts as several calls
JOINS = 2000.0  # of one address at once: a whole cluster behind one router, and its retries with a busy leader
JOINS_PER_S = 1 / 60
LOGINS = 30.0  # attempts from one address at once: an office behind one router
LOGINS_PER_S = 1 / 10
_MAX_STRANGERS, _STRANGER_TIMEOUT_S = 4, 5.0  # whose requests are read at a time, for each role; and for how long
_MANY = 10_000  # workers, addresses, or users
#: The largest request, in bytes; of people only gRPC's own limit, which fits a stack with its configs.
LARGEST: Mapping[str, int] = {
    JOINER_WORKER: 64 * 1024,
    JOINER_MANAGER: 64 * 1024,
    GUEST: 16 * 1024,
    WORKER: 4 * 1024 * 1024,
    MANAGER: 4 * 1024 * 1024,
}


class Buckets:
    """A token bucket for each key, which knows how much was taken and not regained.

    It remembers the keys that were used last.
    """

    def __init__(self, clock: Callable[[], float] | None = None) -> None:
        """`clock` returns seconds; by default the event loop's."""
        self._clock = clock or (lambda: asyncio.get_running_loop().time())
        self._taken: dict[str, tuple[float, float]] = {}  # and when

    def take(self, key: str, amount: float, per_s: float) -> float:
        """Take, also more than there is; how much is taken then."""
        now = self._clock()
        taken, at = self._taken.pop(key, (0.0, now))
        taken = max(0.0, taken - (now - at) * per_s) + amount
        self._taken[key] = (taken, now)
        if len(self._taken) > _MANY:
            del self._taken[next(iter(self._taken))]
        return taken

    def try_take(self, key: str, size: float, per_s: float) -> bool:
        """Take one if the bucket of this size has it; whether it had."""
        if self.take(key, 1.0, per_s) <= size:
            return True
        self.take(key, -1.0, per_s)  # else a caller that keeps trying would keep it empty
        return False

    def refill(self, key: str) -> None:
        """Give back all that was taken."""
        self._taken.pop(key, None)


class Place:
    """A call's place in a queue, which it may leave and take again. Without a queue, the call needs none."""

    def __init__(self, queue: FairQueue | None, who: Caller) -> None:
        self._queue = queue
        self._who = who
        self._ticket: Ticket | None = None

    async def take(self, *, is_new: bool = False) -> None:
        """Wait for the caller's turn. BusyError when a call that `is_new` finds the queue full."""
        self.leave()
        if self._queue is not None:
            self._ticket = await self._queue.enter(self._who, is_new=is_new)

    def leave(self) -> None:
        """Let another call have the place."""
        if self._queue is not None and self._ticket is not None:
            self._queue.leave(self._ticket)
            self._ticket = None


_NO_PLACE = Place(None, Caller("", ""))
_place: ContextVar[Place] = ContextVar("place", default=_NO_PLACE)


def step_aside() -> None:
    """Leave the place of the current call, which is about to wait."""
    _place.get().leave()


async def take_turn() -> None:
    """Wait until the current call, which has stepped aside, may work again."""
    await _place.get().take()


async def take_brief_turn() -> None:
    """Wait until the current call may work for the rest of this pass of the loop."""
    await take_turn()
    step_aside()


async def in_turns(items: Iterable[T]) -> AsyncIterator[T]:
    """Yield the items of a long conversion for the current call, and let others work between slices of it."""
    ends_at = time.perf_counter() + _SLICE_S
    for item in items:
        yield item
        if time.perf_counter() >= ends_at:
            await asyncio.sleep(0)
            await take_brief_turn()
            ends_at = time.perf_counter() + _SLICE_S


class Budget:
    """Whose turn it is among users, how often each worker may call, and how many strangers come from one address."""

    def __init__(self, clock: Callable[[], float] | None = None) -> None:
        """`clock` returns seconds; by default the event loop's."""
        self._calls, self._joins, self._logins = Buckets(clock), Buckets(clock), Buckets(clock)
        self._tunnels = Buckets(clock)
        self._strangers = {role: asyncio.Semaphore(_MAX_STRANGERS) for role in (GUEST, *JOINER_ROLES)}
        self._reads = FairQueue(READS_AT_ONCE, QUEUED_CALLS)
        self._writes = FairQueue(WRITES_AT_ONCE, QUEUED_CALLS)

    def place_for(self, who: Caller, rule: Rule | None = None) -> Place:
        """Return the place, not taken yet, of the call that runs in this task. Work without a rule counts as a read."""
        if rule is None:
            place = Place(self._reads, who)
        elif who.role == USER or rule.permission:  # root may also read with its node's certificate
            place = Place(self._writes if rule.has_request_id else self._reads, who)
        else:
            place = _NO_PLACE
        _place.set(place)
        return place

    def take(self, who: Caller, size_bytes: int = 0) -> float:
        """Count a call with a request of this size; how many seconds it must wait."""
        if who.role != WORKER:
            return 0.0
        taken = self._calls.take(who.id, max(1.0, size_bytes / BYTES_PER_CALL), CALLS_PER_S)
        return max(0.0, (taken - BURST) / CALLS_PER_S)

    def take_tunnel(self, who: Caller) -> float:
        """Count a stream that managers asked for, and that no heartbeat may wait for; how many seconds it must wait."""
        if who.role != WORKER:
            return 0.0
        return max(0.0, (self._tunnels.take(who.id, 1.0, TUNNELS_PER_S) - TUNNELS) / TUNNELS_PER_S)

    def count_stranger(self, who: Caller) -> None:
        """Count the call of a machine that joins, or of a guest; RefusedError when too many came from its address."""
        if who.role in JOINER_ROLES:
            place = source_of(who.address)
            if not self._joins.try_take(place, JOINS, JOINS_PER_S):
                raise RefusedError(
                    f"Too many machines have joined from {place} lately",
                    Remedy(
                        action="Wait a minute. If the machines are not yours, replace the join token.",
                        cli="another one can in a minute. If they are not yours, replace the join token with "
                        "'swarm-cli join-token --rotate worker' (or 'manager')",
                    ),
                )
        elif who.is_unknown_guest and not self._logins.try_take(source_of(who.address), LOGINS, LOGINS_PER_S):
            raise RefusedError("Too many attempts to log in came from this address; try again in a minute.")

    async def read(self, who: Caller, read: Callable[[], Awaitable[bytes]]) -> bytes:
        """The request of a call, when it is its turn; TimeoutError when a stranger's takes too long."""
        if who.role in self._strangers:
            async with asyncio.timeout(_STRANGER_TIMEOUT_S), self._strangers[who.role]:
                return await read()
        if (wait_s := self.take(who)) > 0:
            await asyncio.sleep(wait_s)
        request = await read()
        if len(request) > BYTES_PER_CALL:
            self.take(who, len(request))  # the next call waits for it
        return request

    async def paced(self, who: Caller, requests: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        """The requests of a stream, each of which counts as a call."""
        async for request in requests:
            if (wait_s := self.take(who, len(request))) > 0:
                await asyncio.sleep(wait_s)
            yield request

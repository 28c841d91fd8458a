"""How much of a manager's time one caller may take, by its role.

Every call of a node costs the leader work, and most cost a commit.  A worker that calls without pause, because it is
broken or not its owner's any more, waits here, before its request is read.  It needs no error for that: a worker waits
for the answer to one report before it sends the next.

Each machine that joins becomes a node, which stays in the state.  A join token admits any number of them, and a thief
of one is not held up by waiting.  So beyond a number that no cluster needs, machines of one address are refused.

Guests may be anyone, and so may machines that join with a stolen token.  A request's size is known only when it has
been read: so few of theirs are read at a time, and only for a moment.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping

from swarm_api.security.identity import GUEST, JOINER_MANAGER, JOINER_ROLES, JOINER_WORKER
from swarm_api.types_pb2 import Remedy

from swarm_manager.errors import RefusedError
from swarm_manager.rpc.auth import MANAGER, WORKER, Caller
from swarm_manager.rpc.peer_address import source_of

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


class Budget:
    """How often each worker may call, and how many machines may join, and people log in, from one address."""

    def __init__(self, clock: Callable[[], float] | None = None) -> None:
        """`clock` returns seconds; by default the event loop's."""
        self._calls, self._joins, self._logins = Buckets(clock), Buckets(clock), Buckets(clock)
        self._tunnels = Buckets(clock)
        self._strangers = {role: asyncio.Semaphore(_MAX_STRANGERS) for role in (GUEST, *JOINER_ROLES)}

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

"""A few places for calls that use the event loop, and a queue for them that is fair among callers.

Theory of operation
    The loop runs all that is ready in one pass, so a heartbeat waits for every call under way.  With a few places a
    pass stays short, however many call.  A place is free again only in the next pass.

    The next place goes to the user who has had the fewest since the queue formed.  Programs may share a user, so every
    other time it goes to that user's connection that has had the fewest.  In between it goes to the oldest call, or
    clients that connect anew for each call would starve one that stays.

    A full queue refuses the newest call of whoever has the most in it.

    A call that waits for something else should leave its place.  One that does not loses it after `_LEASE_TICKS`, and
    goes on without.  Each tick takes a pass of the loop, so a lease lasts longer when the loop is slow.
"""

import asyncio
import contextlib
from collections import Counter
from dataclasses import dataclass

from swarm_manager.errors import BusyError
from swarm_manager.rpc.auth import Caller

_TICK_S, _LEASE_TICKS = 0.01, 20
_REMEMBERED_TURNS = 2000  # then all counts are halved


@dataclass(eq=False, slots=True)
class Ticket:
    """One call's claim to a place."""

    user: str
    connection: tuple[str, str]
    has_place: "asyncio.Future[bool]"  # False: it was refused
    ticks: int = 0


class FairQueue:
    """Gives out `places`, and lets `length` new calls wait for one."""

    def __init__(self, places: int, length: int) -> None:
        self._places = places
        self._length = length
        self._running: set[Ticket] = set()
        self._waiting: dict[Ticket, None] = {}  # the oldest first
        self._new: dict[Ticket, None] = {}  # those of them that may be refused
        self._turns: Counter[object] = Counter()  # by user, and by connection
        self._turns_given = 0
        self._is_ticking = False

    async def enter(self, who: Caller, *, is_new: bool) -> Ticket:
        """Wait for a place. Only a call that `is_new` counts for the queue's length, and may get BusyError."""
        loop = asyncio.get_running_loop()
        ticket = Ticket(who.id, (who.id, who.address), loop.create_future())
        if len(self._running) < self._places:
            self._running.add(ticket)
            return ticket
        self._waiting[ticket] = None
        if is_new:
            self._new[ticket] = None
        if len(self._new) > self._length:
            self._answer(self._greediest(), has_place=False)
        if not self._is_ticking:
            self._is_ticking = True
            loop.call_later(_TICK_S, self._tick)
        try:
            has_place = await ticket.has_place
        except asyncio.CancelledError:
            self._dequeue(ticket)
            self.leave(ticket)
            raise
        if not has_place:
            raise BusyError
        return ticket

    def leave(self, ticket: Ticket) -> None:
        """Free the ticket's place, if it still has one."""
        with contextlib.suppress(RuntimeError):  # the loop is closed
            ticket.has_place.get_loop().call_soon(self._free, ticket)

    def _free(self, ticket: Ticket) -> None:
        self._running.discard(ticket)
        while self._waiting and len(self._running) < self._places:
            chosen = min(self._waiting, key=self._rank)
            self._running.add(chosen)
            self._count_turn(chosen)
            self._answer(chosen, has_place=True)
        if not self._waiting:
            self._turns.clear()

    def _rank(self, ticket: Ticket) -> tuple[int, int]:
        of_user = self._turns.get(ticket.user, 0)
        return of_user, 0 if of_user % 2 else self._turns.get(ticket.connection, 0)

    def _count_turn(self, ticket: Ticket) -> None:
        self._turns.update((ticket.user, ticket.connection))
        self._turns_given += 1
        if self._turns_given % _REMEMBERED_TURNS == 0:
            self._turns = Counter({key: count // 2 for key, count in self._turns.items() if count > 1})

    def _greediest(self) -> Ticket:
        users = Counter(ticket.user for ticket in self._new)
        connections = Counter(ticket.connection for ticket in self._new)

        def greed(ticket: Ticket) -> tuple[int, int, int]:
            return users[ticket.user], connections[ticket.connection], self._turns.get(ticket.connection, 0)

        return max(reversed(self._new), key=greed)

    def _answer(self, ticket: Ticket, *, has_place: bool) -> None:
        self._dequeue(ticket)
        if not ticket.has_place.cancelled():
            ticket.has_place.set_result(has_place)

    def _dequeue(self, ticket: Ticket) -> None:
        self._waiting.pop(ticket, None)
        self._new.pop(ticket, None)

    def _tick(self) -> None:
        for ticket in list(self._running):
            ticket.ticks += 1
            if ticket.ticks >= _LEASE_TICKS:
                self._free(ticket)
        self._is_ticking = bool(self._waiting)
        if self._is_ticking:
            asyncio.get_running_loop().call_later(_TICK_S, self._tick)

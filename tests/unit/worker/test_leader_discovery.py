"""Leader discovery: dead and slow managers must not delay the search."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest
from swarm_worker.errors import SessionError
from swarm_worker.manager_link.leader_discovery import LeaderDiscovery, NotLeaderError

pytestmark = pytest.mark.long


def searching(**managers: Callable[[], Awaitable[str]]) -> tuple[LeaderDiscovery[str], list[str], list[str]]:
    """A search among these managers, the addresses it has asked, and the sessions it has discarded."""
    asked: list[str] = []
    discarded: list[str] = []

    async def ask(address: str) -> str:
        asked.append(address)
        return await managers[address]()

    async def discard(session: str) -> None:
        discarded.append(session)

    return LeaderDiscovery(ask, discard), asked, discarded


async def leads() -> str:
    return "session"


async def silent() -> str:
    await asyncio.Event().wait()
    return "never"


async def dead() -> str:
    raise SessionError("connection refused")


def follows(leader: str = "") -> Callable[[], Awaitable[str]]:
    async def answer() -> str:
        raise NotLeaderError("does not lead", leader)

    return answer


async def test_dead_and_silent_managers_do_not_hide_the_leader() -> None:
    search, asked, _ = searching(a=dead, b=silent, c=leads)
    assert await asyncio.wait_for(search.run(["a", "b", "c"]), 5) == "session"
    assert asked == ["a", "b", "c"]


async def test_a_manager_that_is_named_as_the_leader_is_asked_next() -> None:
    search, asked, _ = searching(a=follows("z"), b=dead, z=leads)
    assert await asyncio.wait_for(search.run(["a", "b"]), 5) == "session"
    assert asked == ["a", "z"]


async def test_no_manager_is_asked_twice_in_a_round() -> None:
    search, asked, _ = searching(a=follows("b"), b=follows("a"))
    with pytest.raises(SessionError, match="does not lead"):
        await asyncio.wait_for(search.run(["a", "b", "a"]), 5)
    assert asked == ["a", "b"]


async def test_a_session_too_many_is_closed() -> None:
    released = asyncio.Event()

    async def late() -> str:
        try:
            await released.wait()
        except asyncio.CancelledError:
            return "late session"  # it had been granted in the same moment
        return "never"

    async def quick() -> str:
        await asyncio.sleep(0)
        return "session"

    search, _, discarded = searching(a=late, b=quick)
    assert await asyncio.wait_for(search.run(["a", "b"]), 5) == "session"
    assert discarded == ["late session"]


async def test_without_managers_it_says_so() -> None:
    search, _, _ = searching()
    with pytest.raises(SessionError, match="no manager's address is known"):
        await search.run([])

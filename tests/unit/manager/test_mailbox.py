"""The hand-over from the Raft thread to the event loop."""

import asyncio
import random
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import nullcontext
from functools import partial
from typing import cast

import pytest
from swarm_manager.store.mailbox import Mailbox


class IdleLoop:
    """Keeps its wake-ups for the test to run."""

    def __init__(self) -> None:
        self.wake_ups: list[Callable[[], None]] = []
        self.mailbox = Mailbox(cast("asyncio.AbstractEventLoop", self))

    def call_soon_threadsafe(self, callback: Callable[[], None]) -> None:
        self.wake_ups.append(callback)


def test_what_is_collected_arrives_in_order_with_one_wake_up() -> None:
    loop = IdleLoop()
    arrived: list[int] = []
    with loop.mailbox.collecting():
        for number in range(3):
            loop.mailbox.post(partial(arrived.append, number))
        assert not loop.wake_ups
    loop.wake_ups.pop()()
    assert (arrived, loop.wake_ups) == ([0, 1, 2], [])


def test_a_callback_that_raises_does_not_strand_the_next() -> None:
    loop = IdleLoop()
    arrived: list[int] = []
    loop.mailbox.post(partial(arrived.remove, 1))
    loop.mailbox.post(partial(arrived.append, 2))
    with pytest.raises(ValueError, match="not in list"):
        loop.wake_ups.pop()()
    loop.wake_ups.pop()()
    assert arrived == [2]


@pytest.mark.parametrize("seed", range(20))
def test_no_wake_up_is_missed_when_posts_come_during_a_delivery(seed: int) -> None:
    loop, rng = IdleLoop(), random.Random(seed)
    posted: list[int] = []
    arrived: list[int] = []

    def post_some() -> None:
        with rng.choice((loop.mailbox.collecting, nullcontext))():
            for _ in range(rng.randint(1, 2)):
                posted.append(len(posted))
                loop.mailbox.post(partial(arrive, posted[-1]))

    def arrive(number: int) -> None:
        arrived.append(number)
        if rng.random() < 0.5:
            post_some()

    for _ in range(10):
        post_some()
        while loop.wake_ups:
            loop.wake_ups.pop()()
        assert arrived == posted


async def test_a_wait_that_is_cancelled_withdraws_the_request() -> None:
    request: Future[int] = Future()
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0):
            await Mailbox(asyncio.get_running_loop()).result_of(request)
    assert request.cancelled()

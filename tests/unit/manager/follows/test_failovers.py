"""Pushes, stops and failovers at every step of a follow, in an order that a seed decides.

A former leader's work is not cancelled here, and its process may deploy at any later time. Only the fence is left.
"""

import asyncio
import contextlib
import random

import pytest
from swarm_api.kinds import SERVICE
from swarm_manager.errors import OutcomeUnknownError, UnavailableError
from swarm_manager.rpc.status import StatusError

from tests.sampling import sampled
from tests.unit.manager.follows.followed import Followed, deploy_of

_STEPS = 150


class Simulation:
    """Lets one piece of work take one step at a time."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.shop = Followed()
        self.shop.pause = self._pause
        self.shop.on_process = lambda who, commit: self.processes.append((who, commit))
        self.paused: list[asyncio.Future[None]] = []
        self.processes = []
        self.work: dict[asyncio.Task[None], int] = {}  # with the term of its leader
        self.is_stopped = False
        self.incomplete: set[str] = set()  # commits that newly lack a variable
        self.shop.request_of = self._request_of

    def _request_of(self, commit: str, stack: str = "shop"):
        return deploy_of(commit, stack, missing_inputs={"variables": ["NEW"] if commit in self.incomplete else []})

    async def _pause(self, _: str) -> None:
        self.paused.append(asyncio.get_running_loop().create_future())
        await self.paused[-1]

    async def _poll(self) -> None:
        with contextlib.suppress(UnavailableError):
            await self.shop.poll()

    async def settle(self) -> None:
        """Return when all work has ended or waits for its next step."""
        while sum(not task.done() for task in self.work) > len(self.paused):  # noqa: ASYNC110 - no event tells that
            await asyncio.sleep(0)

    async def advance(self) -> None:
        term = self.shop.store.term
        if not any(its_term == term and not task.done() for task, its_term in self.work.items()):
            self.work[asyncio.create_task(self._poll())] = term
        elif self.paused:
            self.paused.pop(self.random.randrange(len(self.paused))).set_result(None)
        await self.settle()

    async def push(self) -> None:
        self.shop.head = str(int(self.shop.head) + 1)
        if self.random.random() < 0.25:
            self.shop.broken.add(self.shop.head)
        elif self.shop.version and self.random.random() < 0.25:
            self.incomplete.add(self.shop.head)

    async def fail_over(self) -> None:
        self.shop.store.term += 1
        self.shop.start_follower()  # on another machine, so former leaders' attempts take none of its turns

    async def fail_over_within_a_commit(self) -> None:
        self.shop.store.failures.append(OutcomeUnknownError("The leader was lost."))
        await self.advance()
        self.shop.store.failures.clear()
        await self.fail_over()

    async def deploy_late(self) -> None:
        if self.processes:
            who, commit = self.random.choice(self.processes[-3:])
            with contextlib.suppress(StatusError):
                await self.shop.call("DeployStack", self._request_of(commit), who)

    async def stop_or_resume(self) -> None:
        if self.is_stopped:
            await self.shop.sync()
            self.is_stopped = False
        elif self.shop.version and self.shop.store.snapshot.named(SERVICE, "shop_web").spec.replicated.replicas:
            await self.shop.stop()
            self.is_stopped = True

    async def finish(self) -> None:
        """Let all work end, and then the leader poll once."""
        while self.paused:
            self.paused.pop(0).set_result(None)
            await self.settle()
        await asyncio.gather(*self.work)
        self.shop.pause = lambda _: asyncio.sleep(0)
        await self.shop.poll()


@pytest.mark.parametrize("seed", sampled(range(25), short=3))
async def test_no_commit_is_lost_and_none_replaces_a_newer_one(seed):
    simulation = Simulation(seed)
    shop = simulation.shop
    await shop.set_up()
    weights = {
        simulation.advance: 30,
        simulation.push: 4,
        simulation.fail_over: 2,
        simulation.fail_over_within_a_commit: 1,
        simulation.deploy_late: 4,
        simulation.stop_or_resume: 1,
    }
    newest = 0
    for step in simulation.random.choices(list(weights), list(weights.values()), k=_STEPS):
        was_stopped, services = simulation.is_stopped, shop.store.snapshot.services
        await step()
        assert int(shop.version or 0) >= newest
        assert shop.version not in simulation.incomplete
        newest = int(shop.version or 0)
        if was_stopped:
            assert shop.store.snapshot.services is services
    if simulation.is_stopped:
        await shop.sync()
    await simulation.finish()
    assert shop.follow.attempt.commit == shop.head
    if shop.head not in shop.broken | simulation.incomplete:
        assert shop.version == shop.head
    fetched = list(shop.fetched)
    await shop.poll()
    assert shop.fetched == fetched

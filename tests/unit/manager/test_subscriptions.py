"""A commit wakes those whom it concerns, all of them, and no others."""

import asyncio
import random

import pytest
from swarm_api.kinds import CONFIG, NODE, TASK
from swarm_api.objects_pb2 import Config, Node, Task
from swarm_manager.core.state.diff import Action, Event
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import TooOldError
from swarm_manager.store.event_log import Batch, EventRing

A_NODE = Event(NODE.number, Action.CREATE, "n1", None, Node(id="n1"))
A_CONFIG = Event(CONFIG.number, Action.CREATE, "c1", None, Config(id="c1"))
A_TASK = Event(TASK.number, Action.REMOVE, "t1", Task(id="t1", service_id="s1"), None)


def commit(index: int, *events: Event) -> Batch:
    return Batch(index, 0, events, Snapshot())


async def turns(count: int = 3) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def is_woken(subscription) -> bool:
    waiting = asyncio.ensure_future(subscription.wait())
    await turns()
    return not waiting.cancel()


@pytest.mark.parametrize("topic", [TASK, "t1", "s1"])
async def test_a_subscription_is_woken_by_its_topic_and_by_a_jump_of_the_state(topic):
    ring = EventRing()
    async with ring.subscribe(topic) as changes:
        ring.publish([commit(1, A_NODE, A_CONFIG)])
        assert not await is_woken(changes)
        ring.publish([commit(2, A_TASK)])
        assert await is_woken(changes)
        assert not await is_woken(changes)
        ring.reset(9)
        assert await is_woken(changes)


async def test_a_commit_that_leaves_the_inputs_alone_does_not_end_the_wait():
    ring, inputs = EventRing(), [object()]
    async with ring.subscribe(NODE, inputs=lambda: tuple(inputs)) as changes:
        ring.publish([commit(1, A_NODE)])
        assert not await is_woken(changes)
        changes.wake()
        assert await is_woken(changes)
        inputs.append(object())
        ring.publish([commit(2, A_NODE)])
        assert await is_woken(changes)


async def test_a_follower_falls_behind_only_by_commits_that_concern_it():
    ring = EventRing(size=4)
    commits = ring.follow(0, about=[NODE])
    waiting = asyncio.ensure_future(anext(commits))
    await turns()
    ring.publish([*(commit(index, A_CONFIG) for index in range(1, 10)), commit(10, A_NODE)])
    assert [batch.index for batch in await waiting] == [10]

    waiting = asyncio.ensure_future(anext(commits))
    await turns()
    ring.publish([commit(11, A_NODE), *(commit(index, A_CONFIG) for index in range(12, 20))])
    with pytest.raises(TooOldError):
        await waiting


async def test_an_idle_follower_learns_once_how_far_the_state_is():
    ring = EventRing()
    ring.publish([commit(1, A_CONFIG), commit(2, A_CONFIG)])
    commits = ring.follow(0, idle_s=0, about=[NODE])
    assert [batch.index for batch in await anext(commits)] == [2]
    assert not await anext(commits)


@pytest.mark.parametrize("idle_s", [None, 0])
async def test_a_follower_gets_each_commit_of_its_topics_once_and_in_order(idle_s):
    ring, dice, received = EventRing(), random.Random(1), []
    batches = [commit(index, *dice.sample([A_NODE, A_CONFIG, A_TASK], dice.randrange(3))) for index in range(1, 500)]

    async def follow() -> None:
        async for fresh in ring.follow(20, idle_s, about=["s1"]):
            received.extend(batch.index for batch in fresh if A_TASK in batch.events)
            await turns(dice.randrange(4))

    following = asyncio.create_task(follow())
    for batch in batches:
        ring.publish([batch])
        await turns(dice.randrange(4))
    await turns(10)
    following.cancel()
    assert received == [batch.index for batch in batches[20:] if A_TASK in batch.events]

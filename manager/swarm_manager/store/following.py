"""Follows the state for a call that must go on when its manager falls behind."""

import contextlib
from collections.abc import AsyncIterator, Collection, Iterator, Sequence

from swarm_api.kinds import KINDS, TASK

from swarm_manager.core.state.diff import event_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import TooOldError
from swarm_manager.store.interface import Batch, Store
from swarm_manager.store.subscriptions import Topic


async def follow_merging(
    store: Store, known: Snapshot, idle_s: float, about: Collection[Topic]
) -> AsyncIterator[Sequence[Batch]]:
    """Yield the commits after `known` as `Store.follow` does, but never fail because some are forgotten.

    In their place comes one merged batch, with the difference between the last state that was seen and the present one.
    """
    while True:
        with contextlib.suppress(TooOldError):
            async for batches in store.follow(known.index, idle_s, about):
                if batches:
                    known = batches[-1].snapshot
                yield batches
        before, known = known, store.snapshot
        changes = (event_of(kind, object_id, before, known) for kind, object_id in _objects(about, before, known))
        yield [Batch(known.index, known.clock_ns, list(filter(None, changes)), known, is_merged=True)]


def _objects(topics: Collection[Topic], *states: Snapshot) -> list[tuple[int, str]]:
    """Return the kind and id of each object that the topics may mean in these states, once."""
    found = (key for topic in topics or KINDS.values() for state in states for key in _meant_by(topic, state))
    return list(dict.fromkeys(found))


def _meant_by(topic: Topic, state: Snapshot) -> Iterator[tuple[int, str]]:
    if isinstance(topic, str):
        yield from ((kind, topic) for kind in KINDS)
        yield from ((TASK.number, task_id) for task_id in state.tasks_of_service(topic))
    else:
        yield from ((topic.number, stored.id) for stored in state.all_of(topic.number))

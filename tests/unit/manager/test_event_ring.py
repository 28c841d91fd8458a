"""What a manager remembers of past commits."""

import pytest
from swarm_api.kinds import NODE
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.store.event_log import RING_SIZE, RING_SIZE_BYTES, Batch, EventRing

from tests.unit.manager.stores import MemoryStore, node


@pytest.mark.parametrize(("count", "size_bytes"), [(RING_SIZE, 0), (64, RING_SIZE_BYTES // 64)])
@pytest.mark.parametrize(("pause_s", "share"), [(0, 1), (3600, 1 / 8)])
def test_a_burst_fills_the_ring_and_age_does_not(count, size_bytes, pause_s, share):
    ring = EventRing()
    state = Snapshot()
    for index in range(2 * count):
        ring.publish([Batch(index, index * pause_s * SECOND_NS, [], state, size_bytes)])
    assert len(ring.since(0)) == share * count


def test_a_version_that_was_just_replaced_is_known_however_old_it_is():
    store = MemoryStore()
    store.put(node("w1"))
    store.ring.reset(store.snapshot.index)
    read = store.snapshot.nodes["w1"]
    for message in ("first", "second"):
        changed = copy_of(read)
        changed.status.message = message
        store.put(changed)
    assert store.object_at(NODE.number, "w1", read.meta.version.index) == read

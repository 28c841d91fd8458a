"""A test restore ends before the node's disk or memory runs out."""

import asyncio

import pytest
from swarm_worker.tasks.headroom import NoRoomError, Room, keeping_headroom, require_headroom, room_at

GB = 10**9
ROOMY = Room(disk=50 * GB, free_disk=20 * GB, memory=4 * GB, free_memory=2 * GB)


def test_a_default_test_needs_room_for_the_load_and_a_reserve():
    require_headroom(ROOMY, 5 * GB, is_default=True)
    with pytest.raises(NoRoomError, match="free disk"):
        require_headroom(ROOMY, 6 * GB, is_default=True)
    require_headroom(ROOMY, 6 * GB, is_default=False)


@pytest.mark.parametrize(
    ("later", "is_default", "lacking"),
    [
        ({"free_disk": 4 * GB}, True, "disk"),
        ({"free_memory": GB // 4}, True, "memory"),
        ({"free_disk": 9}, False, "disk"),
    ],
)
async def test_a_load_that_outgrows_its_room_is_ended(later, is_default, lacking):
    rooms = iter([ROOMY, ROOMY, ROOMY._replace(**later)])
    with pytest.raises(NoRoomError, match=f"free {lacking}"):
        async with keeping_headroom(rooms.__next__, GB, is_default=is_default):
            await asyncio.Event().wait()


async def test_a_timeout_of_the_load_stays_one(tmp_path):
    with pytest.raises(TimeoutError):
        async with keeping_headroom(lambda: room_at(tmp_path), 0, is_default=False):
            raise TimeoutError

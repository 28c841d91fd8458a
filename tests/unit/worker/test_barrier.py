"""How long a task that has to stop waits for a leader's word."""

import asyncio

import pytest
from swarm_api.defaults import MAX_DRAIN_S, MAX_LAG_S, RESTART_GRACE_S
from swarm_worker.manager_link.barrier import Barrier


@pytest.mark.parametrize(("passed_s", "waits"), [(RESTART_GRACE_S + MAX_LAG_S, True), (MAX_DRAIN_S + 1, False)])
async def test_a_task_outwaits_a_restart_but_not_a_lost_leader(
    monkeypatch: pytest.MonkeyPatch, passed_s: float, waits: bool
) -> None:
    loop, now_s = asyncio.get_running_loop(), 0.0
    with monkeypatch.context() as patch:
        patch.setattr(loop, "time", lambda: now_s)
        waiting = asyncio.create_task(Barrier(MAX_DRAIN_S).wait())
        await asyncio.sleep(0)
        now_s = passed_s
        for _ in range(10):
            await asyncio.sleep(0)
        assert waiting.cancel() == waits


async def test_a_node_that_leaves_waits_for_no_leader() -> None:
    barrier = Barrier(MAX_DRAIN_S)
    waiting = asyncio.create_task(barrier.wait())
    await asyncio.sleep(0)
    barrier.release()
    await asyncio.wait_for(waiting, MAX_LAG_S)

"""Waits and events on a manager that gets a snapshot in place of single commits."""

import asyncio
import json
from contextlib import contextmanager

import pytest
from swarm_api.objects_pb2 import RunStatus
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import RefusedError
from swarm_manager.relay.one_off import wait_until_ready
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.event_log import EventRing


@contextmanager
def missed(store):
    """Apply commits that no follower of the store gets."""
    ring, store.ring = store.ring, EventRing()
    yield
    store.ring = ring
    ring.reset(store.snapshot.index)


async def started(nodes):
    task = await nodes.started()
    nodes.silent = {task.node_id}
    return task


def exited(task, code, phase=RunStatus.PHASE_EXITED):
    task = copy_of(task)
    container = task.status.container
    container.exit_code = code if phase == RunStatus.PHASE_EXITED else 0
    container.run.MergeFrom(RunStatus(phase=phase, last_exit_code=code, finished_at="2027-01-01T00:00:00Z"))
    return task


def remove(store, task):
    removal = ChangeSetBuilder()
    removal.delete(task)
    removal.delete(store.snapshot.services[task.service_id])
    store.apply(removal.change_set)


async def test_a_wait_goes_on(api, nodes):
    task = await started(nodes)
    async with api.client.post("/containers/a/wait") as answer, asyncio.timeout(20):
        with missed(api.store):
            api.store.put(api.store.snapshot.cluster)
        await asyncio.sleep(0.02)
        api.store.put(exited(task, 7))
        assert await answer.json() == {"StatusCode": 7}


@pytest.mark.parametrize("phase", [RunStatus.PHASE_EXITED, RunStatus.PHASE_RUNNING])
async def test_a_wait_finds_the_exit_that_it_missed_even_if_the_container_runs_again(api, nodes, phase):
    task = await started(nodes)
    async with api.client.post("/containers/a/wait") as answer, asyncio.timeout(20):
        with missed(api.store):
            api.store.put(exited(task, 7, phase))
        assert await answer.json() == {"StatusCode": 7}


@pytest.mark.parametrize("condition", ["not-running", "next-exit", "removed"])
async def test_a_wait_that_missed_the_exit_and_the_removal_has_no_status_code(api, nodes, condition):
    task = await started(nodes)
    async with api.client.post(f"/containers/a/wait?condition={condition}") as answer, asyncio.timeout(20):
        with missed(api.store):
            remove(api.store, task)
        text = await answer.text()
    assert "ended is unknown" in text
    with pytest.raises(json.JSONDecodeError):  # `docker wait` succeeds with any status code, also beside an error
        json.loads(text)


async def test_events_tell_what_was_missed_once_and_go_on(api, nodes):
    task = await started(nodes)
    async with api.client.get("/events") as events, asyncio.timeout(20):
        with missed(api.store):
            api.store.put(exited(task, 7))
        seen = []
        while "destroy" not in dict(seen):
            event = json.loads(await events.content.readline())
            seen.append((event["Action"], event["Actor"]["Attributes"].get("exitCode")))
            if event["Action"] == "die":
                remove(api.store, api.store.snapshot.tasks[task.id])
    assert [pair for pair in seen if pair[0] == "die"] == [("die", "7")]


async def test_a_command_that_waits_for_its_task_reads_the_state_again(api, nodes):
    task = await started(nodes)
    waiting = asyncio.ensure_future(anext(wait_until_ready(api.store, task.service_id)))
    await asyncio.sleep(0)
    with missed(api.store):
        remove(api.store, task)
    with pytest.raises(RefusedError, match="removed before it started"):
        await waiting

"""Exit codes of containers that are removed, or whose node never reports their end."""

import asyncio
import json

import pytest
from swarm_api.ids import hex_id
from swarm_api.objects_pb2 import TaskStatus
from swarm_api.types_pb2 import NODE_STATE_DOWN, TASK_STATE_FAILED, TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN
from swarm_manager.core.state.objects import copy_of
from swarm_manager.store.change_sets import ChangeSetBuilder

from tests.unit.manager.docker_api.obeying_nodes import Nodes


def running_task(api):
    """Return a copy of a service's task that runs."""
    Nodes(api).step()
    task = copy_of(next(iter(api.store.snapshot.tasks.values())))
    task.status.state = TASK_STATE_RUNNING
    task.status.running_since.GetCurrentTime()
    api.store.put(task)
    return copy_of(api.store.snapshot.tasks[task.id])


async def lose_node_during_removal(api, nodes, task):
    nodes.silent = {task.node_id}
    removal = asyncio.create_task(api.send("DELETE", "/containers/a", force="1"))
    async for _ in api.store.follow(api.store.snapshot.index):
        if api.store.snapshot.tasks[task.id].run.stopped:
            break
    nodes.set_state(task.node_id, NODE_STATE_DOWN)
    await removal


async def remove_lost_node(api, nodes, task):
    nodes.set_state(task.node_id, NODE_STATE_DOWN)
    removal = ChangeSetBuilder()
    removal.delete(api.store.snapshot.nodes[task.node_id])
    api.store.apply(removal.change_set)


@pytest.mark.parametrize("condition", ["not-running", "next-exit", "removed"])
async def test_a_wait_fails_if_the_node_goes_down_during_the_removal(api, nodes, condition):
    task = await nodes.started()
    async with api.client.post(f"/containers/a/wait?condition={condition}") as answer, asyncio.timeout(20):
        await lose_node_during_removal(api, nodes, task)
        assert "ended is unknown" in await answer.text()


@pytest.mark.parametrize("lose", [lose_node_during_removal, remove_lost_node])
async def test_a_container_that_is_given_up_dies_with_255(api, nodes, lose):
    task = await nodes.started()
    wanted = json.dumps({"event": ["die", "destroy"]})
    async with api.client.get("/events", params={"filters": wanted}) as events, asyncio.timeout(20):
        await lose(api, nodes, task)
        first = json.loads(await events.content.readline())
    assert (first["Action"], first["Actor"]["Attributes"].get("exitCode")) == ("die", "255")


async def test_a_wait_has_the_exit_code_of_a_task_that_is_deleted_right_after_its_exit(api):
    task = running_task(api)
    async with api.client.post(f"/containers/{hex_id(task.id)}/wait") as answer, asyncio.timeout(20):
        task = copy_of(api.store.snapshot.tasks[task.id])
        task.status.state, task.status.container.exit_code = TASK_STATE_SHUTDOWN, 9
        api.store.put(task)
        removal = ChangeSetBuilder()
        removal.delete(api.store.snapshot.tasks[task.id])
        api.store.apply(removal.change_set)
        assert await answer.json() == {"StatusCode": 9}


async def test_a_dead_container_shows_no_success(api, nodes):
    await nodes.lost()
    state = (await api.ok("GET", "/containers/a/json"))["State"]
    assert (state["Running"], state["ExitCode"]) == (False, 255)


@pytest.mark.parametrize(
    ("ended", "code"),
    [
        ({"state": "TASK_STATE_COMPLETE"}, 0),
        ({"state": "TASK_STATE_SHUTDOWN"}, 0),
        ({"state": "TASK_STATE_FAILED", "unhealthy": True}, 1),
        ({"state": "TASK_STATE_FAILED", "interrupted": True}, 255),
        ({"state": "TASK_STATE_ORPHANED"}, 255),
    ],
)
async def test_only_a_clean_end_of_a_task_shows_as_0(api, ended, code):
    task = running_task(api)
    task.status.MergeFrom(TaskStatus(**ended))
    api.store.put(task)
    name = hex_id(task.id)
    assert (await api.ok("GET", f"/containers/{name}/json"))["State"]["ExitCode"] == code
    assert (await api.ok("GET", f"/tasks/{task.id}"))["Status"]["ContainerStatus"]["ExitCode"] == code
    wanted = json.dumps({"id": [name], "exited": [str(code)]})
    (listed,) = await api.ok("GET", "/containers/json", all="1", filters=wanted)
    assert listed["Status"].startswith(f"Exited ({code})")


@pytest.mark.parametrize(("state", "code"), [(TASK_STATE_FAILED, 1), (TASK_STATE_SHUTDOWN, 255)])
async def test_a_wait_has_no_success_for_a_container_that_its_node_no_longer_finds(api, state, code):
    task = running_task(api)
    async with api.client.post(f"/containers/{hex_id(task.id)}/wait") as answer, asyncio.timeout(20):
        task.status.state = state
        task.status.ClearField("container")
        api.store.put(task)
        assert await answer.json() == {"StatusCode": code}

"""Docker's verbs for a container whose node is down, or cannot do what it is asked."""

import asyncio

import pytest
from swarm_api.dispatcher_pb2 import TaskReport
from swarm_api.kinds import NETWORK, SERVICE
from swarm_api.types_pb2 import (
    NODE_STATE_DOWN,
    NODE_STATE_READY,
)
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.status import merge_reports
from swarm_manager.core.state.times import timestamp

from tests.unit.manager.docker_api.obeying_nodes import with_any_policy


@pytest.mark.parametrize("verbs", [["start"], ["restart"], ["stop", "start"], ["kill", "start"]])
async def test_a_start_runs_it_on_another_node_and_only_there(api, nodes, verbs):
    first = await nodes.lost()
    for verb in verbs:
        assert await nodes.status() == ("dead" if verb == verbs[0] else "exited")
        assert (await api.send("POST", f"/containers/a/{verb}"))[0] == 204
    assert await nodes.status() == "running"
    nodes.set_state(first.node_id, NODE_STATE_READY)
    assert nodes.running() == [nodes.task().id] != [first.id]


@pytest.mark.parametrize(("verb", "status"), [("stop", "exited"), ("restart", "running")])
async def test_a_call_outlasts_the_node_that_it_waits_for(api, nodes, verb, status):
    first = await nodes.started()
    nodes.silent.add(first.node_id)
    call = asyncio.create_task(api.ok("POST", f"/containers/a/{verb}"))
    while nodes.task().run == first.run:  # noqa: ASYNC110 - the store has no event
        await asyncio.sleep(0.01)
    nodes.set_state(first.node_id, NODE_STATE_DOWN)
    await call
    assert await nodes.status() == status


async def test_a_creation_leaves_a_node_that_died_before_it(api, nodes):
    nodes.silent = set(api.store.snapshot.nodes)
    call = asyncio.create_task(nodes.create())
    while not (api.store.snapshot.named(SERVICE, "a") and nodes.task()):  # noqa: ASYNC110 - the store has no event
        await asyncio.sleep(0.01)
    nodes.set_state(nodes.task().node_id, NODE_STATE_DOWN)
    await call
    assert nodes.task().node_id not in nodes.silent


@with_any_policy
async def test_a_start_that_needs_the_nodes_data_fails_and_happens_later(api, nodes, policy):
    first = await nodes.lost(policy, "data")
    status, answer = await api.send("POST", "/containers/a/start")
    assert (status, "data" in answer["message"]) == (409, True)
    assert await nodes.status() != "running"
    nodes.set_state(first.node_id, NODE_STATE_READY)
    assert (await nodes.status(), nodes.running()) == ("running", [first.id])


@with_any_policy
async def test_it_is_not_made_again_without_the_files_that_it_was_given(api, nodes, policy):
    first = copy_of(await nodes.started(policy))
    first.status.container.run.acts.add(number=1, action="extract-to-dir")
    api.store.put(first)
    nodes.set_state(first.node_id, NODE_STATE_DOWN)
    status, answer = await api.send("POST", "/containers/a/start")
    assert status == 409
    assert "copied into it" in answer["message"]
    nodes.set_state(first.node_id, NODE_STATE_READY)
    assert (await nodes.status(), nodes.running()) == ("running", [first.id])


@with_any_policy
async def test_a_stop_ends_the_wait_and_holds_when_the_node_returns(api, nodes, policy):
    first = await nodes.lost(policy, "data")
    await api.send("POST", "/containers/a/start")
    await api.ok("POST", "/containers/a/stop")
    nodes.set_state(first.node_id, NODE_STATE_READY)
    assert (await nodes.status(), nodes.task().id, nodes.running()) == ("exited", first.id, [])


async def test_any_report_of_the_node_ends_the_guess_that_it_has_stopped(api, nodes):
    await nodes.lost()
    await api.ok("POST", "/containers/a/stop")
    task = nodes.task()
    echo = TaskReport(task_id=task.id, status=task.status)
    (change,) = merge_reports(api.store.snapshot, task.node_id, [echo], timestamp(nodes.now_ns))
    assert not change.object.task.status.container.run.stop_deferred


async def test_a_new_container_waits_for_the_node_with_its_data(api, nodes):
    first = await nodes.lost(volume="data")
    await api.ok("DELETE", "/containers/a", force="1")
    await nodes.create(volume="data")
    assert (await api.send("POST", "/containers/a/start"))[0] == 409
    nodes.set_state(first.node_id, NODE_STATE_READY)
    assert (await nodes.status(), nodes.task().node_id) == ("running", first.node_id)


async def test_a_container_that_never_had_a_node_is_stopped_and_removed(api, nodes):
    await nodes.lost(volume="data")
    await api.ok("DELETE", "/containers/a", force="1")
    await nodes.create(volume="data")
    await api.send("POST", "/containers/a/start")
    await api.ok("POST", "/containers/a/stop")
    await api.ok("DELETE", "/containers/a")
    assert "a" not in {service.spec.annotations.name for service in api.store.snapshot.services.values()}


@with_any_policy
async def test_a_fixed_address_goes_with_it(api, nodes, policy):
    await api.ok("POST", "/networks/create", {"Name": "own", "IPAM": {"Config": [{"Subnet": "10.77.0.0/24"}]}})
    await nodes.lost(policy, networks=[{"target": "own", "addresses": ["10.77.0.9"]}])
    await api.ok("POST", "/containers/a/restart")
    assert (await nodes.status(), nodes.task().networks[0].address) == ("running", "10.77.0.9")


async def test_a_forced_removal_leaves_the_volume_of_a_dead_container(api, nodes):
    await nodes.lost(volume="data")
    await api.ok("POST", "/containers/a/stop")
    assert (await api.send("DELETE", "/volumes/data", force="1"))[0] == 409


@with_any_policy
@pytest.mark.parametrize("follow", ["0", "1"])
async def test_the_log_says_that_it_cannot_be_read(api, nodes, policy, follow):
    await nodes.lost(policy, "data")
    log = await api.ok("GET", "/containers/a/logs", stdout="1", stderr="1", follow=follow)
    assert (log[0], b"cannot be read" in log) == (2, True)


async def test_a_client_can_attach_before_it_starts_it_elsewhere(api, nodes):
    await nodes.lost()
    async with api.client.post("/containers/a/attach?stream=1&stdin=1&stdout=1&stderr=1") as output:
        assert b"no output until" in await output.content.readline()


async def test_clients_that_wait_for_its_end_learn_of_a_stop(api, nodes):
    await nodes.lost()
    async with api.client.get("/events", params={"filters": '{"event": ["die"]}'}) as events, asyncio.timeout(20):
        await api.ok("POST", "/containers/a/stop")
        assert b'"255"' in await events.content.readline()


async def test_the_subnet_is_free_for_the_next_up(api, nodes):
    network = {"Name": "own", "IPAM": {"Config": [{"Subnet": "10.77.0.0/24"}]}}
    await api.ok("POST", "/networks/create", network)
    await nodes.lost(networks=[{"target": "own"}])
    await api.ok("POST", "/containers/a/stop")
    await api.ok("DELETE", "/containers/a")
    await api.ok("DELETE", "/networks/own")
    await api.ok("POST", "/networks/create", network)
    for _ in range(10):
        nodes.step()
    assert api.store.snapshot.named(NETWORK, "own").subnet == "10.77.0.0/24"


@pytest.mark.parametrize(("method", "path"), [("POST", "/restart"), ("POST", "/stop"), ("DELETE", "?force=1")])
async def test_a_call_ends_with_what_the_node_keeps_failing_at(api, nodes, method, path):
    task = await nodes.started()
    nodes.silent.add(task.node_id)
    node = copy_of(api.store.snapshot.nodes[task.node_id])
    node.description.stuck_tasks[task.id] = "cannot stop the container: permission denied"
    api.store.put(node)
    async with asyncio.timeout(5):
        status, answer = await api.send(method, f"/containers/a{path}")
    assert (status, "permission denied" in answer["message"]) == (409, True)

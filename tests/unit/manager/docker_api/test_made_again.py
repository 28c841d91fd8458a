"""A container is never made again without the files that it was given, nor in a network that it did not have."""

import pytest
from swarm_api.control_pb2 import MoveVolumesRequest
from swarm_api.kinds import VOLUME
from swarm_api.specs_pb2 import Standalone
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_ACTIVE,
    NODE_AVAILABILITY_DRAIN,
    NODE_STATE_DOWN,
    TASK_STATE_FAILED,
)
from swarm_manager.core.backups.runs import tasks_with
from swarm_manager.core.node_changes.impact import impact
from swarm_manager.core.orchestrate.workloads.container_states import obstacle
from swarm_manager.core.state.objects import copy_of
from swarm_manager.rpc.auth import LOCAL_ADMIN
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.change_sets import ChangeSetBuilder

from tests.unit.manager.docker_api.obeying_nodes import with_any_policy


async def given_files(nodes, *settings, **spec):
    task = copy_of(await nodes.started(*settings, **spec))
    task.status.container.run.acts.add(number=1, action="extract-to-dir")
    change(nodes, task)
    return task


def change(nodes, obj):
    nodes.api.store.put(obj)
    for _ in range(4):
        nodes.step()


def task_ids(nodes):
    return list(nodes.api.store.snapshot.tasks_of_service(nodes.task().service_id))


def node_with(nodes, task, availability):
    node = copy_of(nodes.api.store.snapshot.nodes[task.node_id])
    node.spec.availability = availability
    return node


def volume(nodes):
    return copy_of(nodes.api.store.snapshot.named(VOLUME, "data"))


async def test_a_drain_stops_it_until_its_node_is_active(api, nodes):
    first = await given_files(nodes, "CONDITION_ANY")
    drained = node_with(nodes, first, NODE_AVAILABILITY_DRAIN)
    (outage,) = impact(api.store.snapshot, {first.node_id: drained}).outages
    assert "copied into" in outage.reason
    change(nodes, drained)
    assert await nodes.status() == "exited"
    change(nodes, node_with(nodes, first, NODE_AVAILABILITY_ACTIVE))
    assert await nodes.status() == "running"
    assert task_ids(nodes) == [first.id]


async def test_a_stop_during_the_drain_lasts(api, nodes):
    first = await given_files(nodes, "CONDITION_ANY")
    change(nodes, node_with(nodes, first, NODE_AVAILABILITY_DRAIN))
    await api.ok("POST", "/containers/a/stop")
    change(nodes, node_with(nodes, first, NODE_AVAILABILITY_ACTIVE))
    assert await nodes.status() == "exited"


async def test_it_does_not_follow_its_constraint_to_another_node(api, nodes):
    for node in map(copy_of, api.store.snapshot.nodes.values()):
        node.spec.annotations.labels["web"] = "yes"
        api.store.put(node)
    first = await given_files(nodes, "CONDITION_ANY", placement={"constraints": ["node.labels.web==yes"]})
    node = copy_of(api.store.snapshot.nodes[first.node_id])
    del node.spec.annotations.labels["web"]
    change(nodes, node)
    status, answer = await api.send("POST", "/containers/a/start")
    assert status == 409
    assert "constraints" in answer["message"]
    assert task_ids(nodes) == [first.id]


@with_any_policy
@pytest.mark.parametrize("status", ["running", "exited"])
async def test_it_rests_for_a_restore_and_is_as_before_afterwards(api, nodes, policy, status):
    first = await given_files(nodes, policy, "data")
    if status == "exited":
        await api.ok("POST", "/containers/a/stop")
    closed = volume(nodes)
    closed.stopped_for[first.node_id] = "restore"
    change(nodes, closed)
    assert await nodes.status() == "exited"
    assert tasks_with(api.store.snapshot, "data", first.node_id) == []
    restored = volume(nodes)
    restored.stopped_for.clear()
    restored.data[0].id, restored.data[0].state = "restored", restored.data[0].STATE_PRESENT
    change(nodes, restored)
    assert await nodes.status() == status
    assert task_ids(nodes) == [first.id]
    assert [data.id for data in nodes.task().data] == ["restored"]


async def test_a_report_of_its_data_that_is_yet_to_be_judged_fails_no_request(api, nodes):
    task = await given_files(nodes, "CONDITION_ANY", "data")
    task.status.data.add(name="data", id="new")
    view = api.store.snapshot
    assert obstacle(view, view.services[task.service_id], task) == ""


async def test_its_volume_is_not_moved(api, nodes):
    first = await given_files(nodes, "CONDITION_ANY", "data")
    target = next(node_id for node_id in api.store.snapshot.nodes if node_id != first.node_id)
    request = MoveVolumesRequest(volumes=["data"], target=target)
    with pytest.raises(StatusError, match="copied into"):
        await api.door.handle(LOCAL_ADMIN, "/swarm.v1.Control/MoveVolumes", request.SerializeToString())


def remove_from_engine(nodes, task):
    gone = copy_of(nodes.task())
    gone.status.state = TASK_STATE_FAILED
    change(nodes, gone)


def remove_node(nodes, task):
    nodes.set_state(task.node_id, NODE_STATE_DOWN)
    removal = ChangeSetBuilder()
    removal.delete(nodes.api.store.snapshot.nodes[task.node_id])
    nodes.api.store.apply(removal.change_set)
    for _ in range(4):
        nodes.step()


def restore_elsewhere(nodes, task):
    nodes.set_state(task.node_id, NODE_STATE_DOWN)
    restored = volume(nodes)
    restored.data[0].node_id = next(other for other in nodes.api.store.snapshot.nodes if other != task.node_id)
    change(nodes, restored)


@with_any_policy
@pytest.mark.parametrize("lose", [remove_from_engine, remove_node, restore_elsewhere])
async def test_one_that_is_lost_stays_dead_and_can_be_removed(api, nodes, policy, lose):
    first = await given_files(nodes, policy, "data")
    lose(nodes, first)
    assert await nodes.status() == "dead"
    status, answer = await api.send("POST", "/containers/a/start")
    assert status == 409
    assert "--force-recreate" in answer["message"]
    assert task_ids(nodes) == [first.id]
    assert (await api.send("POST", "/containers/a/stop"))[0] in (204, 304)
    await api.ok("DELETE", "/containers/a")


@pytest.mark.parametrize(
    ("mode", "default"), [("back", Standalone.DEFAULT_NETWORK_NONE), ("bridge", Standalone.DEFAULT_NETWORK_BRIDGE)]
)
async def test_without_networks_it_gets_the_bridge_only_if_it_began_there(api, nodes, mode, default):
    await api.ok("POST", "/networks/create", {"Name": "back"})
    first = await nodes.started("CONDITION_ANY", networks=[{"target": mode}])
    await api.ok("POST", "/containers/a/stop")
    if mode == "bridge":
        await api.ok("POST", "/networks/back/connect", {"Container": "a"})
    await api.ok("POST", "/networks/back/disconnect", {"Container": "a"})
    await api.ok("POST", "/containers/a/start")
    change(nodes, node_with(nodes, first, NODE_AVAILABILITY_DRAIN))
    successor = nodes.task()
    assert successor.id != first.id
    assert list(successor.networks) == []
    assert successor.spec.standalone.default_network == default

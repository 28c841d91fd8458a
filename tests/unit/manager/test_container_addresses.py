"""Containers that name the same address take turns with it."""

import asyncio
import random

import pytest
from swarm_api import standalone_pb2 as pb
from swarm_api.control_pb2 import CreateNetworkRequest
from swarm_api.objects_pb2 import RunStatus
from swarm_manager.core.dispatch.assignments import assignments_for

from tests.unit.manager.test_standalone_containers import Cluster

ADDRESS = "172.29.6.4"  # the first that the allocator would give away


async def with_containers(names, address=ADDRESS):
    cluster = Cluster()
    spec = {
        "annotations": {"name": "lan"},
        "ipv6": True,
        "ipam": [{"subnet": "172.29.6.0/24"}, {"subnet": "fd06::/64"}],
    }
    assert not await cluster.ask(CreateNetworkRequest(spec=spec), "Control")
    for name in names:
        assert not await cluster.create(name, networks=[{"target": "lan", "addresses": [address]}])
    return cluster


def receivers(cluster, task):
    sent = assignments_for(cluster.store.snapshot, task.node_id).values()
    return [item.endpoint.task_id for item in sent if item.endpoint.address == task.networks[0].address]


@pytest.mark.parametrize("address", [ADDRESS, "fd06::53"])
async def test_the_one_that_runs_has_the_address(address):
    cluster = await with_containers("abc", address)
    running = None
    for name in random.Random(1).choices("abc", k=25):
        if name == running:
            assert not await cluster.ask(pb.SetContainerRunRequest(container=name, action="ACTION_STOP"))
            cluster.report(name, RunStatus.PHASE_EXITED)
            running = None
        elif running:
            assert "already in use" in await cluster.start(name)
        else:
            assert not await cluster.start(name)
            running = name
        if running:
            task = cluster.get(running).task
            assert address in (task.networks[0].address, task.networks[0].ipv6_address)
            assert receivers(cluster, task) == [task.id]


async def test_one_of_two_starts_gets_it():
    cluster = await with_containers("ab")
    won, lost = sorted(await asyncio.gather(cluster.start("a"), cluster.start("b")))
    assert (won, "already in use" in lost) == ("", True)


async def test_a_replacement_starts_when_the_removed_container_has_stopped():
    cluster = await with_containers(["old", "new"])
    await cluster.start("old")
    old_id = cluster.get("old").task.id
    await cluster.ask(pb.RemoveContainerRequest(container="old", force=True))
    assert not await cluster.ask(pb.SetContainerRunRequest(container="new"))
    assert cluster.get("new").task.run.number == 0
    old = pb.ClusterContainer(task=cluster.store.snapshot.tasks[old_id]).task
    old.status.state = "TASK_STATE_SHUTDOWN"
    cluster.store.put(old)
    await cluster.create("other", networks=[{"target": "lan"}])
    task = cluster.get("new").task
    assert (task.run.number, task.networks[0].address, receivers(cluster, task)) == (1, ADDRESS, [task.id])

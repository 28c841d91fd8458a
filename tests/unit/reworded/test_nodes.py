"""What a node knows of a failure is a field, in its own records and on its way to the manager."""

import grpc
import pytest
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.types_pb2 import ERROR_REASON_BACKUP_DAMAGED, ERROR_REASON_LOG_REMOVED, ERROR_REASON_UNSPECIFIED
from swarm_manager.rpc.status import StatusError
from swarm_worker.core.stuck import StuckTasks
from swarm_worker.errors import CallError
from swarm_worker.manager_link.tunnels import Tunnels

from tests.unit.test_tunnels import linked
from tests.unit.worker.story import Story, make_task


def test_a_container_is_stuck_for_as_long_as_its_network_fails():
    story, stuck = Story(), StuckTasks(0)
    task = make_task(networks=["net1"])
    task.spec.standalone.SetInParent()
    story.assigned(task)
    records = story.machine.records.values()
    assert stuck.update(0, records) == {}
    story.networks(net1="no bridge")
    story.machine.records["t1"].message = "Other words."
    assert stuck.update(1, records) == {"t1": "cannot connect the container: no bridge"}
    story.networks("net1")
    assert stuck.update(2, records) == {}


def test_only_a_damaged_or_vanished_repository_counts_as_damage():
    damage = {cause for cause in Cause if ResticError(cause, "").reason == ERROR_REASON_BACKUP_DAMAGED}
    assert damage == {Cause.DAMAGED, Cause.VANISHED}


@pytest.mark.long
@pytest.mark.parametrize("reason", [ERROR_REASON_LOG_REMOVED, ERROR_REASON_UNSPECIFIED])
async def test_the_reason_of_a_failure_passes_the_tunnel(reason):
    async def refuse(rpc, requests):
        yield b"first"
        raise CallError(grpc.StatusCode.NOT_FOUND, "Other words.", reason)

    async with linked() as link:
        link.worker = Tunnels(grpc.aio.insecure_channel, refuse)
        with pytest.raises(StatusError) as failure:
            _ = [answer async for answer in link.call("ReadLogs")]
    assert failure.value.reason == reason

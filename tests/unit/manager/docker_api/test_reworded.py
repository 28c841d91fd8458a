"""Docker's clients get the same outcome however a node's loss or a log's end is worded."""

import pytest
from swarm_api.containers_pb2 import ReadLogsResponse
from swarm_api.types_pb2 import ERROR_REASON_LOG_REMOVED, ERROR_REASON_NODE_DOWN, ERROR_REASON_UNSPECIFIED
from swarm_manager.errors import RefusedError

from tests.unit.container_logs import Frame

REWORDED = "Other words."


@pytest.mark.parametrize(("reason", "status"), [(ERROR_REASON_NODE_DOWN, 200), (ERROR_REASON_UNSPECIFIED, 409)])
async def test_only_a_lost_node_lets_a_refused_attach_wait(api, nodes, reason, status):
    async def attach(requests):
        await anext(requests)
        raise RefusedError(REWORDED, reason=reason)
        yield

    await nodes.started()
    api.handlers["/swarm.v1.Containers/Attach"] = attach
    async with api.client.post("/containers/a/attach?stream=1&stdout=1&stderr=1") as output:
        assert output.status == status


@pytest.mark.parametrize(
    ("reason", "is_reported"),
    [(ERROR_REASON_LOG_REMOVED, False), (ERROR_REASON_NODE_DOWN, True), (ERROR_REASON_UNSPECIFIED, True)],
)
async def test_only_a_removal_is_the_regular_end_of_a_followed_log(api, nodes, reason, is_reported):
    task = await nodes.started()

    async def read_logs(requests):
        await anext(requests)
        yield ReadLogsResponse(sources={"sources": [{"id": task.id}], "complete": True})
        async for request in requests:
            if request.HasField("read"):
                yield ReadLogsResponse(chunk={"log": task.id, "frames": Frame(1, b"evidence\n").encoded()})
                again = reason == ERROR_REASON_NODE_DOWN
                yield ReadLogsResponse(end={"log": task.id, "problem": REWORDED, "reason": reason, "again": again})

    api.handlers["/swarm.v1.Containers/ReadLogs"] = read_logs
    log = await api.ok("GET", "/containers/a/logs", stdout="1", stderr="1", follow="1")
    assert b"evidence" in log
    assert (REWORDED.encode() in log) == is_reported

"""A task on a node that is down stays wanted until another node takes over, and does not count as running."""

import pytest
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.control_pb2 import ListTasksRequest
from swarm_api.types_pb2 import TASK_STATE_RUNNING

pytestmark = pytest.mark.long


def test_every_caller_gets_its_true_desired_state(cluster, swarm, tmp_path):
    cluster.add_node("n2")
    assert swarm("service", "create", "--name", "db", "--constraint", "node.hostname==n2", "db:1").code == 0
    (task,) = cluster.running("db")
    cluster.lose_node("n2")
    with Client(Access((Endpoint(f"unix:{tmp_path}/run/manager.sock"),))) as client:
        request = ListTasksRequest(node_ids=["n2"], desired_states=[TASK_STATE_RUNNING])
        listed = client.connection.call(lambda stub: stub.ListTasks, request).tasks
    assert [one.id for one in listed] == [task.id]
    assert "0/1" in swarm("service", "ls").out

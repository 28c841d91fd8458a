"""What the cluster says of a copy of a node's machine."""

from swarm_api.objects_pb2 import Node
from swarm_api.types_pb2 import NODE_STATE_READY
from swarm_manager.core.cluster.machine_copies import about_copy


def test_the_warning_ends_when_the_copy_has_become_the_node():
    node = Node(status={"address": "10.0.0.1"}, machine_copy={"address": "10.0.0.9"})
    assert "10.0.0.9 is a copy of this node at 10.0.0.1" in about_copy(node, 0)
    node.status.address = "10.0.0.9"
    assert about_copy(node, 0) == ""


def test_only_the_copy_of_a_node_that_is_down_is_told_to_rejoin():
    node = Node(status={"address": "10.0.0.1", "state": "NODE_STATE_DOWN"}, machine_copy={"address": "10.0.0.9"})
    assert "'swarm-cli rejoin --advertise-address 10.0.0.9' on the copy" in about_copy(node, 0)
    node.status.state = NODE_STATE_READY
    assert "rejoin" not in about_copy(node, 0)

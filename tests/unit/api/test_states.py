"""What stored statuses mean."""

from swarm_api.objects_pb2 import Node, NodeStatus, TaskStatus
from swarm_api.states import has_left, is_unhealthy
from swarm_api.types_pb2 import TASK_STATE_FAILED


def test_the_messages_that_existing_clusters_have_stored_keep_their_meaning() -> None:
    node = Node()
    node.status.message = "It left the cluster."
    assert has_left(node)
    assert is_unhealthy(TaskStatus(state=TASK_STATE_FAILED, message="unhealthy"))


def test_the_fields_need_no_message() -> None:
    assert has_left(Node(status=NodeStatus(left=True)))
    assert is_unhealthy(TaskStatus(state=TASK_STATE_FAILED, unhealthy=True))

"""What containers learn of the cluster through the read-only socket."""

from google.protobuf.message import Message
from swarm_api.spec.docker_view import has_docker_view
from swarm_api.spec.values import value_fields, withhold
from swarm_api.specs_pb2 import NetworkSpec, Permission, RoleBinding
from swarm_api.types_pb2 import TASK_STATE_SHUTDOWN

from swarm_manager.core.access.grants import Grants
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View

VIEWED_KINDS = ("service", "task", "network", "node", "cluster")
VIEW_GRANTS = Grants([RoleBinding(role="view")], {"view": [Permission(verbs=["get"], kinds=VIEWED_KINDS)]})
#: By message, what the socket lacks besides values: it may see no logs, volumes, secrets or configs.
_CLOSED = {
    "ContainerSpec": ("healthcheck", "post_start", "pre_stop", "mounts", "secrets", "configs"),
    "ContainerStatus": ("health", "last_output"),
    "RunStatus": ("acts",),
    "TaskSpec": ("log_driver",),
    "ServiceSpec": ("routes", "backups"),
    "Retiring": ("routes",),
    "ClusterEvent": ("reason", "message"),
    "TaskStatus": ("err",),
    "UpdateStatus": ("message", "answers_error"),
}


def may_view(view: View, node_id: str) -> bool:
    """Return whether a node is to run a task that has the socket."""
    return any(
        has_docker_view(task.spec.container) and is_live(task) and task.desired_state < TASK_STATE_SHUTDOWN
        for task in view.tasks_on_node(node_id).values()
    )


def clear_for_socket(message: Message) -> None:
    """Clear what the socket does not show. Programs read it, and would take the mark of a withheld value for real."""
    _clear_closed(message)
    for holder, field in value_fields(message):
        if isinstance(holder, NetworkSpec):
            withhold(holder)  # `encrypted` and `parent` stay, which Docker shows too
        else:
            holder.ClearField(field.name)


def _clear_closed(message: Message) -> None:
    for name in _CLOSED.get(message.DESCRIPTOR.name, ()):
        message.ClearField(name)
    for field, value in message.ListFields():
        if field.message_type is None:
            continue
        parts = value if field.is_repeated else [value]
        if field.message_type.GetOptions().map_entry:
            parts = [part for part in value.values() if isinstance(part, Message)]
        for part in parts:
            _clear_closed(part)

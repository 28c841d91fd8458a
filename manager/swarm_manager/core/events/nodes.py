"""What happens to nodes."""

from collections.abc import Iterator

from swarm_api.events_pb2 import ClusterEvent
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node
from swarm_api.spec.field_diff import differences
from swarm_api.states import is_restarting, is_wanted
from swarm_api.types_pb2 import NodeAvailability, NodeRole, NodeState

from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.status import is_held

_AVAILABILITY = {
    NodeAvailability.NODE_AVAILABILITY_ACTIVE: "activate",
    NodeAvailability.NODE_AVAILABILITY_PAUSE: "pause",
    NodeAvailability.NODE_AVAILABILITY_DRAIN: "drain",
    NodeAvailability.NODE_AVAILABILITY_MAINTENANCE: "maintenance",
}
_STATES = {
    NodeState.NODE_STATE_DOWN: "down",
    NodeState.NODE_STATE_READY: "ready",
    NodeState.NODE_STATE_DISCONNECTED: "disconnect",
}


def events_of_node(view: View, old: Node | None, new: Node) -> Iterator[ClusterEvent]:
    """What the change of a node means."""
    if old is None:
        if node_name(new) != new.id:  # the first node of a cluster has no name before it is ready
            yield ClusterEvent(action="join")
        return
    if new.status.state != old.status.state and new.status.state in _STATES:
        yield _new_state(view, new)
    elif is_restarting(new) != is_restarting(old):
        yield ClusterEvent(action="daemon-stop" if is_restarting(new) else "daemon-start")
    elif is_held(old) and not is_held(new):
        yield ClusterEvent(action="give-up")
    if new.description.engine_error != old.description.engine_error:
        problem = new.description.engine_error
        yield ClusterEvent(action="engine-down" if problem else "engine-up", reason=problem.rstrip("."))
    yield from _network_problems(old, new)
    if _latest_certificate(new) != _latest_certificate(old) and _latest_certificate(old):
        yield ClusterEvent(action="certificate", reason=f"valid until {new.certificate_ends.ToDatetime():%Y-%m-%d}")
    if new.spec != old.spec:
        yield from _new_spec(old, new)


def _new_state(view: View, node: Node) -> ClusterEvent:
    event = ClusterEvent(action=_STATES[node.status.state])
    reason = node.status.message.rstrip(".")
    event.reason = reason[:1].lower() + reason[1:]
    if node.status.state == NodeState.NODE_STATE_DOWN:
        event.tasks = sum(1 for task in view.tasks_on_node(node.id).values() if is_live(task) and is_wanted(task))
    return event


def _network_problems(old: Node, new: Node) -> Iterator[ClusterEvent]:
    before, now = old.description.network_problems, new.description.network_problems
    for problem in dict.fromkeys(now):  # several networks may have the same
        if problem not in before:
            yield ClusterEvent(action="network-down", reason=problem.rstrip("."))
    if before and not now:
        yield ClusterEvent(action="network-up")


def _new_spec(old: Node, new: Node) -> Iterator[ClusterEvent]:
    if new.spec.availability != old.spec.availability:
        yield ClusterEvent(action=_AVAILABILITY[new.spec.availability])
    if new.spec.role != old.spec.role:
        yield ClusterEvent(action="promote" if new.spec.role == NodeRole.NODE_ROLE_MANAGER else "demote")
    if others := [found.path for found in differences(old.spec, new.spec, without=("availability", "role"))]:
        yield ClusterEvent(action="update", reason=", ".join(others))


def _latest_certificate(node: Node) -> str:
    return node.certificate_fingerprints[-1] if node.certificate_fingerprints else ""

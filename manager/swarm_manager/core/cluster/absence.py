"""What becomes of a node that falls silent: by a crash, or on purpose.

    a crash                        DOWN after `node_down_after`; its tasks are replaced at once
    its daemon said that it stops  READY for `restart_grace`: its containers serve without the daemon
    it is in maintenance           DOWN as after a crash, so it gets no traffic; its tasks wait for `maintenance_grace`
    many fall silent at once       DOWN a little later; their tasks are replaced in waves (mass_silence.py)

The end of a grace period is in the state (`NodeStatus.expected_by`), so it holds through a change of the leader.
"""

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.defaults import MAINTENANCE_GRACE_S, RESTART_GRACE_S
from swarm_api.objects_pb2 import Node
from swarm_api.specs_pb2 import ClusterSpec
from swarm_api.states import is_restarting
from swarm_api.store_pb2 import Change
from swarm_api.types_pb2 import NODE_AVAILABILITY_MAINTENANCE, NODE_STATE_DOWN, NODE_STATE_READY

from swarm_manager.core.cluster.mass_silence import HOLD_S
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.status import node_expected, node_held
from swarm_manager.core.state.times import duration_ns, ns, seconds_ns

_SILENT = "It sends no heartbeats."


def announced(view: View, node_id: str, now: Timestamp) -> list[Change]:
    """The changes when a node's daemon says that it stops."""
    if view.node_is_gone(node_id):
        return []
    spec = _settings(view)
    grace_ns = duration_ns(spec.restart_grace) if spec.HasField("restart_grace") else seconds_ns(RESTART_GRACE_S)
    return node_expected(view, node_id, NODE_STATE_READY, "", now, grace_ns)


def is_excused(node: Node, now: Timestamp) -> bool:
    """Whether the node's grace period lasts."""
    return node.status.HasField("expected_by") and ns(now) < ns(node.status.expected_by)


def silent(view: View, node: Node, now: Timestamp, *, is_one_of_many: bool = False) -> list[Change]:
    """The changes when a node has been silent for too long."""
    spec, grace_ns = _settings(view), 0
    if node.spec.availability == NODE_AVAILABILITY_MAINTENANCE:
        is_set = spec.HasField("maintenance_grace")
        grace_ns = duration_ns(spec.maintenance_grace) if is_set else seconds_ns(MAINTENANCE_GRACE_S)
    elif is_one_of_many:
        return node_held(view, node.id, now, seconds_ns(HOLD_S))
    reason = "Its daemon was stopped." if is_restarting(node) else _SILENT
    return node_expected(view, node.id, NODE_STATE_DOWN, reason, now, grace_ns)


def overdue(view: View, node: Node, now: Timestamp) -> list[Change]:
    """The changes when the node's grace period has ended; else none."""
    if not node.status.HasField("expected_by") or is_excused(node, now):
        return []
    reason = _SILENT if node.status.is_held else node.status.message
    return node_expected(view, node.id, node.status.state, reason, now, 0)


def _settings(view: View) -> ClusterSpec:
    return ClusterSpec() if view.cluster is None else view.cluster.spec

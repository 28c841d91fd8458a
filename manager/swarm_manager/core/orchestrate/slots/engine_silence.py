"""Notes when a node's engine has been silent for so long that its tasks are replaced (`data/silent_engines.py`)."""

from swarm_api.defaults import ENGINE_LOST_AFTER_S
from swarm_api.kinds import NODE
from swarm_api.objects_pb2 import Node
from swarm_api.types_pb2 import NODE_AVAILABILITY_MAINTENANCE

from swarm_manager.core.data.silent_engines import lacks_engine
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import duration_ns, ns, seconds_ns


def note_engine_silence(txn: PlanningTransaction, node_id: str) -> None:
    """Begin, confirm or end the node's silence."""
    node = txn.nodes.get(node_id)
    if node is None or not (node.description.engine_error or node.HasField("engine_silence")):
        return
    changed = copy_of(node)
    if not _counts_as_silent(txn, node):
        changed.ClearField("engine_silence")
    elif not node.engine_silence.is_lasting:
        if not node.HasField("engine_silence"):
            changed.engine_silence.since.CopyFrom(txn.now)
        lost_at_ns = ns(changed.engine_silence.since) + _patience_ns(txn)
        if lost_at_ns > txn.now_ns:
            txn.wake(node_id, lost_at_ns)
        else:
            changed.engine_silence.is_lasting = True
    if changed != node:
        txn.put(NODE.number, changed)


def _counts_as_silent(view: View, node: Node) -> bool:
    """Leave out a node in maintenance: its operator wants the tasks to wait for it."""
    is_planned = node.spec.availability == NODE_AVAILABILITY_MAINTENANCE
    return lacks_engine(view, node.id) and not is_planned


def _patience_ns(view: View) -> int:
    down_after_ns = 0 if view.cluster is None else duration_ns(view.cluster.spec.node_down_after)
    return max(seconds_ns(ENGINE_LOST_AFTER_S), down_after_ns)

"""Host names of nodes: one node has each, whatever their machines are called.

A machine that joins under the name of another node gets one of its own, so that constraints by host name never choose
it in place of that node.  Only a node that left the cluster loses its name to a machine that joins.

After a restore, new machines stand in for lost ones.  So for a while a node that has not connected since then also
loses its name, and passes on its labels.  Its data go nowhere without a restore.  If it was alive after all, it gets
both back when it connects, unless data were restored to the new machine.
"""

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.node_claims import hostname_of, machine_hostname, own_hostname
from swarm_api.objects_pb2 import Node
from swarm_api.states import has_left
from swarm_api.types_pb2 import NODE_STATE_DOWN

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

REPLACEABLE_S = 24 * 3600


def holder_of(view: View, hostname: str, but: str = "") -> Node | None:
    """Another node than `but` that has this host name."""
    return next((node for node in _called(view, hostname) if node.id != but and hostname_of(node) == hostname), None)


def _called(view: View, hostname: str) -> list[Node]:
    """Return the nodes that have this host name, or whose machines have it."""
    return [view.nodes[node_id] for node_id in view.nodes_by_hostname.get(hostname, ())]


def name_node(view: View, node: Node, hostname: str, now: Timestamp) -> Node | None:
    """Let the new `node` have its machine's host name, or a similar one; returns the node that loses it, if any."""
    node.accepted.hostname = hostname
    holder = holder_of(view, hostname, but=node.id) if hostname else None
    namesakes = (other for other in _called(view, hostname) if hostname and machine_hostname(other) == hostname)
    candidates = namesakes if holder is None else [holder]
    for lost in candidates:
        if ns(now) < ns(lost.replaceable_until):
            return _replaced(lost, node, now)
    if holder is None:
        return None
    if has_left(holder):
        renamed = copy_of(holder)
        renamed.spec.hostname = own_hostname(holder)
        return renamed
    node.spec.hostname = own_hostname(node)
    return None


def _replaced(lost: Node, heir: Node, now: Timestamp) -> Node:
    """Give the heir the names and labels of a lost node, and return that node without its names."""
    heir.spec.annotations.MergeFrom(lost.spec.annotations)
    heir.spec.hostname = lost.spec.hostname
    replaced = _without_names(lost)
    replaced.former_spec.CopyFrom(lost.spec)
    replaced.ClearField("replaceable_until")
    if lost.status.state != NODE_STATE_DOWN:
        replaced.status.state = NODE_STATE_DOWN
        replaced.status.since.CopyFrom(now)
    replaced.status.message = "A new machine took its name after the cluster was restored."
    return replaced


def _without_names(node: Node) -> Node:
    renamed = copy_of(node)
    renamed.spec.annotations.name, renamed.spec.hostname = "", own_hostname(node)
    return renamed


def former_name(view: View, node_id: str) -> str:
    """Return the name that a lost node has passed to a new machine; empty if it has not."""
    node = view.nodes.get(node_id, Node())
    if not node.HasField("former_spec"):
        return ""
    return node.former_spec.annotations.name or node.former_spec.hostname or machine_hostname(node)


def note_return(view: View, node: Node) -> Node | None:
    """Let a node that connects keep its name, or have it back. Return the node that loses it, if any."""
    node.ClearField("replaceable_until")
    if not node.HasField("former_spec"):
        return None
    former = copy_of(node.former_spec)
    node.ClearField("former_spec")
    heir = holder_of(view, former.hostname or machine_hostname(node), but=node.id)
    if heir is not None and _has_restored_data(view, heir):
        return None
    node.spec.annotations.name, node.spec.hostname = former.annotations.name, former.hostname
    if heir is None:
        return None
    renamed = _without_names(heir)
    for key, value in former.annotations.labels.items():
        if renamed.spec.annotations.labels.get(key) == value:
            del renamed.spec.annotations.labels[key]
    return renamed


def _has_restored_data(view: View, node: Node) -> bool:
    return any(series.restore.id and series.spec.node_id == node.id for series in view.backup_series.values())

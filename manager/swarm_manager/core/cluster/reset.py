"""Resetting a cluster to a single manager, from a backup (restore) or from what its last manager has (recover).

Only the managers change.  The former ones become workers: they are no longer members of Raft, and one that comes back
learns this from the role of its node, discards its Raft data, and can be promoted again.  (Removing their nodes instead
would revoke their certificates and stop their tasks.)  The state of an earlier release is migrated on the way.
"""

from dataclasses import dataclass

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import Stored, is_removed, kind_of
from swarm_api.objects_pb2 import (
    OBJECT_KIND_CLUSTER,
    OBJECT_KIND_NODE,
    OBJECT_KIND_VOLUME,
    Node,
    Rehearsal,
    Restoration,
)
from swarm_api.states import has_left
from swarm_api.types_pb2 import NodeRole, NodeState

from swarm_manager.core.backups.restored_state import settled
from swarm_manager.core.cluster.migrate import migrated, raised_cluster
from swarm_manager.core.events.clusters import restored
from swarm_manager.core.follows.attempts import after_restore
from swarm_manager.core.orchestrate.volumes.volume_removal import give_up
from swarm_manager.core.rehearsal import (
    OF_THE_ORIGINAL,
)
from swarm_manager.core.state.node_names import REPLACEABLE_S
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import SECOND_NS, ns, timestamp
from swarm_manager.core.state.transaction import Transaction

NOT_RETURNED = "Not seen since the cluster was restored: run 'swarm-cli rejoin' on it."


@dataclass(frozen=True, slots=True)
class ClusterReset:
    """The single manager, and the index and the epoch at which the cluster continues."""

    sole_manager: Node  # a new node, or the one that survived
    index: int
    restoration: Restoration
    audit: bytes = b""  # what the audit log says of it
    is_rehearsal: bool = False


def reset_cluster(before: Snapshot, reset: ClusterReset) -> Snapshot:
    """The state at `reset.index`, of the cluster with its single manager."""
    txn = Transaction(before)
    for changed in migrated(before):
        txn.put(kind_of(changed).number, _stamped(changed, reset))
    for node in list(txn.nodes.values()):
        former = _as_worker(node, reset)
        if node.id != reset.sole_manager.id and former != node:
            txn.put(OBJECT_KIND_NODE, _stamped(former, reset))
    for volume in map(copy_of, filter(is_removed, before.volumes.values())):
        give_up(volume, "The cluster went back to an earlier state, and the volume may have new data by now.")
        txn.put(OBJECT_KIND_VOLUME, _stamped(volume, reset))
    manager = copy_of(reset.sole_manager)
    manager.spec.role = manager.role = NodeRole.NODE_ROLE_MANAGER
    txn.put(OBJECT_KIND_NODE, _stamped(manager, reset))
    if before.cluster is not None:
        cluster = raised_cluster(before, before.cluster)
        cluster.restoration.CopyFrom(reset.restoration)
        if reset.is_rehearsal:
            cluster.rehearsal.CopyFrom(Rehearsal(original_node_ids=sorted(before.nodes)))
        txn.put(OBJECT_KIND_CLUSTER, _stamped(cluster, reset))
    txn.clock_ns = max(before.clock_ns, ns(reset.restoration.restored_at))
    wall_time_ns = txn.clock_ns + txn.wall_ahead_ns
    if reset.restoration.HasField("taken_at"):
        for changed in [*settled(txn, wall_time_ns // SECOND_NS), *after_restore(txn, timestamp(txn.clock_ns))]:
            txn.put(kind_of(changed).number, _stamped(changed, reset))
    if before.cluster is not None:
        event = restored(before.cluster, reset.restoration, wall_time_ns, reset.index)
        txn.events = txn.events.appended([event.SerializeToString()])
    if reset.audit:
        txn.audit = txn.audit.extended([reset.audit], wall_time_ns, reset.index)
    return txn.snapshot(reset.index)


def former_managers(before: View, sole_manager_id: str) -> list[Node]:
    """The nodes that stop being managers, sorted by id."""
    return sorted(
        (n for n in before.nodes.values() if n.spec.role == NodeRole.NODE_ROLE_MANAGER and n.id != sole_manager_id),
        key=lambda node: node.id,
    )


def return_period_is_over(view: View, now_ns: int) -> bool:
    """By the cluster clock: whether the time in which nodes may return after a restoration is over."""
    return view.cluster is None or ns(view.cluster.restoration.nodes_due) <= now_ns


def _as_worker(node: Node, reset: ClusterReset) -> Node:
    changed = copy_of(node)
    changed.spec.role = NodeRole.NODE_ROLE_WORKER  # `role` is its certificate's, and follows when it returns
    changed.manager_address = ""
    is_restored = reset.restoration.HasField("nodes_due")
    if is_restored and not (has_left(node) or node.HasField("former_spec")):
        changed.replaceable_until.seconds = reset.restoration.restored_at.seconds + REPLACEABLE_S
    if reset.is_rehearsal:
        changed.status.state = NodeState.NODE_STATE_DOWN
        changed.status.message = OF_THE_ORIGINAL
        changed.status.since.CopyFrom(reset.restoration.restored_at)
        changed.status.ClearField("expected_by")
        changed.status.ClearField("is_held")
    elif is_restored and node.status.state == NodeState.NODE_STATE_READY:
        changed.status.state = NodeState.NODE_STATE_DISCONNECTED
        changed.status.message = NOT_RETURNED
        changed.status.since.CopyFrom(reset.restoration.restored_at)
    return changed


def _stamped(obj: Stored, reset: ClusterReset) -> Stored:
    at: Timestamp = reset.restoration.restored_at
    obj.meta.version.index = reset.index
    obj.meta.updated_at.CopyFrom(at)
    if not obj.meta.HasField("created_at"):
        obj.meta.created_at.CopyFrom(at)
    return obj

"""What Raft and the state together say about the managers: addresses, reachability, and what a quorum needs."""

from collections.abc import Callable

from swarm_api import addresses
from swarm_api.dispatcher_pb2 import ManagerPeer
from swarm_api.objects_pb2 import Cluster, ManagerStatus, Node, Reachability
from swarm_api.states import quorum_of
from swarm_api.types_pb2 import NodeRole

from swarm_manager.core.cluster.api_ports import closed_successors
from swarm_manager.core.cluster.lost_quorum import names_of
from swarm_manager.core.cluster.quorum import Health
from swarm_manager.core.cluster.warnings import Clocks
from swarm_manager.core.cluster.wrong_clocks import stored_clocks
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError, UnavailableError
from swarm_manager.store.interface import MemberStatus, RaftView, Store


def api_address(member: MemberStatus) -> str:
    """The address of a manager's API, from its Raft address, which is updated when the machine's address changes."""
    return addresses.api_address(member.raft_address)


def peers(raft: RaftView) -> list[ManagerPeer]:
    """All managers, by id.

    The state has their addresses too, but a moment later than Raft when one changes; a node that got the old address
    in between might not find the manager again.
    """
    return [
        ManagerPeer(node_id=node_id, address=api_address(raft.members[node_id])) for node_id in sorted(raft.members)
    ]


def reachability(raft: RaftView, node_id: str) -> Reachability.ValueType:
    """Whether a member is ready: it has a link, and follows the leader."""
    member = raft.members.get(node_id)
    if member is not None and unready_s(raft, member):
        return Reachability.REACHABILITY_UNREACHABLE
    if node_id != raft.node_id and (member is None or member.reachable is None):
        return Reachability.REACHABILITY_UNKNOWN
    return Reachability.REACHABILITY_REACHABLE


def unready_s(raft: RaftView, member: MemberStatus) -> float:
    """Return for how long a member has had no link, or has not followed the leader; 0 if it is ready."""
    if member.node_id not in lost_links(raft):
        return member.behind_s
    return max(member.unreachable_s, member.behind_s, 0.001)  # not 0 for a link that was lost this moment


def lost_links(raft: RaftView) -> set[str]:
    """Return the ids of the managers whose links are down, which is a sign that their machines are."""
    return {member.node_id for member in raft.members.values() if member.reachable is False} - {raft.node_id}


def unlinked_managers(raft: RaftView) -> set[str]:
    """The ids of the managers to which this one has no link."""
    return {member.node_id for member in raft.members.values() if not member.reachable} - {raft.node_id}


def gone_managers(raft: RaftView, has_session: Callable[[str], bool]) -> frozenset[str]:
    """Return the nodes of which the leader has lost both the manager and the daemon. One alone may merely restart."""
    silent = (member.node_id for member in raft.members.values() if member.reachable is False or member.is_unheard)
    return frozenset(node_id for node_id in silent if node_id != raft.node_id and not has_session(node_id))


def health(raft: RaftView) -> list[Health]:
    """The health of each member, as this manager sees it."""
    return [
        Health(member.node_id, member.voter, unready_s(raft, member), member.linked_s, member.report)
        for member in raft.members.values()
    ]


def wrong_clocks(store: Store) -> Clocks:
    """Return what the leader knows of wall clocks, on any manager."""
    return store.clock.problems if store.raft.leads else stored_clocks(store.snapshot, store.clock.read().now_ns)


def with_manager_status(node: Node, raft: RaftView) -> Node:
    """The node as users see it: with the status of its manager, if it runs one."""
    member = raft.members.get(node.id)
    if member is None:
        return node
    shown = copy_of(node)
    shown.manager_status.CopyFrom(
        ManagerStatus(
            address=api_address(member),
            leader=node.id == raft.leader_id,
            reachability=reachability(raft, node.id),
        )
    )
    return shown


def refuse_losing_quorum(view: View, raft: RaftView, node_id: str, verb: str) -> None:
    """Raise RefusedError when the other managers would have no quorum without this one, or are all closed."""
    member = raft.members.get(node_id)
    if member is None or not member.voter:
        return
    name = view.name_of_node(node_id)
    others = [m for m in raft.members.values() if m.voter and m.node_id != node_id]
    if not others:
        raise RefusedError(f"Node {name} is the last manager and cannot be {verb}; promote another node first.")
    reachable = sum(1 for m in others if reachability(raft, m.node_id) == Reachability.REACHABILITY_REACHABLE)
    quorum = quorum_of(len(others))
    if reachable < quorum:
        raise RefusedError(
            f"Node {name} cannot be {verb} now: only {reachable} of the other {len(others)} managers "
            f"are reachable, and they need {quorum} to work; bring one back, or remove the one that is dead first."
        )
    if closed := closed_successors(health(raft), [node_id]):
        raise RefusedError(
            f"Node {name} cannot be {verb} now: the API port of {names_of(view, closed)} is closed, so the nodes would "
            "have no manager to call; open it, or promote another node first."
        )


def cluster_of(view: View) -> Cluster:
    """The cluster object; UnavailableError before it is committed, just after `init`."""
    if view.cluster is None:
        raise UnavailableError("The cluster is being created; try again in a moment.")
    return view.cluster


def effective_role(node: Node, *, is_member: bool) -> "NodeRole.ValueType":
    """The role that a node has now: a demoted manager stays one until it is removed from Raft.

    Otherwise it would stop before its removal is committed, and a cluster of two managers would lose its quorum.
    """
    return NodeRole.NODE_ROLE_MANAGER if is_member else node.spec.role

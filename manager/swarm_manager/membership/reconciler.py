"""Removes managers from Raft when their node is demoted or removed, and notes their addresses and identity keys.

Members are added by RaftMembership.Join, when their process runs; here they are only removed.  The leader cannot remove
itself: it transfers leadership, and its successor does it.
"""

import structlog
from swarm_api.dispatcher_pb2 import ManagerPeer
from swarm_api.kinds import CLUSTER, NODE
from swarm_api.objects_pb2 import Node
from swarm_api.types_pb2 import NodeRole

from swarm_manager.core.state.derived import Excerpts
from swarm_manager.core.state.objects import copy_of
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.errors import RefusedError
from swarm_manager.membership.pinned_keys import pinned
from swarm_manager.membership.report_exchange import CanCall, refuse_closed_successors
from swarm_manager.pace import until_next
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Membership, Store
from swarm_manager.store.managers import api_address, peers, unlinked_managers
from swarm_manager.store.subscriptions import Subscription

_log = structlog.get_logger("managers")
_INTERVAL_S = 0.5
_INTERVALS_AT_REST = 4  # Raft's members and links change without a commit


def _of_manager(node: Node) -> tuple[int, str, str] | None:
    is_concerned = node.spec.role == NodeRole.NODE_ROLE_MANAGER or node.manager_address or node.rejoined_with
    return (node.spec.role, node.manager_address, node.rejoined_with) if is_concerned else None


_managers = Excerpts(NODE, _of_manager)


class ManagerReconciler:
    """Compares members and roles periodically; the work is rare and never urgent."""

    def __init__(
        self, store: Store, membership: Membership, sessions: Sessions, can_call: CanCall | None = None
    ) -> None:
        self._can_call = can_call
        self._store = store
        self._membership = membership
        self._sessions = sessions
        self._told: list[ManagerPeer] = []

    async def run(self, term: int) -> None:
        """Reconcile until cancelled."""
        async with self._store.subscribe(NODE, CLUSTER, inputs=self._inputs) as changes:
            await self._keep_reconciling(changes, term)

    def _inputs(self) -> tuple[object, ...]:
        return _managers.of(self._store.snapshot), self._store.snapshot.cluster

    async def _keep_reconciling(self, changes: Subscription, term: int) -> None:
        while True:
            self._tell_nodes()
            for node_id in self._members_to_remove():
                await self._remove(node_id)
                self._tell_nodes()
            await self._correct_nodes(term)
            await self._pin_keys(term)
            intervals = _INTERVALS_AT_REST if self._is_at_rest() else 1
            await changes.wait(until_next(intervals * _INTERVAL_S))

    def _tell_nodes(self) -> None:
        """Wake the sessions when Raft's members have changed, which changes no object of the state.

        Every node is sent the managers' addresses, and a manager that was removed may become a worker now.
        """
        told, self._told = self._told, peers(self._store.raft)
        if told != self._told:
            self._sessions.wake_all()

    def _is_at_rest(self) -> bool:
        """Say whether no manager is joining, leaving or away."""
        raft = self._store.raft
        settled = {key: (NodeRole.NODE_ROLE_MANAGER, api_address(member), "") for key, member in raft.members.items()}
        return dict(_managers.of(self._store.snapshot)) == settled and not unlinked_managers(raft)

    def _members_to_remove(self) -> list[str]:
        snapshot, raft = self._store.snapshot, self._store.raft
        if snapshot.cluster is None:
            return []  # the bootstrap entry is not committed: no node exists yet
        nodes = filter(None, map(snapshot.nodes.get, raft.members))
        managers = {node.id for node in nodes if node.spec.role == NodeRole.NODE_ROLE_MANAGER}
        return sorted(raft.members.keys() - managers, key=lambda node_id: node_id == raft.node_id)  # ourselves last

    async def _remove(self, node_id: str) -> None:
        try:
            await refuse_closed_successors(self._store.raft, self._members_to_remove(), self._can_call)
            if node_id not in self._members_to_remove():
                return  # it was promoted again meanwhile
            if node_id == self._store.raft.node_id:
                _log.info("transferring leadership: this manager was demoted")
                await self._membership.transfer_leadership()
            else:
                _log.info("removing a manager", node=node_id)
                await self._membership.remove_member(node_id)
        except RefusedError as error:
            _log.warning("a manager cannot be removed yet", node=node_id, why=str(error))

    async def _correct_nodes(self, term: int) -> None:
        """Write into each node where its manager's API is now, and that a manager that came back is linked again."""
        snapshot, raft = self._store.snapshot, self._store.raft
        unlinked = unlinked_managers(raft)
        changes = ChangeSetBuilder()
        for node in filter(None, map(snapshot.nodes.get, sorted({*raft.members, *_managers.of(snapshot)}))):
            member = raft.members.get(node.id)
            address = "" if member is None else api_address(member)
            has_moved = node.manager_address != address and (address or node.spec.role == NodeRole.NODE_ROLE_WORKER)
            is_back = node.rejoined_with and member is not None and member.voter and node.id not in unlinked
            if has_moved or is_back:
                changed: Node = copy_of(node)
                changed.manager_address = address if has_moved else node.manager_address
                changed.rejoined_with = "" if is_back else node.rejoined_with
                changes.update(changed)
        if not changes.is_empty:
            await self._store.propose(changes.change_set, term)

    async def _pin_keys(self, term: int) -> None:
        snapshot = self._store.snapshot
        if snapshot.cluster is not None and (changed := pinned(snapshot, self._store.raft)) is not None:
            changes = ChangeSetBuilder()
            changes.update(changed)
            await self._store.propose(changes.change_set, term)

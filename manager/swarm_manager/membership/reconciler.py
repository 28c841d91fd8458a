"""Removes managers from Raft when their node is demoted or removed, and notes their addresses and identity keys.

Members are added by RaftMembership.Join, when their process runs; here they are only removed.  The leader cannot remove
itself: it transfers leadership, and its successor does it.
"""

import asyncio

import structlog
from swarm_api.objects_pb2 import Node
from swarm_api.types_pb2 import NodeRole

from swarm_manager.core.state.objects import copy_of
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.errors import RefusedError
from swarm_manager.membership.pinned_keys import pinned
from swarm_manager.pace import until_next
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Membership, Store
from swarm_manager.store.managers import api_address, unlinked_managers

_log = structlog.get_logger("managers")
_INTERVAL_S = 0.5


class ManagerReconciler:
    """Compares members and roles periodically; the work is rare and never urgent."""

    def __init__(self, store: Store, membership: Membership, sessions: Sessions) -> None:
        self._store = store
        self._membership = membership
        self._sessions = sessions

    async def run(self, term: int) -> None:
        """Reconcile until cancelled."""
        members: set[str] = set()
        while True:
            members |= self._store.raft.members.keys()
            for node_id in self._members_to_remove():
                await self._remove(node_id)
            earlier, members = members, set(self._store.raft.members)
            self._sessions.wake(earlier - members)  # removed here or by their own request, they may become workers now
            await self._correct_nodes(term)
            await self._pin_keys(term)
            await asyncio.sleep(until_next(_INTERVAL_S))

    def _members_to_remove(self) -> list[str]:
        snapshot, raft = self._store.snapshot, self._store.raft
        if snapshot.cluster is None:
            return []  # the bootstrap entry is not committed: no node exists yet
        managers = {node.id for node in snapshot.nodes.values() if node.spec.role == NodeRole.NODE_ROLE_MANAGER}
        return sorted(raft.members.keys() - managers, key=lambda node_id: node_id == raft.node_id)  # ourselves last

    async def _remove(self, node_id: str) -> None:
        try:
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
        raft = self._store.raft
        unlinked = unlinked_managers(raft)
        changes = ChangeSetBuilder()
        for node in self._store.snapshot.nodes.values():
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

"""Demotes managers that stay dead, if the cluster's settings ask for it and it is safe (core/cluster/quorum.py).

`ManagerReconciler` then removes the manager from Raft, as after `node demote`; when the machine comes back it is a
worker.  The leader counts only what it has seen itself: a new one starts to count when its own process starts.  That
includes time in which it was itself cut off or frozen, so it must also miss the manager in several checks in a row.
"""

import asyncio

import structlog
from swarm_api.objects_pb2 import Node
from swarm_api.text.durations import duration
from swarm_api.types_pb2 import NodeRole

from swarm_manager.core.cluster.quorum import Health, dead_to_remove
from swarm_manager.core.cluster.warnings import remove_dead_after_s
from swarm_manager.core.state.objects import copy_of
from swarm_manager.pace import until_next
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store
from swarm_manager.store.lookup import shown_name
from swarm_manager.store.managers import health

_log = structlog.get_logger("autopilot")
_INTERVAL_S = 1.0
_CHECKS = 10  # longer than a living manager takes to connect again


class Autopilot:
    """Looks for dead managers periodically."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def run(self, term: int) -> None:
        """Check until cancelled."""
        missed: dict[str, int] = {}
        while True:
            await asyncio.sleep(until_next(_INTERVAL_S))
            after_s = remove_dead_after_s(self._store.snapshot.cluster)
            members = health(self._store.raft) if after_s else []
            away = [member.node_id for member in members if not member.is_reachable]
            missed = {node_id: missed.get(node_id, 0) + 1 for node_id in away}
            dead = dead_to_remove(members, after_s).remove
            if dead and missed[dead] >= min(_CHECKS, after_s / _INTERVAL_S):
                await self._demote(dead, members, term)

    async def _demote(self, node_id: str, members: list[Health], term: int) -> None:
        node = self._store.snapshot.nodes.get(node_id)
        if node is None or node.spec.role == NodeRole.NODE_ROLE_WORKER:
            return  # it is being removed already
        silence_s = next(member.unreachable_s for member in members if member.node_id == node.id)
        _log.warning("demoting a dead manager", node=shown_name(node), unreachable_for=duration(silence_s))
        changes = ChangeSetBuilder()
        changed: Node = copy_of(node)
        changed.spec.role = NodeRole.NODE_ROLE_WORKER
        changes.update(changed)
        # A conflict means that the node changed meanwhile: the next check decides again.
        await self._store.propose(changes.change_set, term)

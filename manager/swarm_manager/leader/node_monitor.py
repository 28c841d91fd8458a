"""Declares silent nodes down."""

import asyncio

import structlog
from swarm_api.objects_pb2 import Node
from swarm_api.types_pb2 import NodeState

from swarm_manager.core.cluster import absence
from swarm_manager.core.cluster.heartbeats import down_after_ns
from swarm_manager.core.cluster.reset import return_period_is_over
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS, ns
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.errors import NotFoundError
from swarm_manager.pace import until_next
from swarm_manager.store.change_sets import change_set
from swarm_manager.store.interface import Store
from swarm_manager.store.lookup import shown_name

_log = structlog.get_logger("nodes")
_POLL_INTERVAL_S = 0.5  # at most; a node's time may end earlier


class NodeMonitor:
    """Declares a node DOWN when the leader has not heard from it for too long (core/cluster/absence.py)."""

    def __init__(self, store: Store, sessions: Sessions) -> None:
        self._store = store
        self._sessions = sessions

    async def run(self, term: int) -> None:
        """Check all nodes regularly, and each at the end of its time, until cancelled."""
        wait_s = 0.0
        while True:
            await asyncio.sleep(wait_s)
            self._sessions.tick(wait_s)
            snapshot, now = self._store.snapshot, self._store.clock.read().now
            limit_s = down_after_ns(snapshot) / SECOND_NS
            watched = {NodeState.NODE_STATE_READY}
            if return_period_is_over(snapshot, ns(now)):
                watched.add(NodeState.NODE_STATE_DISCONNECTED)
            there = [node for node in snapshot.nodes.values() if node.status.state in watched]
            left_s = {node.id: limit_s - self._sessions.silence_s(node.id) for node in there}
            silent = [node for node in there if left_s[node.id] <= 0 and not absence.is_excused(node, now)]
            if silent:
                await self._declare_down(snapshot, silent, term)
            elif ended := [one for node in snapshot.nodes.values() for one in absence.overdue(snapshot, node, now)]:
                await self._store.propose(change_set(ended), term)
            wait_s = min([until_next(_POLL_INTERVAL_S), *(one_s for one_s in left_s.values() if one_s > 0)])

    async def _declare_down(self, snapshot: Snapshot, silent: list[Node], term: int) -> None:
        now = self._store.clock.read().now
        changes = []
        for node in silent:
            silence_s = self._sessions.silence_s(node.id)
            _log.warning("node is down", node=shown_name(node), silence_s=round(silence_s, 1))
            self._sessions.drop(node.id, NotFoundError("The node was silent for too long."))
            changes += absence.silent(snapshot, node, now)
        # A conflict means that the node has changed meanwhile.  If it is still silent, the next check finds it.
        await self._store.propose(change_set(changes), term)

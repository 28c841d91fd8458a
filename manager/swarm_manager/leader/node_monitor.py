"""Declares silent nodes down, and ends the tasks that such nodes have had to stop."""

import asyncio
from collections.abc import Callable

import structlog

from swarm_manager.core.cluster.liveness import Verdict
from swarm_manager.core.orchestrate.slots.disconnects import has_tasks_timing_out, presume_stopped
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.errors import NotFoundError
from swarm_manager.pace import until_next
from swarm_manager.store.change_sets import change_set, split_changes
from swarm_manager.store.interface import Store
from swarm_manager.store.lookup import shown_name
from swarm_manager.store.managers import lost_links

_log = structlog.get_logger("nodes")
_POLL_INTERVAL_S = 0.5  # at most; a node's time may end earlier
_DOUBT_INTERVAL_S = 0.01
_MIN_INTERVAL_PER_NODE_S = 0.0002  # a check reads all nodes, so not each of thousands can have its own


class NodeMonitor:
    """Commits what core/cluster/liveness.py decides."""

    def __init__(self, store: Store, sessions: Sessions, may_blame_nodes: Callable[[], bool] = lambda: True) -> None:
        """`may_blame_nodes` says whether the nodes could call this leader; it is asked before any is declared down."""
        self._store = store
        self._may_blame_nodes = may_blame_nodes
        self._sessions = sessions
        self._calm_index: int | None = None  # of a state in which no task times out

    async def run(self, term: int) -> None:
        """Check all nodes regularly, and each at the end of its time, until cancelled."""
        wait_s, crowd = 0.0, 0
        while True:
            await asyncio.sleep(wait_s)
            now_s = self._sessions.tick(wait_s)
            snapshot = self._store.snapshot
            unreachable = lost_links(self._store.raft)
            verdict = self._sessions.liveness.judge(snapshot, self._store.clock.read().now, now_s, unreachable)
            if verdict.crowd and not crowd:
                _log.warning("many nodes are silent at once, and get more time", nodes=verdict.crowd)
            crowd = verdict.crowd
            if verdict.lost and not self._may_blame_nodes():
                wait_s = _DOUBT_INTERVAL_S
            else:
                await self._commit(snapshot, verdict, term)
                await self._end_stopped_tasks(self._store.snapshot, term)
                wait_s = min(until_next(_POLL_INTERVAL_S), verdict.next_in_s)
            wait_s = max(wait_s, _MIN_INTERVAL_PER_NODE_S * len(snapshot.nodes))

    async def _end_stopped_tasks(self, snapshot: Snapshot, term: int) -> None:
        if snapshot.index == self._calm_index or not has_tasks_timing_out(snapshot):
            self._calm_index = snapshot.index
            return
        stopped = presume_stopped(snapshot, self._sessions.unheard_s, self._store.clock.read().now)
        # One entry for each check: a node may return while it is committed.
        if changes := next(iter(split_changes(stopped)), None):
            await self._store.propose(change_set(changes), term)

    async def _commit(self, snapshot: Snapshot, verdict: Verdict, term: int) -> None:
        for changes in split_changes(verdict.changes):
            lost = [snapshot.nodes[change.id] for change in changes if change.id in verdict.lost]
            for node in lost:
                silence_s = self._sessions.silence_s(node.id)
                _log.warning("node is down", node=shown_name(node), silence_s=round(silence_s, 1))
            try:
                # A conflict means that a node has changed meanwhile.  If it is still silent, the next check finds it.
                await self._store.propose(change_set(changes), term)
            finally:
                # Not before: only a new session makes a node ready, so one opened during the commit must end, too.
                for node in lost:
                    self._sessions.drop(node.id, NotFoundError("The node was silent for too long."))

"""Gives each floating address to a node that can hold it."""

import asyncio

from swarm_api.kinds import CLUSTER
from swarm_api.states import is_restarting

from swarm_manager.core.cluster.heartbeats import down_after_ns
from swarm_manager.core.floating.holders import Observations, floating_addresses, with_holders
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.pace import until_next
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store
from swarm_manager.store.managers import cluster_of, lost_links

_POLL_INTERVAL_S = 0.25
_PROXY_PATIENCE_S = 5.0  # a proxy that was killed is back sooner


class AddressMover:
    """Commits what core/floating/holders.py decides."""

    def __init__(self, store: Store, sessions: Sessions) -> None:
        self._store = store
        self._sessions = sessions
        self._ailing_since: dict[str, float] = {}

    async def run(self, term: int) -> None:
        """Check the holders regularly while there are floating addresses, until cancelled."""
        self._ailing_since = {}
        decided_on = None
        while True:
            await self._wait_for_addresses()
            snapshot = self._store.snapshot
            seen = Observations(self._lost(snapshot), self._ailing(snapshot))
            if decided_on != (snapshot.index, seen):
                decided_on = snapshot.index, seen
                await self._move(snapshot, seen, term)
            await asyncio.sleep(until_next(_POLL_INTERVAL_S))

    async def _wait_for_addresses(self) -> None:
        async with self._store.subscribe(CLUSTER) as changes:
            while not floating_addresses(self._store.snapshot):
                await changes.wait()

    async def _move(self, snapshot: Snapshot, seen: Observations, term: int) -> None:
        wanted = with_holders(snapshot, seen)
        if wanted == list(floating_addresses(snapshot)):
            return
        cluster, changes = copy_of(cluster_of(snapshot)), ChangeSetBuilder(now=self._store.clock.read().now)
        del cluster.floating_addresses[:]
        cluster.floating_addresses.extend(wanted)
        changes.update(cluster)
        await self._store.propose(changes.change_set, term)  # after a conflict there is a newer state to decide on

    def _lost(self, snapshot: Snapshot) -> frozenset[str]:
        """Return the managers that neither Raft nor the dispatcher hears.

        A new leader declares its predecessor down only some seconds after the last other node has returned. With Raft
        as a second witness, an address need not wait for that.
        """
        limit_s = down_after_ns(snapshot) / SECOND_NS
        unreachable = map(snapshot.nodes.get, lost_links(self._store.raft))
        unexcused = (node.id for node in unreachable if node is not None and not is_restarting(node))
        return frozenset(node_id for node_id in unexcused if self._sessions.unheard_s(node_id) >= limit_s)

    def _ailing(self, snapshot: Snapshot) -> frozenset[str]:
        """Return the holders whose proxy has had a problem for some time."""
        now = asyncio.get_running_loop().time()
        holders = (snapshot.nodes.get(address.node_id) for address in floating_addresses(snapshot))
        ailing = (node.id for node in holders if node is not None and node.description.proxy_problem)
        self._ailing_since = {node_id: self._ailing_since.get(node_id, now) for node_id in ailing}
        return frozenset(node_id for node_id, since in self._ailing_since.items() if now - since >= _PROXY_PATIENCE_S)

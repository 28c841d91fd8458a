"""Waits until the nodes' heartbeats confirm that their networking has the latest changes."""

import time
from collections.abc import Callable, Iterable, Sequence
from typing import Protocol

from swarm_api.standalone_pb2 import WaitNetworksRequest, WaitNetworksResponse

from swarm_manager.control.long_polls import wait_for_news
from swarm_manager.control.preparation import PreparingServicer, Step
from swarm_manager.core.dispatch.affected import nodes_in
from swarm_manager.rpc.budget import step_aside
from swarm_manager.store.interface import Store

#: It counts from the first change that a node has not applied, so a node that hangs delays one call, and no later ones.
MAX_LAG_S = 5.0


class Sessions(Protocol):
    """The leader's sessions with the nodes (dispatcher/sessions.py)."""

    def wake(self, node_ids: Iterable[str], *, urgent: bool = False) -> None:
        """Have these nodes sent what has changed for them."""

    async def wait_applied(self, node_ids: Iterable[str], max_lag_s: Callable[[str], float]) -> None:
        """Return when each node has applied all changes so far, or has been behind for its `max_lag_s`."""


class NetworkWaitRpcs(PreparingServicer):
    """WaitNetworks."""

    def __init__(self, store: Store, steps: Sequence[Step] = (), sessions: Sessions | None = None) -> None:
        """Without `sessions` there are no nodes to wait for."""
        super().__init__(store, steps)
        self._sessions = sessions

    async def WaitNetworks(self, request: WaitNetworksRequest) -> WaitNetworksResponse:
        """Return when the nodes of these networks have applied what was committed so far."""
        if self._sessions is not None:
            await self._wait_for_subnets(request.network_ids)
            node_ids = nodes_in(self._store.snapshot, request.network_ids)
            self._sessions.wake(node_ids, urgent=True)  # the notifier may not have seen the last commit yet
            step_aside()
            await self._sessions.wait_applied(node_ids, self._max_lag_s)
        return WaitNetworksResponse()

    async def _wait_for_subnets(self, network_ids: Sequence[str]) -> None:
        deadline = time.monotonic() + MAX_LAG_S
        while (began := time.monotonic()) < deadline:
            view = self._store.snapshot
            if all(network.subnet for network in filter(None, map(view.networks.get, network_ids))):
                return
            await wait_for_news(self._store, view, network_ids, began, deadline)

    def _max_lag_s(self, node_id: str) -> float:
        return 0.0 if self._store.snapshot.node_is_gone(node_id) else MAX_LAG_S

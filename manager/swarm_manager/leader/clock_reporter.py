"""Commits which wall clocks are wrong. Only the leader can tell, because only it gets the nodes' heartbeats."""

import asyncio
from functools import partial

from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.cluster.wrong_clocks import clocks_to_store
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.leader.jobs import commit
from swarm_manager.pace import until_next
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.cluster_clock import ClusterClock
from swarm_manager.store.interface import Store

_INTERVAL_S = 4.0


async def report_clocks(store: Store, term: int) -> None:
    """Work until cancelled."""
    while True:
        await asyncio.sleep(until_next(_INTERVAL_S))
        await commit(store, term, partial(_store_findings, store.clock))


def _store_findings(clock: ClusterClock, view: View, changes: ChangeSetBuilder) -> None:
    clocks = clocks_to_store(view, clock.problems, clock.read().now_ns)
    if clocks is None:
        return
    alerting = copy_of(alerting_of(view))
    alerting.ClearField("clocks")
    if clocks.ListFields():
        alerting.clocks.CopyFrom(clocks)
    changes.update(alerting)

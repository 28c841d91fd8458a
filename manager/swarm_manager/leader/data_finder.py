"""Asks nodes for data that are missing or were on a lost node (`core/orchestrate/volumes/data_search.py`)."""

import asyncio
from collections.abc import Collection
from contextlib import suppress
from functools import partial

from swarm_api.kinds import CLUSTER, NODE, VOLUME
from swarm_api.objects_pb2 import Volume

from swarm_manager.core.data.copies import BLOCKED, copy_on
from swarm_manager.core.orchestrate.volumes.data_search import answered, questions, searched
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls
from swarm_manager.errors import ManagerError
from swarm_manager.leader.jobs import commit, start_job
from swarm_manager.relay.mount_survey import data_on_node
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Committed, Store

INTERVAL_S = 1.0
_BLOCKED_INTERVAL_S = 3.0  # someone may be putting the data back
_MAX_INTERVAL_S = 600.0
_ANSWER_TIMEOUT_S = 30.0
_MAX_CALLS = 8


async def identify(view: View, nodes: NodeCalls, node_id: str, names: Collection[str]) -> list[Volume]:
    """Ask a node what it has under these names, and return the records that have to change."""
    return answered(view, node_id, await data_on_node(view, nodes, node_id, names, _ANSWER_TIMEOUT_S))


class DataFinder:
    """Has a task for each node that there are questions for."""

    def __init__(self, store: Store, nodes: NodeCalls) -> None:
        self._store, self._nodes = store, nodes
        self._turns = asyncio.Semaphore(_MAX_CALLS)

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        running: dict[tuple[str, frozenset[str], bool], asyncio.Task[None]] = {}
        async with self._store.subscribe(VOLUME, NODE, CLUSTER) as changes, asyncio.TaskGroup() as group:
            while True:
                view = self._store.snapshot
                wanted = {
                    (node_id, frozenset(names), _is_blocked(view, node_id, names))
                    for node_id, names in questions(view).items()
                }
                for key in running.keys() - wanted:
                    running.pop(key).cancel()
                for key in wanted - running.keys():
                    node_id, names, is_blocked = key
                    max_interval_s = _BLOCKED_INTERVAL_S if is_blocked else _MAX_INTERVAL_S
                    running[key] = start_job(group, partial(self._keep_asking, node_id, names, max_interval_s, term))
                await asyncio.sleep(INTERVAL_S)  # many commits share one look
                await changes.wait()

    async def _keep_asking(self, node_id: str, names: frozenset[str], max_interval_s: float, term: int) -> None:
        interval_s = INTERVAL_S
        while True:
            with suppress(ManagerError):
                async with self._turns:
                    await self._ask(node_id, names, term)
            interval_s = min(2 * interval_s, max_interval_s)
            await asyncio.sleep(interval_s)

    async def _ask(self, node_id: str, names: frozenset[str], term: int) -> None:
        """A record that changed since the question conflicts with the answer, which may be out of date."""
        if node_id not in (view := self._store.snapshot).nodes:
            return
        outcomes = []
        for volume in await identify(view, self._nodes, node_id, names):
            changes = ChangeSetBuilder()
            changes.update(volume)
            outcomes.append(await self._store.propose(changes.change_set, term))
        if all(isinstance(outcome, Committed) for outcome in outcomes):
            await commit(self._store, term, partial(_note_searched, node_id))


def _note_searched(node_id: str, view: View, changes: ChangeSetBuilder) -> None:
    if (node := searched(view, node_id)) is not None:
        changes.update(node)


def _is_blocked(view: View, node_id: str, names: Collection[str]) -> bool:
    copies = (copy_on(view.named(VOLUME, name), node_id) for name in names)
    return any(copy is not None and copy.state in BLOCKED for copy in copies)

"""Reads what the tasks of an update answer, and commits a doubt or a failure (`core/overview/release_trial.py`)."""

import asyncio
import contextlib
import time
from collections import deque
from functools import partial
from math import inf

from swarm_api.kinds import CLUSTER, SERVICE
from swarm_api.node_readings_pb2 import ReadAnswersResponse
from swarm_api.objects_pb2 import Service

from swarm_manager.core.overview.release_trial import Trial, attempt_of, has_young_task, is_on_trial, judged_routes
from swarm_manager.core.routes.nodes import routing_nodes
from swarm_manager.core.state.derived import Excerpts
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, NodeLine
from swarm_manager.errors import ManagerError
from swarm_manager.leader.jobs import Jobs, commit
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_ROUND_S, _SLOW_ROUND_S = 1.0, 10.0  # a canary or a blocked update may wait for days
_ANSWER_S = 10.0
_NODES_PER_ROUND = 20
_on_trial = Excerpts(SERVICE, lambda service: attempt_of(service) if is_on_trial(service) else None)


class ReleaseWatcher:
    """The leader's loop. It asks no node while no routed service is updated."""

    def __init__(self, store: Store, nodes: NodeCalls) -> None:
        self._store = store
        self._nodes = nodes

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        store = self._store
        async with store.subscribe(CLUSTER, SERVICE) as changes, asyncio.TaskGroup() as group:
            jobs: Jobs[tuple[str, tuple[int, int]]] = Jobs(group, changes.wake)
            while True:
                view = store.snapshot
                routed = (key for key in _on_trial.of(view).items() if judged_routes(view, key[0]))
                jobs.keep({key: partial(self._watch, term, key[0]) for key in routed})
                await changes.wait()

    async def _watch(self, term: int, service_id: str) -> None:
        store = self._store
        if (service := store.snapshot.services.get(service_id)) is None:
            return
        trial = Trial(store.snapshot, service, store.clock.read().now_ns)
        turns: deque[str] = deque()
        asked: dict[str, asyncio.Task[None]] = {}
        began_s = -inf
        async with asyncio.TaskGroup() as group:
            while (service := _tried(store.snapshot, service_id, trial)) is not None:
                is_pressing = has_young_task(store.snapshot, service, store.clock.read().now_ns)
                if time.monotonic() - began_s < (_ROUND_S if is_pressing else _SLOW_ROUND_S):
                    await asyncio.sleep(_ROUND_S / 2)
                    continue
                began_s = time.monotonic()
                asked = {node_id: task for node_id, task in asked.items() if not task.done()}
                for node_id in _next_nodes(store.snapshot, turns) - asked.keys():
                    asked[node_id] = group.create_task(self._ask(service, trial, node_id, turns))
                if asked:  # a silent node does not hold up what the others have said
                    await asyncio.wait(asked.values(), timeout=_ROUND_S)
                await commit(store, term, partial(self._decide, service_id, trial))

    async def _ask(self, service: Service, trial: Trial, node_id: str, turns: deque[str]) -> None:
        view, asked_ns = self._store.snapshot, self._store.clock.read().now_ns
        node = NodeLine(view, self._nodes, node_id, _ANSWER_S)
        with contextlib.suppress(ManagerError, StatusError):  # fewer answers decide less
            reply = await node.ask("ReadAnswers", trial.question(view, service, node_id), ReadAnswersResponse)
            trial.note(view, service, node_id, reply, asked_ns)
            if reply.answers:  # one node of many may get all requests
                turns.appendleft(node_id)

    def _decide(self, service_id: str, trial: Trial, view: View, changes: ChangeSetBuilder) -> None:
        if (service := _tried(view, service_id, trial)) is not None:
            decided = trial.decided(view, service, self._store.clock.read().now_ns)
            if decided != service:
                changes.update(decided)


def _tried(view: View, service_id: str, trial: Trial) -> Service | None:
    """Return the service while its update is the one of this trial."""
    return view.services[service_id] if _on_trial.of(view).get(service_id) == trial.attempt else None


def _next_nodes(view: View, turns: deque[str]) -> set[str]:
    if len(turns) < _NODES_PER_ROUND:
        turns.extend(node_id for node_id in routing_nodes(view) if node_id not in turns)
    chosen = {turns.popleft() for _ in range(min(len(turns), _NODES_PER_ROUND))}
    return {node_id for node_id in chosen if not view.node_is_gone(node_id)}

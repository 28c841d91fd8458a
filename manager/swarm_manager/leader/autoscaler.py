"""Gives autoscaled services the replicas that their load asks for (`core/autoscale`).

Each of them has a job, which asks the nodes for the readings that they keep anyway. Only a changed count is committed.
"""

import asyncio
import time
from functools import partial

import structlog
from swarm_api.ids import new_id
from swarm_api.kinds import SERVICE, name_of
from swarm_api.node_readings_pb2 import FollowReadingsRequest, ReadingsPart
from swarm_api.objects_pb2 import Service

from swarm_manager.core.autoscale.metrics import Survey, metric_of, surveys
from swarm_manager.core.autoscale.rules import PERIOD_S, Decision, Memory, Metric, decide
from swarm_manager.core.autoscale.step import allowed_step, is_autoscaled, scaled
from swarm_manager.core.state.derived import Excerpts
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, NodeLine
from swarm_manager.errors import ManagerError
from swarm_manager.leader.jobs import Jobs, commit
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

log = structlog.get_logger(__name__)

_ANSWER_S = 5.0
_autoscaled = Excerpts(SERVICE, lambda service: is_autoscaled(service) or None)


class Autoscaler:
    """The leader's loop."""

    def __init__(self, store: Store, nodes: NodeCalls) -> None:
        self._store = store
        self._nodes = nodes
        self._turn = asyncio.Lock()  # two services must not take the same rest of a quota

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        store = self._store
        subscription = store.subscribe(SERVICE, inputs=lambda: (_autoscaled.of(store.snapshot),))
        async with subscription as changes, asyncio.TaskGroup() as group:
            jobs: Jobs[str] = Jobs(group, changes.wake)
            while True:
                jobs.keep({key: partial(self._follow, term, key) for key in _autoscaled.of(store.snapshot)})
                await changes.wait()

    async def _follow(self, term: int, service_id: str) -> None:
        memory = Memory()
        while service_id in self._store.snapshot.services:
            began_s = time.monotonic()
            memory = await self.look(term, self._store.snapshot.services[service_id], memory, began_s)
            await asyncio.sleep(began_s + PERIOD_S - time.monotonic())

    async def look(self, term: int, service: Service, memory: Memory, now_s: float) -> Memory:
        """Measure the service once, change its count if that is due, and return what the next look needs."""
        if not is_autoscaled(service):
            return Memory()
        view = self._store.snapshot
        planned = surveys(view, service, self._store.clock.read().now_ns)
        metrics = await asyncio.gather(*(self._measure(view, survey) for survey in planned))
        decision = decide(service.spec.autoscale, service.spec.replicated.replicas, metrics, memory, now_s)
        if decision.replicas != service.spec.replicated.replicas:
            async with self._turn:
                await commit(self._store, term, partial(_change_count, service, decision))
        return decision.memory

    async def _measure(self, view: View, survey: Survey) -> Metric:
        answers = await asyncio.gather(*(self._ask(view, *question) for question in survey.questions.items()))
        by_node = zip(survey.questions, answers, strict=True)
        return metric_of(survey, {node_id: answer for node_id, answer in by_node if answer is not None})

    async def _ask(self, view: View, node_id: str, question: FollowReadingsRequest) -> ReadingsPart | None:
        line = NodeLine(view, self._nodes, node_id, _ANSWER_S)
        try:
            return await line.ask("FollowReadings", question, ReadingsPart)
        except ManagerError as error:
            log.info("a node gives no readings for autoscaling", node=line.name, reason=str(error))
            return None


def _change_count(measured: Service, decision: Decision, view: View, changes: ChangeSetBuilder) -> None:
    service = view.services.get(measured.id)
    if service is None or service.spec != measured.spec or not is_autoscaled(service):
        return  # a user was faster
    step = allowed_step(view, service, decision.replicas, changes.now, iter(new_id, None))
    if step.replicas != service.spec.replicated.replicas:
        changes.update(scaled(service, decision, step, changes.now))
    else:
        log.info("autoscaling waits", service=name_of(service), wanted=decision.replicas, reason=step.limit)

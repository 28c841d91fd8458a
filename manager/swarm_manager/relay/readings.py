"""The Readings service: the loads that came with heartbeats, and the history that the nodes keep.

A manager keeps no history, so a failover loses none. Each call asks the nodes, through a tunnel to each.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing

from google.protobuf.message import DecodeError
from swarm_api.defaults import LOAD_PERIOD_S, USAGE_STEP_S
from swarm_api.node_readings_pb2 import FollowReadingsRequest, ReadingsPart
from swarm_api.readings_pb2 import NodeLoads, UsageHistory, WatchNodeLoadsRequest, WatchUsageHistoryRequest
from swarm_api.usage_points import Point, RequestPoint

from swarm_manager.control.permitted import sees
from swarm_manager.core.cluster.usage_sum import UsageSum
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.dispatcher.tunnels import NodeCalls, parsed, serialized, why_lost
from swarm_manager.errors import LEADERSHIP_LOST, ManagerError, NotLeaderError, sentence
from swarm_manager.pace import until_next
from swarm_manager.relay.usage_subject import Subject, subject_of
from swarm_manager.store.interface import Store

_BATCH_WINDOW_S = 0.3  # answers of nodes within this time go out in one message
_SILENCE_S = 3 * USAGE_STEP_S
_RETRY_S = 5.0
_NO_ANSWER_YET = "It has not answered yet."


class ReadingRpcs:
    """Every RPC of readings.proto."""

    def __init__(self, store: Store, nodes: NodeCalls, sessions: Sessions) -> None:
        self._store = store
        self._nodes = nodes
        self._sessions = sessions

    async def WatchNodeLoads(self, _: WatchNodeLoadsRequest) -> AsyncIterator[NodeLoads]:
        """Yield the recent loads of the nodes that the caller may see, for as long as this manager leads."""
        while self._sessions.term is not None:
            yield self._loads()
            await asyncio.sleep(until_next(LOAD_PERIOD_S))
        raise NotLeaderError(LEADERSHIP_LOST)

    async def WatchUsageHistory(self, request: WatchUsageHistoryRequest) -> AsyncIterator[UsageHistory]:
        """Yield the last hour and then what changes. A stack that gains or loses a service is added up again."""
        await self._store.catch_up()
        while True:
            async with aclosing(_HistoryCall(self._store, self._nodes, request).answers()) as answers:
                async for answer in answers:
                    yield answer

    def _loads(self) -> NodeLoads:
        view, answer = self._store.snapshot, NodeLoads()
        may_see = sees(view)
        for node_id, load in self._sessions.recent_loads():
            if node_id in view.nodes and may_see(view.nodes[node_id]):
                answer.loads[node_id].CopyFrom(load)
        return answer


class _HistoryCall:
    """Follows the nodes for one caller. A slow caller gets the latest sum, never a backlog."""

    def __init__(self, store: Store, nodes: NodeCalls, request: WatchUsageHistoryRequest) -> None:
        self._store = store
        self._nodes = nodes
        self._request = request
        self._index = store.snapshot.index
        self._subject = subject_of(store.snapshot, request, time.time())
        self._ids = self._subject.ids
        self._sum = UsageSum(RequestPoint._fields if request.route else Point._fields)
        self._followers: dict[str, asyncio.Task[None]] = {}  # by node
        self._problems: dict[str, str] = {}  # by node
        self._has_news = asyncio.Event()

    async def answers(self) -> AsyncGenerator[UsageHistory, None]:
        """Yield the news until the subject consists of other services."""
        try:
            self._follow_new_nodes()
            while True:
                await asyncio.sleep(_BATCH_WINDOW_S)
                if self._current_subject().ids != self._ids:
                    return
                self._has_news.clear()
                yield self._news()
                self._follow_new_nodes()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(USAGE_STEP_S):
                        await self._has_news.wait()
        finally:
            for follower in self._followers.values():
                follower.cancel()

    def _current_subject(self) -> Subject:
        """Look the subject up again after a commit, which may also have taken the caller's permission away."""
        view = self._store.snapshot
        if view.index != self._index:
            self._index, self._subject = view.index, subject_of(view, self._request, time.time())
        return self._subject

    def _news(self) -> UsageHistory:
        news, limits = self._sum.take_news(time.time()), self._subject.limits
        news.cpu_limit, news.memory_limit_bytes = limits.nano_cpus / 1e9, limits.memory_bytes
        for node_id in sorted(self._problems.keys() & self._subject.nodes):
            news.missing.add(
                id=node_id, name=self._store.snapshot.name_of_node(node_id), reason=self._problems[node_id]
            )
        return news

    def _follow_new_nodes(self) -> None:
        for node_id in (self._subject.nodes | self._subject.other_nodes).difference(self._followers):
            self._problems[node_id] = _NO_ANSWER_YET
            self._followers[node_id] = asyncio.create_task(self._follow(node_id))

    async def _follow(self, node_id: str) -> None:
        while True:
            try:
                await self._add_answers(node_id)
            except (ManagerError, TimeoutError, StopAsyncIteration, DecodeError) as error:
                if (problem := _problem(error)) != self._problems.get(node_id):
                    self._problems[node_id] = problem
                    self._has_news.set()
            await asyncio.sleep(_RETRY_S)

    async def _add_answers(self, node_id: str) -> None:
        if reason := why_lost(self._store.snapshot, node_id):
            raise reason
        request = serialized(FollowReadingsRequest(ids=self._ids, of_routes=bool(self._request.route)))
        async with aclosing(
            parsed(self._nodes.call(node_id, "FollowReadings", request), ReadingsPart, _SILENCE_S)
        ) as answers:
            while True:
                part = await anext(answers)
                self._sum.add(node_id, part, time.time())
                self._problems.pop(node_id, None)
                self._has_news.set()


def _problem(error: Exception) -> str:
    return sentence(str(error)) if isinstance(error, ManagerError) else "It has stopped sending readings."

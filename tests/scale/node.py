"""A model of a worker: its calls and its patience. Real ones would each keep the addresses of all the others."""

import asyncio
import contextlib
import random
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from itertools import takewhile
from typing import cast

from swarm_api.dispatcher_pb2 import (
    HeartbeatRequest,
    SessionMessage,
    SessionRequest,
    TaskReport,
    UpdateTaskStatusRequest,
)
from swarm_api.objects_pb2 import Node, TaskStatus
from swarm_api.runtime.cancellation import reraise_if_cancelled
from swarm_api.types_pb2 import TASK_STATE_SHUTDOWN
from swarm_manager.errors import ManagerError
from swarm_manager.rpc.auth import Caller, set_caller
from swarm_worker.manager_link.heartbeats import MAX_TIMEOUTS, MIN_TIMEOUT_S, TIMEOUT_PERIODS
from swarm_worker.manager_link.session import MAX_BACKOFF_S, MAX_OPEN_TIMEOUT_S

from tests.scale.leader import Leader
from tests.scale.machine import Machine

_LATENCY_S = 0.0005


class SimulatedNode:
    """Its tasks start and stop at once."""

    def __init__(self, machine: Machine, node: Node, rng: random.Random) -> None:
        self._machine, self._id, self._rng = machine, node.id, rng
        self._request = SessionRequest(description=node.description, address=node.status.address)
        self._session_id, self._sequence = "", 0
        self._has_applied = asyncio.Event()
        self._unreported: dict[str, TaskReport] = {}
        self.received_bytes = 0
        self.served_by: Leader | None = None

    async def run(self, leader: Callable[[], Leader]) -> None:
        """Keep a session until cancelled."""
        set_caller(Caller("worker", self._id))
        is_connected = False
        while True:
            await asyncio.sleep(self._rng.uniform(0, MAX_BACKOFF_S))
            try:
                # In a task of its own: before Python 3.13 a group that fails leaves its task looking cancelled.
                await asyncio.create_task(self._session(leader(), is_connected=is_connected))
            except* ManagerError:
                is_connected = True  # to every manager
            except* TimeoutError:
                is_connected = False
            finally:
                self.served_by = None
            reraise_if_cancelled()

    async def _session(self, leader: Leader, *, is_connected: bool) -> None:
        stream = cast("AsyncGenerator[bytes, None]", leader.rpcs.Session(self._request))
        async with contextlib.aclosing(stream), asyncio.TaskGroup() as group:
            async with asyncio.timeout(MAX_OPEN_TIMEOUT_S):
                if not is_connected:
                    await leader.accept("TLS", "handshake")
                await leader.accept("Session")
                period_s = self._apply(await anext(stream))
            self.served_by = leader
            group.create_task(self._beat(leader, period_s))
            while True:
                await self._report(leader)
                self._apply(await anext(stream))

    def _apply(self, serialized: bytes) -> float:
        """Take a message, and return its heartbeat period."""
        self._machine.charge("exchange")
        self.received_bytes += len(serialized)
        message = SessionMessage.FromString(serialized)
        has_just_booted = not self._session_id  # the first state has its tasks running
        self._session_id, self._sequence = message.session_id, message.sequence
        if message.digests:
            self._request.MergeFrom(SessionRequest(digests=message.digests, term=message.term))
        for item in takewhile(lambda item: not item.HasField("gateway"), message.set):
            if item.HasField("task") and not has_just_booted:
                status = TaskStatus(state=min(item.task.desired_state, TASK_STATE_SHUTDOWN))
                self._unreported[item.task.id] = TaskReport(task_id=item.task.id, status=status)
        self._has_applied.set()
        return message.heartbeat_period.ToTimedelta().total_seconds()

    async def _report(self, leader: Leader) -> None:
        if self._unreported:
            await leader.accept("UpdateTaskStatus")
            request = UpdateTaskStatusRequest(session_id=self._session_id, reports=self._unreported.values())
            await leader.rpcs.UpdateTaskStatus(request)
            self._unreported.clear()

    async def _beat(self, leader: Leader, period_s: float) -> None:
        answers = leader.rpcs.Heartbeat(self._heartbeats(leader))
        due_s = self._machine.time()
        while True:
            # From when it was due: a node's own clock does not stop with the leader's loop.
            patience_s = MAX_TIMEOUTS * max(TIMEOUT_PERIODS * period_s, MIN_TIMEOUT_S)
            async with asyncio.timeout_at(min(due_s, self._machine.time()) + patience_s):
                period_s = (await anext(answers)).period.ToNanoseconds() / 1e9
            due_s = self._machine.time() + period_s
            timer = self._machine.call_at(due_s, self._has_applied.set)
            await self._has_applied.wait()
            timer.cancel()

    async def _heartbeats(self, leader: Leader) -> AsyncIterator[HeartbeatRequest]:
        await leader.accept("Heartbeat")
        while True:
            await asyncio.sleep(_LATENCY_S)
            self._machine.charge("exchange")
            self._has_applied.clear()
            yield HeartbeatRequest(session_id=self._session_id, applied_sequence=self._sequence)

"""Measures this node all the time: its load for the heartbeats, and the last hour for managers that ask."""

import asyncio
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from pathlib import Path

import structlog
from swarm_api.defaults import LOAD_PERIOD_S, USAGE_POINTS, USAGE_STEP_S
from swarm_api.node_readings_pb2 import FollowReadingsRequest, ReadingsPart
from swarm_api.readings_pb2 import NodeLoad
from swarm_api.usage_points import Point

from swarm_worker.core.proxy.counters import RoutePoint
from swarm_worker.core.record import TaskRecord
from swarm_worker.core.usage_history import UsageHistory
from swarm_worker.node.meters import MachineMeter, TaskMeter

log = structlog.get_logger(__name__)


class NodeReadings:
    """The readings of one node, and the RPC of node_readings.proto."""

    def __init__(
        self,
        node_id: str,
        records: Callable[[], Sequence[TaskRecord]],
        engine_folder: Callable[[], str],
        proc: Path = Path("/proc"),
        take_requests: Callable[[], Awaitable[Mapping[str, RoutePoint]]] | None = None,
    ) -> None:
        self._take_requests = take_requests
        self._node_id = node_id
        self._records = records
        self._engine_folder = engine_folder
        self._load_meter, self._step_meter, self._task_meter = MachineMeter(proc), MachineMeter(proc), TaskMeter(proc)
        # This clock never jumps, and yet all nodes whose clocks were right take their steps together.
        self._clock_offset_s = time.time() - time.monotonic()
        self._history = UsageHistory(self._step() - 1)
        self._requests = UsageHistory(self._history.last_step, RoutePoint._fields)
        self._recorded = asyncio.Condition()
        self.load: NodeLoad | None = None

    async def run(self) -> None:
        """Measure until cancelled. A machine that cannot be measured still runs its tasks."""
        has_warned = False
        while True:
            try:
                await self.measure(self._step())
            except (OSError, ValueError, LookupError) as error:
                if not has_warned:
                    log.warning("the load of this node cannot be measured", reason=repr(error))
                has_warned, self.load = True, None
            await asyncio.sleep(LOAD_PERIOD_S - self._now_s() % LOAD_PERIOD_S)

    async def measure(self, step: int) -> None:
        """Read the load, and the points of this step if it is a new one."""
        self.load = await asyncio.to_thread(self._load_meter.read, self._engine_folder())
        if step > self._history.last_step:
            if self._take_requests:
                self._requests.record(step, await self._take_requests())
            self._history.record(step, await asyncio.to_thread(self._points, self._records()))
            async with self._recorded:
                self._recorded.notify_all()

    async def FollowReadings(self, request: FollowReadingsRequest) -> AsyncGenerator[ReadingsPart, None]:  # noqa: N802
        """Yield the last hour, and then each new point."""
        history, last_step = self._requests if request.of_routes else self._history, 0
        while True:
            first_step = max(last_step, self._history.last_step - USAGE_POINTS) + 1
            last_step = self._history.last_step
            points = history.sum_of(request.ids, first_step).between(first_step, last_step)
            yield ReadingsPart(last_step=last_step, points=points, now_ms=round(self._now_s() * 1000))
            async with self._recorded:
                while self._history.last_step == last_step:
                    await self._recorded.wait()

    def _points(self, records: Sequence[TaskRecord]) -> dict[str, Point]:
        machine = self._step_meter.read()
        return self._task_meter.read(records) | {
            self._node_id: Point(machine.used_millicpus, machine.used_memory_bytes)
        }

    def _now_s(self) -> float:
        return time.monotonic() + self._clock_offset_s

    def _step(self) -> int:
        return int(self._now_s() // USAGE_STEP_S)

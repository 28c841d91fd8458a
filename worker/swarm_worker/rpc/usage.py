"""What the containers of this node use, for `swarm-cli stats`."""

import asyncio
from collections.abc import AsyncGenerator

from swarm_api.containers_pb2 import (
    ContainerUsage,
    EngineStats,
    HealthLog,
    NodeUsage,
    ReadEngineStatsRequest,
    ReadHealthLogRequest,
    WatchUsageRequest,
)
from swarm_api.naming import stable_task_name
from swarm_api.objects_pb2 import Task

from swarm_worker.engine.calls import containers
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.tasks.usage import Usage, UsageReader, cpus_between, usage_of

FIRST_S = 1.0  # over which the use of processors is measured for the first answer


class UsageRpcs(ContainerRpcs):
    """ReadHealthLog, ReadEngineStats and WatchUsage."""

    async def ReadHealthLog(self, request: ReadHealthLogRequest) -> HealthLog:
        """Return the latest results of a container's health check."""
        return await containers.health_log(self._engine, self._container(request.task_id).id)

    async def ReadEngineStats(self, request: ReadEngineStatsRequest) -> AsyncGenerator[EngineStats, None]:
        """Yield the engine's counters of a task's container."""
        async with containers.stats(self._engine, self._container(request.task_id).id, request) as lines:
            async for line in lines:
                yield EngineStats(json=line)

    async def WatchUsage(self, request: WatchUsageRequest) -> AsyncGenerator[NodeUsage, None]:
        """The usage of all running containers: once, or again after each period."""
        reader = UsageReader()
        before = await self._read(reader)
        await asyncio.sleep(FIRST_S)
        while True:
            now = await self._read(reader)
            yield NodeUsage(containers=[_message(task, use, before.get(task.id)) for task, use in now.values()])
            if not request.HasField("period"):
                return
            before = now
            await asyncio.sleep(request.period.ToTimedelta().total_seconds())

    async def _read(self, reader: UsageReader) -> dict[str, tuple[Task, Usage]]:
        records = self._tasks.records
        found = await asyncio.to_thread(lambda: [(record.task, use) for record, use in usage_of(records, reader)])
        return {task.id: (task, use) for task, use in found}


def _message(task: Task, now: Usage, before: tuple[Task, Usage] | None) -> ContainerUsage:
    return ContainerUsage(
        task_id=task.id,
        name=stable_task_name(task),
        service=task.service_annotations.name,
        cpus=0.0 if before is None else cpus_between(before[1], now),
        memory_bytes=now.memory_bytes,
        memory_limit_bytes=now.memory_limit_bytes,
        received_bytes=sum(one.received_bytes for one in now.interfaces.values()),
        sent_bytes=sum(one.sent_bytes for one in now.interfaces.values()),
        read_bytes=sum(read for read, _ in now.disks.values()),
        written_bytes=sum(written for _, written in now.disks.values()),
        processes=now.processes,
    )

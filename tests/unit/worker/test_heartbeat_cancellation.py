"""A heartbeat that is under way when its session ends."""

import asyncio
import contextlib
from unittest.mock import AsyncMock, Mock

import grpc
from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.manager_link.channels import ChannelPool
from swarm_worker.manager_link.heartbeats import Heartbeats

from tests.unit.worker.waiting import until


async def test_it_leaves_no_error_that_no_one_retrieves() -> None:
    readers = []

    async def read() -> None:
        readers.append(asyncio.current_task())
        with contextlib.suppress(asyncio.CancelledError):  # as grpc.aio does until a call's first answer
            await asyncio.Event().wait()
        raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata())

    stub = Mock(Heartbeat=lambda: Mock(write=AsyncMock(), read=read))
    heartbeats = Heartbeats(
        ChannelPool(Mock()), "leader", "session", tuple, AssignmentSet(), asyncio.Event(), Mock(is_needed=bool)
    )
    running = asyncio.create_task(heartbeats.run(stub, 0.001))
    await until(lambda: bool(readers))
    running.cancel()
    await asyncio.wait([running, *readers])
    assert readers[0].cancelled()

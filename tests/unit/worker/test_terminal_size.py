"""A process ends up with the latest size of the caller's terminal."""

import asyncio
from collections.abc import AsyncIterator
from unittest.mock import AsyncMock, Mock

import pytest
from swarm_api.containers_pb2 import ExecStart, ProcessInput, TerminalSize
from swarm_worker.rpc.streams import Input
from swarm_worker.tasks.runtime import RefusedError


@pytest.mark.parametrize("first_request", ["slow", "refused"])
async def test_the_first_size_does_not_replace_a_later_one(first_request: str) -> None:
    asked, resized = asyncio.Event(), asyncio.Event()
    applied: asyncio.Queue[int] = asyncio.Queue()

    async def inputs() -> AsyncIterator[ProcessInput]:
        await asked.wait()
        resized.set()
        yield ProcessInput(resize=TerminalSize(rows=30))

    async def resize(size: TerminalSize) -> None:
        if not asked.is_set():
            asked.set()
            await resized.wait()
            if first_request == "refused":
                raise RefusedError("the process has not started")
        applied.put_nowait(size.rows)

    async with Input(inputs(), Mock(), resize, ExecStart(terminal=TerminalSize(rows=24))):
        await applied.get()
        assert await applied.get() == 30


async def test_what_is_typed_waits_until_the_terminal_has_its_size() -> None:
    happened: asyncio.Queue[object] = asyncio.Queue()
    refusals = [RefusedError("the process has not started")]

    async def inputs() -> AsyncIterator[ProcessInput]:
        yield ProcessInput(stdin=b"vi\r")

    async def resize(size: TerminalSize) -> None:
        if refusals:
            raise refusals.pop()
        happened.put_nowait(size.rows)

    writer = Mock(write=happened.put_nowait, drain=AsyncMock())
    async with Input(inputs(), writer, resize, ExecStart(stdin=True, terminal=TerminalSize(rows=24))):
        assert [await happened.get(), await happened.get()] == [24, b"vi\r"]

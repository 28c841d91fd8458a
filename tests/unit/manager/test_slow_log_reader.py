"""A caller of ReadLogLines who takes no answers holds the nodes back."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing

from swarm_api.containers_pb2 import ReadLogLinesRequest, ReadLogsRequest, ReadLogsResponse
from swarm_manager.relay.log_lines import LogLinesCall

from tests.unit.container_logs import Frame


async def test_an_endless_log_is_read_no_faster_than_its_lines_are_taken() -> None:
    chunks = 0

    async def endless(requests: AsyncIterator[ReadLogsRequest]) -> AsyncGenerator[ReadLogsResponse]:
        nonlocal chunks
        yield ReadLogsResponse(sources={"sources": [{"id": "task"}], "complete": True})
        await anext(requests)
        while True:
            chunks += 1
            yield ReadLogsResponse(chunk={"log": "task", "frames": Frame(chunks, b"line\n").encoded()})

    lines = 0
    async with aclosing(LogLinesCall(ReadLogLinesRequest(services=["web"])).answers(endless)) as answers:
        while lines < 10:
            lines += len((await anext(answers)).lines)
            for _ in range(100):
                await asyncio.sleep(0)
            assert chunks <= lines + 2  # one waits to be merged, and one for room

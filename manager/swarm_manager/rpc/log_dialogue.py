"""Holds the dialogue of ReadLogs for a caller who sends one request and wants lines.

The lines are put in order by the same `LogMerge` as in the command line. Nothing is read while the caller is busy with
a step, so a slow caller holds the nodes back.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from typing import NamedTuple

from swarm_api.client.log_merge import LogLine, LogMerge
from swarm_api.containers_pb2 import ReadLogsRequest, ReadLogsResponse
from swarm_api.spec._log_pattern import LogPattern
from swarm_api.spec.patterns import PatternError

from swarm_manager.errors import BadRequestError, UnavailableError

#: Answers the requests that follow the selection of logs.
Answer = Callable[[AsyncIterator[ReadLogsRequest]], AsyncGenerator[ReadLogsResponse | bytes]]

_TICK_S = 0.5


class LogStep(NamedTuple):
    """What one answer, or a moment without any, has brought."""

    answer: ReadLogsResponse  # empty if there was none
    lines: list[LogLine]
    problems: list[str]


async def log_steps(merge: LogMerge, answer: Answer) -> AsyncGenerator[LogStep]:
    """Yield a step at least twice a second, until there can be no more lines."""
    with contextlib.closing(_Dialogue(answer)) as dialogue:
        while not merge.is_over:
            received = await dialogue.receive()
            merge.take(received, time.monotonic())
            merge.tick(time.monotonic())
            lines = merge.release(time.monotonic())
            yield LogStep(received, lines, merge.problems())
            for request in merge.requests():
                dialogue.send(request)


def check_pattern(grep: str) -> None:
    """Raise BadRequestError for a pattern that the nodes would refuse."""
    try:
        LogPattern(grep)
    except PatternError as error:
        raise BadRequestError(str(error)) from None


class _Dialogue:
    """A call that runs in its own task, so that a wait for its next answer can time out without ending it."""

    def __init__(self, answer: Answer) -> None:
        self._requests: asyncio.Queue[ReadLogsRequest] = asyncio.Queue()
        self._answers: asyncio.Queue[ReadLogsResponse | bytes | Exception] = asyncio.Queue(maxsize=1)
        self._task = asyncio.create_task(self._run(answer))

    def send(self, request: ReadLogsRequest) -> None:
        """Send a request."""
        self._requests.put_nowait(request)

    async def receive(self) -> ReadLogsResponse:
        """Return the next answer, or an empty one if none comes soon. Raise the error that has ended the call."""
        try:
            async with asyncio.timeout(_TICK_S):
                answer = await self._answers.get()
        except TimeoutError:
            return ReadLogsResponse()
        if isinstance(answer, Exception):
            raise answer
        return ReadLogsResponse.FromString(answer) if isinstance(answer, bytes) else answer

    def close(self) -> None:
        """End the call."""
        self._task.cancel()

    async def _sent(self) -> AsyncIterator[ReadLogsRequest]:
        while True:
            yield await self._requests.get()

    async def _run(self, answer: Answer) -> None:
        try:
            async with contextlib.aclosing(answer(self._sent())) as answers:
                async for message in answers:
                    await self._answers.put(message)
            raise UnavailableError("The manager ended the call; try again.")
        except Exception as error:  # noqa: BLE001 - `receive` raises it
            await self._answers.put(error)

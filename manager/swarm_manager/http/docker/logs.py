"""Reads logs through the door, in the order of their times."""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import suppress

from swarm_api.client.log_merge import LogLine, LogMerge, LogOptions
from swarm_api.containers_pb2 import LogEnd, LogSelection, ReadLogsRequest
from swarm_api.types_pb2 import ERROR_REASON_LOG_REMOVED, ERROR_REASON_NODE_DOWN

from swarm_manager.errors import RefusedError, UnavailableError
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.rpcs import CONTAINERS

_TICK_S = 0.5
_LAST_LINES_NS = 10**9  # how long after `until` lines of before may be under way


class NodeSilentError(RefusedError):
    """A log is missing because its node does not answer."""


async def read_logs(call: Call, selection: LogSelection, options: LogOptions) -> AsyncGenerator[list[LogLine]]:
    """Yield batches of lines, also empty ones once the logs are followed. At the end, raise if some are missing."""
    merge = LogMerge(options)
    last_end = LogEnd()
    queue: asyncio.Queue[ReadLogsRequest] = asyncio.Queue()

    async def requests() -> AsyncIterator[ReadLogsRequest]:
        yield ReadLogsRequest(selection=selection)
        while True:
            yield await queue.get()

    async with call.stream(CONTAINERS.ReadLogs, requests()) as answers:
        merge.take(await anext(answers), time.monotonic())
        while not merge.is_over:
            for request in merge.requests():
                queue.put_nowait(request)
            with suppress(TimeoutError):
                async with asyncio.timeout(_TICK_S):
                    if (answer := await anext(answers, None)) is None:
                        raise UnavailableError("The manager ended the call; try again.")
                if options.follow and answer.end.reason == ERROR_REASON_LOG_REMOVED:
                    answer.end.problem = ""  # for a follower, that is the log's regular end
                merge.take(answer, time.monotonic())
                if answer.HasField("end"):
                    last_end = answer.end
            merge.tick(time.monotonic())
            lines = merge.release(time.monotonic())
            if lines or (merge.is_live and not merge.is_over):
                yield lines
            if selection.tasks and last_end.reason == ERROR_REASON_NODE_DOWN:
                raise NodeSilentError(last_end.problem)
            if merge.is_live and options.until and time.time_ns() > options.until.ToNanoseconds() + _LAST_LINES_NS:
                return
    if selection.tasks and last_end.problem and last_end.again:
        raise NodeSilentError(last_end.problem)
    problems = merge.problems()
    if merge.missing and problems:
        raise RefusedError(" ".join(problems))

"""The dialogues of ReadLogs, ReadNodeLogs and ReadRouteLogs for scripts: one request in, lines of JSON out."""

import asyncio
import json
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing

from swarm_api.client.log_data import line_data
from swarm_api.client.log_merge import LogMerge, LogOptions
from swarm_api.containers_pb2 import ReadLogsRequest

from swarm_manager.errors import BadRequestError
from swarm_manager.http.gateway import calls
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.log_dialogue import check_pattern, log_steps
from swarm_manager.rpc.permissions import Rule

_LINES_AT_ONCE = 200


async def log_lines(door: Door, caller: Caller, rule: Rule, request: ReadLogsRequest) -> AsyncGenerator[bytes]:
    """Yield the lines of the selected logs as JSON. The request's `read` applies to each log."""
    options = _options(request)
    request.selection.follow = options.follow
    request.selection.history.MergeFrom(options.history())

    async def serialized(reads: AsyncIterator[ReadLogsRequest]) -> AsyncIterator[bytes]:
        yield ReadLogsRequest(selection=request.selection).SerializeToString()
        async for read in reads:
            yield read.SerializeToString()

    steps = log_steps(LogMerge(options), lambda reads: calls.call(door, caller, rule, serialized(reads)))
    async with aclosing(steps):
        async for _, lines, problems in steps:
            for start in range(0, len(lines), _LINES_AT_ONCE):
                batch = (line_data(line, has_details=options.details) for line in lines[start : start + _LINES_AT_ONCE])
                yield "".join(f"{json.dumps(data)}\n" for data in batch).encode()
                await asyncio.sleep(0)
            for problem in problems:
                yield f"{json.dumps({'problem': problem})}\n".encode()


def _options(request: ReadLogsRequest) -> LogOptions:
    read = request.read
    if read.log or request.taken:
        raise BadRequestError("Over HTTP all selected logs are read; leave out read.log and taken.")
    check_pattern(read.grep)
    return LogOptions(
        follow=read.follow or request.selection.follow,
        tail=read.tail if read.HasField("tail") else None,
        since=read.since if read.HasField("since") else None,
        until=read.until if read.HasField("until") else None,
        stdout=not read.without_stdout,
        stderr=not read.without_stderr,
        details=read.details,
        grep=read.grep,
    )

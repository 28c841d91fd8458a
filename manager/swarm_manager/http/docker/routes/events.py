"""What happens in the cluster, as it happens."""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing

from swarm_api.control_pb2 import WatchMessage, WatchRequest
from swarm_api.events_pb2 import EventFilter, ReadEventsRequest, ReadEventsResponse
from swarm_api.kinds import SERVICE, TASK

from swarm_manager.http.docker.answers import Response, json_line, stream_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.translate.container_events import container_events
from swarm_manager.http.docker.translate.events import EVENT_FILTERS, OBJECT_KINDS, docker_events, is_wanted
from swarm_manager.http.docker.translate.fields import Json

routes = Routes()

_Answer = ReadEventsResponse | WatchMessage


@routes.get(
    "/events",
    differs="Has the events of the whole cluster, and none of images or engines. Those of containers that are not "
    "tasks are sent as they happen, and not kept for `since`.",
)
async def events(call: Call) -> Response:
    """Stream the events that pass the filters."""
    filters = call.filters(*EVENT_FILTERS)
    request = ReadEventsRequest(filter=EventFilter(kinds=[kind.number for kind in (TASK, *OBJECT_KINDS)]))
    if call.text("since") or call.text("until"):
        request.since.FromNanoseconds(call.time_ns("since"))
    if call.text("until"):
        request.until.FromNanoseconds(call.time_ns("until"))

    async def lines() -> AsyncGenerator[bytes]:
        async with (
            call.stream(CONTROL.Watch, WatchRequest(kinds=[TASK.number, SERVICE.number])) as changes,
            call.stream(CONTROL.ReadEvents, request) as recorded,
        ):
            await anext(changes)  # a client that has the headers relies on missing nothing
            async with aclosing(_merged(recorded, changes)) as answers:
                async for answer in answers:
                    yield b"".join(json_line(event) for event in _events_in(answer) if is_wanted(event, filters))

    return await stream_answer(call, lines())


def _events_in(answer: _Answer) -> list[Json]:
    if isinstance(answer, WatchMessage):
        return [event for change in answer.events for event in container_events(change, time.time_ns())]
    return [event for found in answer.events for event in docker_events(found)]


async def _merged(*streams: AsyncIterator[_Answer]) -> AsyncGenerator[_Answer]:
    """Yield the answers as they come, until one of the streams ends."""
    reading = {asyncio.ensure_future(anext(stream, None)): stream for stream in streams}
    try:
        while True:
            done, _ = await asyncio.wait(reading, return_when=asyncio.FIRST_COMPLETED)
            for read in done:
                stream = reading.pop(read)
                if (answer := read.result()) is None:
                    return
                yield answer
                reading[asyncio.ensure_future(anext(stream, None))] = stream
    finally:
        for read in reading:
            read.cancel()

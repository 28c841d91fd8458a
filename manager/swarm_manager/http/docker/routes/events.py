"""What happens in the cluster, as it happens."""

from collections.abc import AsyncGenerator

from swarm_api.events_pb2 import EventFilter, ReadEventsRequest
from swarm_api.kinds import TASK

from swarm_manager.http.docker.answers import Response, json_line, stream_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.translate.events import EVENT_FILTERS, OBJECT_KINDS, docker_events, is_wanted

routes = Routes()


@routes.get("/events", differs="Has the events of the whole cluster, and none of images or engines.")
async def events(call: Call) -> Response:
    """Stream the events that pass the filters."""
    filters = call.filters(*EVENT_FILTERS)
    request = ReadEventsRequest(filter=EventFilter(kinds=[kind.number for kind in (TASK, *OBJECT_KINDS)]))
    if call.text("since") or call.text("until"):
        request.since.FromNanoseconds(call.time_ns("since"))
    if call.text("until"):
        request.until.FromNanoseconds(call.time_ns("until"))

    async def lines() -> AsyncGenerator[bytes]:
        async with call.stream(CONTROL.ReadEvents, request) as answers:
            async for answer in answers:
                shown = (event for found in answer.events for event in docker_events(found))
                yield b"".join(json_line(event) for event in shown if is_wanted(event, filters))

    return await stream_answer(call, lines())

"""What happens in the cluster, as it happens."""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from contextlib import aclosing

import grpc
from swarm_api.control_pb2 import ListRequest, WatchMessage, WatchRequest
from swarm_api.events_pb2 import EventFilter, ReadEventsRequest, ReadEventsResponse
from swarm_api.kinds import NETWORK, SERVICE, TASK, VOLUME

from swarm_manager.http.docker.answers import Response, json_line, stream_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.translate.change_events import change_events
from swarm_manager.http.docker.translate.events import EVENT_FILTERS, OBJECT_KINDS, docker_events, is_wanted
from swarm_manager.http.docker.translate.fields import Json
from swarm_manager.http.docker.translate.networks import engine_networks, network_json
from swarm_manager.rpc.status import StatusError

routes = Routes()

_Answer = ReadEventsResponse | WatchMessage
_WATCHED = (TASK, SERVICE, NETWORK, VOLUME)


@routes.get(
    "/events",
    differs="Has the events of the whole cluster, and none of images or engines. Those of containers that are not "
    "tasks are sent as they happen, and not kept for `since`. A command has its events at its start and, unless it "
    "is detached, at its end, without its arguments; health checks have none.",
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
        watch = WatchRequest(kinds=[kind.number for kind in _WATCHED], merge_missed=True)
        async with call.stream(CONTROL.Watch, watch) as changes:
            start = await anext(changes)  # a client that has the headers relies on missing nothing
            # The watch has caught up with the leader, and ends the answer if this manager is cut off.
            request.stale = not request.HasField("until")
            async with (
                call.stream(CONTROL.ReadEvents, request) as recorded,
                aclosing(_merged(recorded, changes)) as answers,
            ):
                networks = await _networks(call)
                async for answer in answers:
                    if isinstance(answer, WatchMessage):
                        found = _live_events(answer, networks)
                    else:
                        found = _recorded_events(answer, start.version)
                    yield b"".join(json_line(event) for event in found if is_wanted(event, filters))

    return await stream_answer(call, lines())


async def _networks(call: Call) -> dict[str, Json]:
    """Return the networks that the caller may see, by the target that a spec has for them."""
    networks = {network["Name"]: network for network in engine_networks()}
    try:
        listed = await call.ask(CONTROL.ListNetworks, ListRequest())
    except StatusError as error:
        if error.code is not grpc.StatusCode.PERMISSION_DENIED:
            raise
        return networks
    return networks | {network.id: network_json(network) for network in listed.networks}


def _live_events(message: WatchMessage, networks: dict[str, Json]) -> Iterator[Json]:
    """Yield the events of a commit, and keep `networks` up to date."""
    # A container ends before it is destroyed, whatever the order within the commit.
    for change in sorted(message.events, key=lambda change: change.action):
        network = change.object.network
        if change.action == change.ACTION_REMOVE:
            networks.pop(network.id, None)
        elif network.id:
            networks[network.id] = network_json(network)
        yield from change_events(change, networks, time.time_ns())


def _recorded_events(answer: ReadEventsResponse, watched_from: int) -> Iterator[Json]:
    """Yield the events of the history that the watch does not bring."""
    for event in answer.events:
        is_watched = event.kind in (NETWORK.number, VOLUME.number) and event.action in ("create", "remove")
        if not is_watched or event.version <= watched_from:
            yield from docker_events(event)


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

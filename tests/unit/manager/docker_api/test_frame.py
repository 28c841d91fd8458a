"""What holds for all routes of Docker's API: versions, bodies, filters, streams and hijacked connections."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator

import aiohttp
import pytest
from swarm_api.control_pb2 import WatchMessage, WatchRequest
from swarm_manager.errors import BadRequestError, UnavailableError
from swarm_manager.http.docker.answers import Response, json_answer, stream_answer
from swarm_manager.http.docker.call import MAX_JSON_BYTES, Call
from swarm_manager.http.docker.hijack import RawStream, hijack
from swarm_manager.http.docker.routing import Route, Routes
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.translate.filters import Filters
from swarm_manager.http.docker.translate.times import format_ns, parse_time_ns

from tests.unit.manager.docker_api.served import Api, serving

UPGRADE = b"POST /count HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 2\r\n\r\n{}"
routes = Routes()


@routes.post("/memory")
async def memory(call: Call) -> Response:
    body = await call.body()
    return json_answer([body.child("HostConfig").integer("Memory"), *body.warnings()])


@routes.get("/watch")
async def watch(call: Call) -> Response:
    async def chunks() -> AsyncGenerator[bytes]:
        async with call.stream(CONTROL.Watch, WatchRequest()) as answers:
            async for _ in answers:
                yield b""

    return await stream_answer(call, chunks())


@routes.post("/count")
async def count(call: Call) -> Response:
    async def talk(stream: RawStream) -> None:
        await stream.write(b"%d" % sum([len(chunk) async for chunk in stream.chunks()]))

    await call.body()
    return await hijack(call, talk)


async def test_versions_are_negotiated(api: Api) -> None:
    async with api.client.head("/_ping") as response:
        newest = response.headers["Api-Version"]
    for prefix in ("", "/v1.24", f"/v{newest}"):
        assert (await api.ok("GET", f"{prefix}/info"))["Swarm"]["ControlAvailable"]
    for version, words in (("1.99", "too new"), ("1.9", "too old"), ("1..2", "not an API version")):
        status, answer = await api.send("GET", f"/v{version}/version")
        assert (status, words in answer["message"]) == (400, True)


async def test_fields_without_effect_are_named() -> None:
    body = {"hostconfig": {"MEMORY": 5, "New": 1, "Zero": {"Size": [0, 0]}}, "Other": "x", "Null": None}
    async with serving(routes.declared) as api:
        assert await api.ok("POST", "/memory", body) == [5, "Raftswarm ignores Other, HostConfig.New."]


async def test_bad_bodies_get_a_sentence() -> None:
    wrong_values = (b'{"HostConfig": {"Memory": %b}}' % value for value in (b"-1", b"true", b'"1"', b"NaN", b"9" * 30))
    async with serving(routes.declared) as api:
        for body in (b"{", b"[]", b"[" * 100_000, b"\xff", b'{"a": "\\ud800"}', *wrong_values):
            async with api.client.post("/memory", data=body) as response:
                assert (response.status, list(await response.json())) == (400, ["message"]), body[:50]
        reader, writer = await asyncio.open_unix_connection(api.socket)
        writer.write(b"POST /memory HTTP/1.1\r\nHost: d\r\nContent-Length: %d\r\n\r\n" % (MAX_JSON_BYTES + 1))
        assert b" 413 " in await reader.readline()
        writer.close()


async def test_a_stream_sends_its_headers_at_once_and_breaks_visibly() -> None:
    fails = asyncio.Event()

    async def servicer(_: WatchRequest) -> AsyncIterator[WatchMessage]:
        if not fails.is_set():
            yield WatchMessage()
        await fails.wait()
        raise UnavailableError("no leader")

    async with serving(routes.declared) as api:
        api.handlers["/swarm.v1.Control/Watch"] = servicer
        async with api.client.get("/watch") as response:
            fails.set()
            with pytest.raises(aiohttp.ClientPayloadError):
                await response.read()
        assert await api.send("GET", "/watch") == (503, {"message": "No leader."})


async def test_a_hijacked_connection_answers_after_the_end_of_its_input() -> None:
    async with serving(routes.declared) as api:
        reader, writer = await asyncio.open_unix_connection(api.socket)
        writer.write(UPGRADE)
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101 ")
        writer.write(bytes(3_000_000))
        writer.write_eof()
        assert await reader.read() == b"3000000"
        writer.close()


@pytest.mark.long
async def test_a_silent_hijacked_stream_ends_when_its_client_has_gone() -> None:
    ended = asyncio.Event()

    async def talk(_: RawStream) -> None:
        try:
            await asyncio.Future()
        finally:
            ended.set()

    async with serving([Route("POST", "/count", lambda call: hijack(call, talk), "")]) as api:
        reader, writer = await asyncio.open_unix_connection(api.socket)
        writer.write(UPGRADE)
        await reader.readuntil(b"\r\n\r\n")
        writer.close()
        await asyncio.wait_for(ended.wait(), 60)


@pytest.mark.parametrize("labels", ['["a", "b=1"]', '{"a": true, "b=1": true}'])
def test_filters_have_two_forms(labels: str) -> None:
    filters = Filters(f'{{"label": {labels}, "name": ["^w", "x"]}}', ["label", "name", "id"])
    assert [filters.labels({"a": "", "b": value}) for value in "12"] == [True, False]
    assert [filters.searches("name", name) for name in ("web", "new")] == [True, False]
    assert filters.begins("id", "any")


@pytest.mark.parametrize("text", ["{", "[1]", '{"name": "a"}', '{"name": [1]}', '{"other": ["a"]}', '{"name": ["("]}'])
def test_bad_filters_are_refused(text: str) -> None:
    with pytest.raises(BadRequestError, match="filter"):
        Filters(text, ["name"]).searches("name", "web")


@pytest.mark.parametrize("text", ["60.5", "1970-01-01T01:01:00.5+01:00", "1m"])
def test_times(text: str) -> None:
    assert format_ns(parse_time_ns(text, 120_500_000_000)) == "1970-01-01T00:01:00.500000000Z"

"""The JSON API: the form of requests and answers, errors, and streams."""

import asyncio
import io
import json
import threading
from collections.abc import AsyncIterator
from typing import Any

import pytest
from swarm_api.containers_pb2 import LogChunk, LogEnd, LogSource, LogSources, ReadLogsRequest, ReadLogsResponse
from swarm_api.control_pb2 import CreateConfigRequest, CreateServiceRequest, ListNodesResponse, UpdateClusterRequest
from swarm_api.text.plain_data import to_data
from swarm_manager.errors import BadRequestError, UnavailableError
from swarm_manager.http.gateway import json_messages
from swarm_manager.http.gateway.json_api import MAX_REQUEST_BYTES
from swarm_manager.http.gateway.json_messages import json_line
from swarm_manager.http.gateway.request_data import from_data

from tests.unit.manager.gateway.loopback import TOKEN, Gateway
from tests.unit.manager.stores import node

pytestmark = pytest.mark.long
CONFIG = {"spec": {"annotations": {"name": "motd", "labels": {"by": "Zoë"}}, "data": "aGk="}}


async def lines_of(gateway: Gateway, method: str, request: object) -> list[Any]:
    async with gateway.client.post(f"{gateway.url}/api/v1/{method}", json=request, headers=TOKEN) as response:
        assert (response.status, response.content_type) == (200, "application/x-ndjson")
        return [json.loads(line) async for line in response.content]


async def test_answers_have_the_form_of_the_command_lines_json() -> None:
    answer = ListNodesResponse(nodes=[node("a"), node("b")])
    assert await json_line(ListNodesResponse, answer.SerializeToString()) == f"{json.dumps(to_data(answer))}\n".encode()


async def test_an_answer_can_be_changed_and_sent_back(gateway: Gateway) -> None:
    service = gateway.store.snapshot.services["service1"]
    assert from_data(to_data(service), type(service)) == service
    spec = (await gateway.call("Control/GetCluster"))[1]["cluster"]["spec"]
    spec |= {"policy": "restricted", "orphan_after": "90s"}
    status, answer = await gateway.call("Control/UpdateCluster", {"spec": spec})
    assert (status, answer["cluster"]["spec"]) == (200, spec)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
async def test_a_write_in_any_encoding(gateway: Gateway, encoding: str) -> None:
    body = (json.dumps(CONFIG, ensure_ascii=False) + "\r\n").encode(encoding)
    _, answer = await gateway.call("Control/CreateConfig", data=body)
    spec = gateway.store.snapshot.configs[answer["config"]["id"]].spec
    assert (spec.data, spec.annotations.labels["by"]) == (b"hi", "Zoë")
    assert (await gateway.call("Control/CreateConfig", data=body))[0] == 409


@pytest.mark.parametrize(
    ("kind", "spec", "refusal"),
    [
        (CreateConfigRequest, [], "spec must be an object"),
        (CreateConfigRequest, {"anotations": {}}, "spec has no field 'anotations'.*annotations"),
        (CreateConfigRequest, {"\ud800": 1}, "spec has no field"),
        (CreateConfigRequest, {"data": "hello!"}, "data must be a string in base64"),
        (CreateConfigRequest, {"annotations": {"name": "\ud800"}}, "not Unicode"),
        (CreateConfigRequest, {"annotations": {"labels": {"a": 1}}}, r"labels\['a'\] must be a string"),
        (CreateServiceRequest, {"replicated": {"replicas": -1}}, "out of range"),
        (CreateServiceRequest, {"replicated": {"replicas": True}}, "must be a whole number"),
        (CreateServiceRequest, {"replicated": {}, "replicated_job": {}}, "exclude each other"),
        (UpdateClusterRequest, {"policy": "lax"}, "must be one of baseline, "),
        (UpdateClusterRequest, {"orphan_after": 5}, 'such as "90s"'),
        (UpdateClusterRequest, {"orphan_after": "1h"}, 'such as "90s"'),
        (UpdateClusterRequest, {"bind_roots": "/srv"}, "must be a list"),
    ],
)
def test_a_wrong_field_is_named(kind: Any, spec: object, refusal: str) -> None:
    with pytest.raises(BadRequestError, match=refusal):
        from_data({"spec": spec}, kind)


async def test_large_requests_share_one_thread_of_their_own(gateway: Gateway, monkeypatch: pytest.MonkeyPatch) -> None:
    threads = []

    def convert(data: object, kind: Any) -> Any:
        threads.append(threading.current_thread().name)
        return from_data(data, kind)

    monkeypatch.setattr(json_messages, "from_data", convert)
    await asyncio.gather(*(gateway.call("Control/GetCluster", data=b"{}".ljust(100_000)) for _ in range(4)))
    assert threads == ["json_0"] * 4


async def test_each_refusal_has_its_status(gateway: Gateway) -> None:
    async def refusal(method: str, **options: Any) -> tuple[int, str]:
        status, body = await gateway.call(method, **options)
        return status, body["code"]

    for headers in ({}, {"Authorization": "Bearer bad"}):
        assert await refusal("Control/GetInfo", headers=headers) == (401, "UNAUTHENTICATED")
    for body in (b"{", b"\xff\xff\xff", b"[" * 100_000, b"null"):
        assert await refusal("Control/GetInfo", data=body) == (400, "INVALID_ARGUMENT")
    for chunked in (None, True):
        body = io.BytesIO(bytes(MAX_REQUEST_BYTES + 1))
        assert await refusal("Control/GetInfo", data=body, chunked=chunked) == (413, "INVALID_ARGUMENT")
    assert await refusal("Control/GetService", json={"id": "nothing"}) == (404, "NOT_FOUND")
    assert await refusal(
        "Containers/ReadLogs", json={"selection": {"services": ["nothing"]}, "read": {"grep": "("}}
    ) == (400, "INVALID_ARGUMENT")
    assert await refusal("Containers/ReadLogs", json={"selection": {"services": ["nothing"]}}) == (404, "NOT_FOUND")
    assert await refusal("Control/Nothing") == await refusal("Control") == (404, "UNIMPLEMENTED")
    assert await refusal("Dispatcher/Session") == (403, "PERMISSION_DENIED")
    gateway.logins.error = UnavailableError("no quorum")
    assert await refusal("Control/GetInfo") == (503, "UNAVAILABLE")
    gateway.logins.error = KeyError("private")
    status, answer = await gateway.call("Control/GetInfo")
    assert status == 500
    assert "private" not in str(answer)


async def test_a_stream_that_breaks_says_so_in_its_last_line(gateway: Gateway) -> None:
    async def watch(_: object) -> AsyncIterator[bytes]:
        yield b""
        raise UnavailableError("the leader is gone")

    gateway.handlers["/swarm.v1.Control/Watch"] = watch
    _, last = await lines_of(gateway, "Control/Watch", {})
    assert last == {"error": {"code": "UNAVAILABLE", "message": "The leader is gone."}}


async def test_a_stream_ends_when_its_client_goes(gateway: Gateway) -> None:
    ended = asyncio.Event()

    async def watch(_: object) -> AsyncIterator[bytes]:
        try:
            yield b""
            await asyncio.Future()
        finally:
            ended.set()

    gateway.handlers["/swarm.v1.Control/Watch"] = watch
    async with gateway.client.post(f"{gateway.url}/api/v1/Control/Watch", headers=TOKEN) as response:
        assert await response.content.readline()
    await ended.wait()


async def test_one_request_reads_all_logs_in_order(gateway: Gateway) -> None:
    async def read_logs(requests: AsyncIterator[ReadLogsRequest]) -> AsyncIterator[ReadLogsResponse]:
        assert (await anext(requests)).selection.services == ["web"]
        yield ReadLogsResponse(sources=LogSources(sources=[LogSource(id="2"), LogSource(id="1")], complete=True))
        async for request in requests:
            if log := request.read.log:
                line = f"2026-01-01T00:00:0{log}.000000000Z {request.read.grep} {request.read.tail}\n".encode()
                yield ReadLogsResponse(chunk=LogChunk(log=log, frames=b"\1" + len(line).to_bytes(7) + line))
                yield ReadLogsResponse(end=LogEnd(log=log))

    gateway.handlers["/swarm.v1.Containers/ReadLogs"] = read_logs
    lines = await lines_of(
        gateway, "Containers/ReadLogs", {"selection": {"services": ["web"]}, "read": {"tail": 7, "grep": "tail"}}
    )
    assert [(line["task"], line["text"]) for line in lines] == [("1", "tail 7"), ("2", "tail 7")]

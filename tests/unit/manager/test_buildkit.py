"""Calls to BuildKit, through the manager's servicer and a real worker, to an engine whose builds never end."""

import asyncio
import tempfile
from contextlib import aclosing
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from swarm_api.buildkit_pb2 import GatewaySolve, Solve
from swarm_api.builds_pb2 import BuildKitCall, CallBuildKitRequest
from swarm_api.naming import BUILDER_LABEL
from swarm_manager.errors import BadRequestError, DeniedError, RefusedError
from swarm_manager.http.docker.grpc_connection import serve_grpc
from swarm_manager.http.docker.hijack import hijack
from swarm_manager.relay.buildkit_calls import GATEWAY_SOLVE, SOLVE
from swarm_manager.relay.builds import BuildRpcs
from swarm_manager.rpc.auth import LOCAL_ADMIN, USER, Caller, set_caller
from swarm_manager.rpc.open_streams import OpenStreams
from swarm_manager.rpc.status import StatusError
from swarm_worker.rpc import builds as worker_builds

from tests.unit.manager.stores import cluster, furnished, node
from tests.unit.manager.test_permitted import person
from tests.unit.nodes_with_volumes import Node, NodesWithVolumes

RESERVED = {"name": f"web,web:sha256-{'a' * 64}"}


class Builder(Node):
    def __init__(self, folder):
        super().__init__("w1", folder)
        self.received = asyncio.Queue()
        self.store = furnished(cluster(), node("w1"), person("otto", "operator"), person("dora", "deployer@shop"))
        nodes = NodesWithVolumes()
        nodes["w1"] = self
        self._manager = BuildRpcs(self.store, nodes, lambda _: asyncio.sleep(0))
        self.calls = []

    def call(self, method, message, client_id="", caller=LOCAL_ADMIN):
        async def requests():
            yield CallBuildKitRequest(start=BuildKitCall(service="docker", method=method, client_id=client_id))
            yield CallBuildKitRequest(message=message.SerializeToString())

        async def run():
            set_caller(caller, "CallBuildKit")
            with OpenStreams(None).entered(caller, None):
                async with aclosing(self._manager.CallBuildKit(requests())) as answers:
                    return await anext(answers)

        self.calls.append(asyncio.create_task(run()))
        return self.calls[-1]

    async def _answer(self, request):
        if request.path.endswith("/grpc"):
            return await hijack(SimpleNamespace(request=request), partial(serve_grpc, self._hang))
        return await super()._answer(request)

    async def _hang(self, _method, messages, _context):
        async for message in messages:
            self.received.put_nowait(message)
        await asyncio.Future()


@pytest.fixture
async def builder():
    with tempfile.TemporaryDirectory() as folder:  # pytest's paths are too long for a socket
        builder = Builder(Path(folder))
        await builder.start()
        yield builder
        for call in builder.calls:
            call.cancel()
        await asyncio.wait(builder.calls)
        await builder.stop()


@pytest.mark.parametrize(("user", "advice"), [("otto", "DOCKER_BUILDKIT=0"), ("dora", "swarm-cli up --build")])
async def test_a_user_under_a_policy_learns_another_way(builder, user, advice):
    with pytest.raises(DeniedError, match=advice):
        await builder.call(SOLVE, Solve(), caller=Caller(USER, user, fingerprint="hers", proof=b"a certificate"))


@pytest.mark.parametrize(
    ("method", "solve"),
    [
        (SOLVE, Solve(exporters=[{"type": "local"}, {"type": "image", "attributes": RESERVED}])),
        (SOLVE, Solve(legacy_exporter="moby", legacy_attributes=RESERVED, is_internal=True)),
        (SOLVE, Solve(legacy_exporter="moby", legacy_attributes={"name": "*"})),
        (SOLVE.removeprefix("/"), Solve(legacy_exporter="moby", legacy_attributes=RESERVED)),
    ],
)
async def test_no_form_of_a_request_gets_a_reserved_name(builder, method, solve):
    with pytest.raises(BadRequestError):
        await builder.call(method, solve)


@pytest.mark.parametrize(
    ("limit", "value", "why"), [("BUILD_TIMEOUT_S", 0.1, "took more"), ("BUILD_DISK_RESERVE_BYTES", 2**60, "disk")]
)
async def test_a_build_ends_at_a_limit(builder, monkeypatch, limit, value, why):
    monkeypatch.setattr(worker_builds, limit, value)
    with pytest.raises(StatusError, match=why):
        await builder.call(SOLVE, Solve())


async def test_a_third_client_waits_while_the_others_add_targets(builder):
    def build(client):
        return builder.call(GATEWAY_SOLVE, GatewaySolve(options={"client": client}), client)

    async def next_client():
        return GatewaySolve.FromString(await builder.received.get()).options["client"]

    first = build("first")
    build("second")
    assert {await next_client(), await next_client()} == {"first", "second"}
    build("third")
    for _ in range(3):
        build("second")
        assert await next_client() == "second"
    first.cancel()
    assert await next_client() == "third"


async def test_a_build_stays_on_its_node_when_another_becomes_the_builder(builder):
    builder.call(SOLVE, Solve())
    await builder.received.get()
    labelled = node("w2")
    labelled.spec.annotations.labels[BUILDER_LABEL] = "true"
    builder.store.put(labelled)
    builder.call(GATEWAY_SOLVE, GatewaySolve(returns_result=True))
    assert GatewaySolve.FromString(await builder.received.get()).returns_result
    with pytest.raises(RefusedError, match="cannot build"):
        await builder.call(SOLVE, Solve())

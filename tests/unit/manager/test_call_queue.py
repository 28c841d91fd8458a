"""The queue in which gRPC keeps the calls that a busy manager has not taken yet."""

import contextlib

import grpc
import pytest
from swarm_manager.server import _SERVER_OPTIONS

pytestmark = pytest.mark.long

CONNECTIONS, CALLS_OF_EACH = 8, 250


async def test_the_calls_of_a_large_cluster_wait_for_their_turn():
    async def answer(request, _context):
        return request

    handler = grpc.method_handlers_generic_handler("Busy", {"Ask": grpc.unary_unary_rpc_method_handler(answer)})
    server = grpc.aio.server(handlers=[handler], options=_SERVER_OPTIONS)
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    await server.start()
    async with contextlib.AsyncExitStack() as closing:
        closing.push_async_callback(server.stop, None)
        calls = []
        for _ in range(CONNECTIONS):
            channel = grpc.aio.insecure_channel(address, [("grpc.use_local_subchannel_pool", 1)])
            await closing.enter_async_context(channel)
            calls += [channel.unary_unary("/Busy/Ask")(b"") for _ in range(CALLS_OF_EACH)]
        assert {await call.code() for call in calls} == {grpc.StatusCode.OK}

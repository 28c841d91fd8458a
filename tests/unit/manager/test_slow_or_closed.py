"""A manager's call over a real connection, to a port that is slow and to ports that are closed."""

import asyncio
import socket

import grpc
import pytest
from swarm_api.raft_pb2 import ExchangeReportsRequest
from swarm_manager.membership.report_exchange import BusyError, call_member, connection_lasts
from swarm_manager.store.interface import MemberStatus

MEMBER = MemberStatus("m2", "127.0.0.1:2378", voter=True, reachable=True)


class OneChannel:
    def __init__(self, channel):
        self._channel = channel

    def channel(self, address):
        return self._channel


class NeverAnswers(grpc.GenericRpcHandler):
    def service(self, details):
        return grpc.unary_unary_rpc_method_handler(self._wait)

    async def _wait(self, request, context):
        await asyncio.Event().wait()


@pytest.fixture
async def busy():
    """A server that answers no call, and a channel that is connected to it."""
    server = grpc.aio.server(handlers=[NeverAnswers()])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
        await channel.channel_ready()
        yield server, channel
    await server.stop(None)


async def test_a_port_whose_connection_lasts_is_busy(busy):
    _, channel = busy
    with pytest.raises(BusyError):
        await call_member(OneChannel(channel), MEMBER, ExchangeReportsRequest())


async def test_a_connection_that_breaks_has_not_lasted(busy):
    server, channel = busy
    lasts = asyncio.create_task(connection_lasts(channel, 60))
    await server.stop(None)
    assert not await lasts


async def test_a_port_to_which_no_connection_is_made_is_closed():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        async with grpc.aio.insecure_channel(f"127.0.0.1:{closed.getsockname()[1]}") as channel:
            with pytest.raises(TimeoutError):
                await call_member(OneChannel(channel), MEMBER, ExchangeReportsRequest())

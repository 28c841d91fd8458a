"""Transfers between two nodes on loopback, over the mutual TLS of real ones."""

import asyncio
import random
from collections.abc import AsyncGenerator, AsyncIterator, Generator
from typing import Any

import grpc
import pytest
from swarm_api.security.identity import ROLE_SERVER, ROLE_WORKER
from swarm_api.transfers_pb2 import ReadTransferRequest, TransferChunk, TransferSource
from swarm_api.transfers_pb2_grpc import TransfersServicer, add_TransfersServicer_to_server
from swarm_worker.errors import CallError
from swarm_worker.transfers.service import Transfers

from tests.unit.worker.fake_ca import FakeCa

DATA = random.Random(1).randbytes(5000)
CA = FakeCa()


def pieces(_part: str, offset: int) -> Generator[bytes, None, None]:
    yield from (DATA[at : at + 1000] for at in range(offset, len(DATA), 1000))


class BadRelay(TransfersServicer):
    """A manager that breaks each call at its third chunk."""

    def __init__(self) -> None:
        self.address = ""
        self.offsets: list[int] = []

    async def ReadTransfer(self, request: ReadTransferRequest, context: Any) -> AsyncIterator[TransferChunk]:  # noqa: N802
        self.offsets.append(request.offset)
        for number, data in enumerate(pieces("", request.offset)):
            if number == 2:
                await context.abort(grpc.StatusCode.UNAVAILABLE, "Lost node a.")
            yield TransferChunk(data=data)


@pytest.fixture
async def relay() -> AsyncGenerator[BadRelay, None]:
    server, servicer, own = grpc.aio.server(), BadRelay(), CA.credentials("m", ROLE_SERVER)
    add_TransfersServicer_to_server(servicer, server)
    port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([(own.key_pem, own.certificate_pem)]))
    servicer.address = f"127.0.0.1:{port}"
    await server.start()
    yield servicer
    await server.stop(None)


def node(node_id: str, relay: BadRelay) -> Transfers:
    credentials = CA.credentials(node_id, ROLE_WORKER)
    return Transfers(lambda: credentials, lambda: [relay.address])


async def read(reader: Transfers, source: TransferSource, offset: int = 0) -> bytes:
    source.node_id, source.host = "a", "127.0.0.1"
    return b"".join([data async for data in reader.read(source, "", offset)])


async def test_only_the_node_that_an_offer_is_for_reads_it_and_only_while_it_stands(relay: BadRelay) -> None:
    sender = node("a", relay)
    async with sender.offer("c", pieces):
        async with sender.offer("b", pieces) as source:
            assert await read(node("b", relay), source, 1500) == DATA[1500:]
            with pytest.raises(CallError, match="does not offer"):
                await read(node("c", relay), source)
        with pytest.raises(CallError, match="does not offer"):
            await read(node("b", relay), source)


@pytest.mark.long
async def test_an_impostor_is_not_asked_and_a_relay_resumes_after_breaks(relay: BadRelay) -> None:
    async with node("impostor", relay).offer("b", pieces) as source:
        assert await read(node("b", relay), source) == DATA
    assert relay.offsets == [0, 2000, 4000]


async def test_all_streams_together_keep_the_rate(monkeypatch: pytest.MonkeyPatch) -> None:
    waits_s: list[float] = []

    async def wait(seconds: float) -> None:
        waits_s.append(seconds)

    credentials = CA.credentials("a", ROLE_WORKER)
    sender = Transfers(lambda: credentials, list, bytes_per_s=1)
    async with sender.offer("b", pieces) as source:
        monkeypatch.setattr(asyncio, "sleep", wait)
        request = ReadTransferRequest(ticket=source.ticket, reader_id="b")
        for _ in range(2):
            assert b"".join([one.data async for one in sender.ReadTransfer(request)]) == DATA
    assert [round(seconds, -3) for seconds in waits_s] == list(range(0, 2 * len(DATA), 1000))

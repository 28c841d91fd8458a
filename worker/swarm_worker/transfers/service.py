"""Both ends of a node's transfers; the reading one is here."""

import asyncio
import itertools
import time
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import aclosing

import grpc
import structlog
from swarm_api.addresses import join_address
from swarm_api.client.manager_channel import is_retried
from swarm_api.security.identity import NodeCredentials
from swarm_api.streams.heap import reuse_large_buffers
from swarm_api.transfers_pb2 import ReadTransferRequest, TransferChunk, TransferSource
from swarm_api.transfers_pb2_grpc import TransfersStub

from swarm_worker.errors import CallError
from swarm_worker.manager_link.channels import open_peer_channel, open_tunnel_channel, reason_of
from swarm_worker.transfers.sender import Sender

RETRY_FOR_S = 15.0  # without progress; managers elect a leader well within that
SILENCE_TIMEOUT_S = 300.0  # of a sender that answers pings: it may be busy with others, or wait for its engine
_RETRY_DELAY_S = 0.2
_AVOID_FOR_S = 60.0  # the direct way to a node after it failed: behind a firewall, each attempt takes seconds

log = structlog.get_logger(__name__)


class _InterruptedError(Exception):
    """A stream broke, and another one may continue it."""


class Transfers(Sender):
    """Offers to other nodes, and reads what they offer."""

    def __init__(
        self, credentials: Callable[[], NodeCredentials], managers: Callable[[], Sequence[str]], bytes_per_s: float = 0
    ) -> None:
        """`managers` returns their addresses; `bytes_per_s` limits what this node sends."""
        super().__init__(credentials, bytes_per_s)
        self._own = credentials
        self._managers = managers
        self._avoided_until: dict[str, float] = {}  # by node

    async def read(self, source: TransferSource, part: str = "", offset: int = 0) -> AsyncGenerator[bytes, None]:
        """The bytes of a part from the offset on, each once and in order, however often a connection breaks.

        They are what the sender read; whether that is right, and not too much, is for the caller to check.
        CallError: the sender refuses, or no way led to it for `RETRY_FOR_S`.
        """
        reuse_large_buffers()
        request = ReadTransferRequest(node_id=source.node_id, ticket=source.ticket, part=part, offset=offset)
        give_up_at = None
        for channel in self._channels_to(source):
            try:
                async with channel, aclosing(_data_of(channel, request)) as pieces:
                    async for data in pieces:
                        request.offset += len(data)
                        give_up_at = None if data else give_up_at
                        yield data
            except _InterruptedError as error:
                log.info("transfer interrupted", node=source.node, offset=request.offset, reason=str(error))
                give_up_at = give_up_at or time.monotonic() + RETRY_FOR_S
                if time.monotonic() >= give_up_at:
                    raise CallError(grpc.StatusCode.UNAVAILABLE, f"Lost node {source.node}: {error}.") from error
                await asyncio.sleep(_RETRY_DELAY_S)
            else:
                return

    def _channels_to(self, source: TransferSource) -> Iterator[grpc.aio.Channel]:
        """A channel for each attempt: to the sender, then to one manager after the other."""
        if source.port and self._avoided_until.get(source.node_id, 0) <= time.monotonic():
            yield open_peer_channel(join_address(source.host, source.port), source.node_id, self._own())
            self._avoided_until[source.node_id] = time.monotonic() + _AVOID_FOR_S
        for attempt in itertools.count():
            managers = self._managers()
            yield open_tunnel_channel(managers[attempt % len(managers)], self._own())


async def _data_of(channel: grpc.aio.Channel, request: ReadTransferRequest) -> AsyncGenerator[bytes, None]:
    """The data of one call."""
    call = TransfersStub(channel).ReadTransfer(request)
    try:
        while True:
            async with asyncio.timeout(SILENCE_TIMEOUT_S):
                chunk = await call.read()
            if not isinstance(chunk, TransferChunk):
                return
            yield chunk.data
    except TimeoutError:
        raise CallError(grpc.StatusCode.UNAVAILABLE, f"The node sent nothing for {SILENCE_TIMEOUT_S:.0f} s.") from None
    except grpc.aio.AioRpcError as error:
        if is_retried(error):
            raise _InterruptedError(reason_of(error)) from error
        raise CallError(error.code(), f"{reason_of(error)}.") from error

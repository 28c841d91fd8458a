"""Asks the leader what the cluster loses with this node, which a user on a worker cannot ask directly."""

import asyncio
from contextlib import suppress

import grpc
from swarm_api.dispatcher_pb2_grpc import DispatcherStub
from swarm_api.types_pb2 import PreviewLeaveRequest, PreviewLeaveResponse

from swarm_worker.manager_link.channels import open_channel
from swarm_worker.node.addresses import dial_address
from swarm_worker.node.identity import NodeIdentity

_TIMEOUT_S = 3.0


async def preview_leave(identity: NodeIdentity) -> PreviewLeaveResponse:
    """Return the leader's warnings, or one that says that there is no answer."""
    answers = await asyncio.gather(*(_ask(address, identity) for address in identity.manager_addresses()))
    unknown = PreviewLeaveResponse(warnings=["No manager can say which volumes and services depend on this node."])
    return next((answer for answer in answers if answer is not None), unknown)


async def _ask(address: str, identity: NodeIdentity) -> PreviewLeaveResponse | None:
    async with open_channel(dial_address(identity.node, address), identity.credentials) as channel:
        with suppress(grpc.aio.AioRpcError):
            return await DispatcherStub(channel).PreviewLeave(PreviewLeaveRequest(), timeout=_TIMEOUT_S)
    return None

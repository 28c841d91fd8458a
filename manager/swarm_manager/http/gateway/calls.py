"""Makes a call of any of the four kinds at the door."""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from functools import partial

import grpc

from swarm_manager.errors import BadRequestError
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.door import Door, Request
from swarm_manager.rpc.permissions import Rule
from swarm_manager.rpc.status import StatusError


def rule_of(door: Door, method: str) -> Rule:
    """Return the rule of the RPC with this gRPC path. Raise StatusError when there is no such RPC."""
    if method not in door.rules:
        raise StatusError(grpc.StatusCode.UNIMPLEMENTED, f"This manager has no method {method[:200]!r}.")
    return door.rules[method]


async def call(door: Door, caller: Caller, rule: Rule, requests: AsyncIterator[bytes]) -> AsyncGenerator[bytes]:
    """Yield the call's answers. The door wants one task to take them all, and to make no other call."""
    request: Request
    if rule.request_streams:
        request = await door.receive_stream(caller, rule.path, requests)
    else:
        caller, request = await door.receive(caller, rule.path, partial(_first, requests))
    if not rule.response_streams:
        yield await door.handle(caller, rule.path, request)
        return
    async with aclosing(door.stream(caller, rule.path, request)) as answers:
        async for answer in answers:
            yield answer


async def _first(requests: AsyncIterator[bytes]) -> bytes:
    async for request in requests:
        return request
    raise BadRequestError("The call has no request.")

"""The first request of a stream, which says what the call is about."""

from collections.abc import AsyncIterator
from typing import TypeVar

from google.protobuf.field_mask_pb2 import FieldMask
from google.protobuf.message import Message

from swarm_manager.errors import BadRequestError

M = TypeVar("M", bound=Message)


async def split_first(requests: AsyncIterator[M], *payload: str) -> tuple[M, AsyncIterator[M]]:
    """Return the first request and the others.

    Nodes take the fields named in `payload` only from later requests. A caller who sends everything at once, as with
    grpcurl or the JSON API, has them moved into a second request.
    """
    first = await anext(requests, None)
    if first is None:
        raise BadRequestError("the call has no request")
    early = [field.name for field, _ in first.ListFields() if field.name in payload]
    if not early:
        return first, requests
    second = type(first)()
    FieldMask(paths=early).MergeMessage(first, second)
    for name in early:
        first.ClearField(name)
    return first, _preceded(second, requests)


async def _preceded(first: M, others: AsyncIterator[M]) -> AsyncIterator[M]:
    yield first
    async for request in others:
        yield request

"""Takes a call that came through a tunnel to the method that has the name of its RPC."""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from typing import Any

from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message_factory import GetMessageClass


async def call_method(
    servicer: object, rpc: MethodDescriptor, requests: AsyncIterator[bytes]
) -> AsyncGenerator[bytes, None]:
    """The serialized answers. The method takes a request or a stream of them, and returns or yields messages.

    What it yields may be serialized already.
    """
    request_type = GetMessageClass(rpc.input_type)
    messages = (request_type.FromString(raw) async for raw in requests)
    request: Any = messages if rpc.client_streaming else await anext(messages)
    method = getattr(servicer, rpc.name)
    if rpc.server_streaming:
        async with aclosing(method(request)) as answers:
            async for message in answers:
                yield message if isinstance(message, bytes) else message.SerializeToString()
    else:
        yield (await method(request)).SerializeToString()

"""Messages as JSON, in the form that `swarm-cli --format json` prints."""

import asyncio
import json
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from typing import TypeVar

from aiohttp import web
from aiohttp.http import HttpProcessingError
from google.protobuf.message import Message
from swarm_api.text.plain_data import to_data

from swarm_manager.errors import BadRequestError
from swarm_manager.http.gateway.request_data import from_data

M = TypeVar("M", bound=Message)

_BODY_TIMEOUT_S = 30.0
_SMALL_BYTES = 16 * 1024  # converting so much does not hold up the event loop
# A large request can take seconds and fifty times its size. So they take turns, and leave the shared threads free.
_PARSER = ThreadPoolExecutor(1, "json")


async def read_message(request: web.Request, kind: type[M], limit_bytes: int) -> M:
    """Return the request's body as a message. An empty body is an empty message."""
    body = await read_body(request, limit_bytes)
    if len(body) <= _SMALL_BYTES:
        return _parse(body, kind)
    return await asyncio.wrap_future(_PARSER.submit(_parse, body, kind))


async def read_body(request: web.Request, limit_bytes: int) -> bytes:
    """Return the request's body. Refuse one that is too large, too slow or cut off."""
    body = bytearray()
    try:
        async with asyncio.timeout(_BODY_TIMEOUT_S):
            while (size_bytes := max(len(body), request.content_length or 0)) <= limit_bytes:
                if not (part := await request.content.readany()):
                    return bytes(body)
                body += part
    except TimeoutError:
        raise web.HTTPRequestTimeout(text=f"The request did not arrive within {_BODY_TIMEOUT_S:g} seconds.") from None
    except (web.RequestPayloadError, HttpProcessingError) as error:
        raise BadRequestError("The request's body is cut off or wrongly encoded.") from error
    text = f"The request is larger than the allowed {limit_bytes // 1024} KiB."
    raise web.HTTPRequestEntityTooLarge(limit_bytes, size_bytes, text=text)


def _parse(body: bytes, kind: type[M]) -> M:
    try:
        return from_data(json.loads(body) if body.strip() else {}, kind)
    except RecursionError:
        raise BadRequestError("The request is nested too deeply.") from None
    except ValueError as error:
        raise BadRequestError(f"The request is not JSON: {error}") from error


def json_response(message: Message, status: int = HTTPStatus.OK) -> web.Response:
    """Return a response with a small message."""
    return web.json_response(text=f"{json.dumps(to_data(message))}\n", status=status)


async def json_line(kind: type[Message], serialized: bytes) -> bytes:
    """Return a message of any size as a line of JSON.

    A list of thousands of tasks takes seconds, so other work gets a turn after each item.
    """
    message = kind.FromString(serialized)
    lists: dict[str, str] = {}
    for field, value in message.ListFields():
        if field.is_repeated and field.message_type and not field.message_type.GetOptions().map_entry:
            items = []
            for item in value:
                items.append(json.dumps(to_data(item)))
                await asyncio.sleep(0)
            lists[field.name] = f"[{', '.join(items)}]"
            message.ClearField(field.name)
    fields = (f'"{name}": {lists.get(name) or json.dumps(value)}' for name, value in to_data(message).items())
    return f"{{{', '.join(fields)}}}\n".encode()

"""Messages as JSON, in the form that `swarm-cli --format json` prints."""

import asyncio
import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from typing import Any, TypeVar

from aiohttp import web
from aiohttp.http import HttpProcessingError
from google.protobuf.message import Message
from swarm_api.text.plain_data import field_data, to_data

from swarm_manager.errors import BadRequestError
from swarm_manager.http.gateway.request_data import from_data
from swarm_manager.rpc.budget import in_turns

M = TypeVar("M", bound=Message)

_BODY_TIMEOUT_S = 30.0
_PIECE_BYTES = 4 * 1024  # of an answer, converted at once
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

    A list of thousands of tasks takes seconds, so it is converted in turns with other calls.
    """
    return "".join([piece async for piece in in_turns(_pieces(kind.FromString(serialized)))]).encode() + b"\n"


def _pieces(message: Message) -> Iterator[str]:
    """Yield the JSON of `to_data` in pieces, each of which is quick to make."""
    if message.ByteSize() <= _PIECE_BYTES:
        yield json.dumps(to_data(message))
        return
    fields = [field for field in message.DESCRIPTOR.fields if not field.has_presence or message.HasField(field.name)]
    yield "{"
    for number, field in enumerate(fields):
        yield f'{", " if number else ""}"{field.name}": '
        yield from _pieces_of_field(field, getattr(message, field.name))
    yield "}"


def _pieces_of_field(field: Any, value: Any) -> Iterator[str]:
    kind = field.message_type
    is_map = kind is not None and kind.GetOptions().map_entry
    if kind is None or (is_map and kind.fields_by_name["value"].message_type is None):
        yield json.dumps(field_data(field, value))
    elif is_map:
        yield "{"
        for number, key in enumerate(sorted(value)):
            yield f"{', ' if number else ''}{json.dumps(str(key))}: "
            yield from _pieces(value[key])
        yield "}"
    elif field.is_repeated:
        yield "["
        for number, item in enumerate(value):
            yield ", " if number else ""
            yield from _pieces(item)
        yield "]"
    else:
        yield from _pieces(value)

"""Answers in the forms of Docker's API: JSON, errors, and streams."""

import json
import struct
from collections.abc import AsyncGenerator, Iterable, Mapping
from contextlib import aclosing
from http import HTTPStatus

from aiohttp import web

from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.errors import DockerError
from swarm_manager.http.docker.translate.fields import Json
from swarm_manager.http.gateway.statuses import HTTP_STATUSES, call_status

Response = web.StreamResponse

JSON = "application/json"
TAR = "application/x-tar"
RAW_STREAM = "application/vnd.docker.raw-stream"
MULTIPLEXED_STREAM = "application/vnd.docker.multiplexed-stream"
STDOUT, STDERR, SYSTEM_ERROR = 1, 2, 3  # a client fails with the text of the last
_STATUSES = HTTP_STATUSES | {"UNIMPLEMENTED": HTTPStatus.NOT_IMPLEMENTED}


def json_line(data: object) -> bytes:
    """Return a value as one line of JSON."""
    return json.dumps(data, separators=(",", ":")).encode() + b"\n"


def json_answer(data: object, status: int = HTTPStatus.OK) -> Response:
    """Return an answer with a JSON body."""
    return web.Response(body=json_line(data), status=status, content_type=JSON)  # clients accept no charset there


def json_list_answer(items: list[str]) -> Response:
    """Return an answer with a list whose items are JSON already."""
    return web.Response(body=f"[{','.join(items)}]\n".encode(), content_type=JSON)


async def list_answer(call: Call, items: Iterable[Json]) -> Response:
    """Return an answer with a list of any length. Give a generator, so that the items are made in turns too."""
    return json_list_answer([json.dumps(item, separators=(",", ":")) async for item in call.in_turns(items)])


def empty_answer(status: int = HTTPStatus.NO_CONTENT) -> Response:
    """Return an answer without a body."""
    return web.Response(status=status)


def frame(stream: int, data: bytes) -> bytes:
    """Return output of a process that has no terminal, marked with its stream."""
    return struct.pack(">BxxxI", stream, len(data)) + data


def as_docker_error(error: Exception) -> DockerError:
    """Return what a client learns of an error. A bug is logged, and its details stay in the log."""
    while isinstance(error, ExceptionGroup):
        error = error.exceptions[0]
    if isinstance(error, DockerError):
        return error
    if isinstance(error, web.HTTPError):
        return DockerError(error.status, error.text or error.reason)
    if isinstance(error, ConnectionError):
        return DockerError(HTTPStatus.BAD_REQUEST, "The connection was lost.")
    status = call_status(error)
    return DockerError(_STATUSES.get(status.code, HTTPStatus.INTERNAL_SERVER_ERROR), status.message)


async def stream_answer(
    call: Call, chunks: AsyncGenerator[bytes], content_type: str = JSON, headers: Mapping[str, str] | None = None
) -> Response:
    """Send chunks as they come. The headers go with the first one, which may be empty.

    An error before that is the answer. A later one breaks the connection, so that no client takes a part for the whole.
    """
    response = web.StreamResponse(headers={"Content-Type": content_type, **(headers or {})})
    async with aclosing(chunks):
        async for chunk in chunks:
            await response.prepare(call.request)
            if chunk:
                await response.write(chunk)
    return response


async def progress_answer(call: Call, messages: AsyncGenerator[Json]) -> Response:
    """Send the messages of a pull, load or build. An error after the first one is the last message."""

    async def lines() -> AsyncGenerator[bytes]:
        has_begun = False
        try:
            async with aclosing(messages):
                async for message in messages:
                    has_begun = True
                    yield json_line(message)
        except Exception as error:
            if not has_begun:
                raise
            text = str(as_docker_error(error))
            yield json_line({"errorDetail": {"message": text}, "error": text})

    return await stream_answer(call, lines())

"""The API for scripts: `POST /api/v1/SERVICE/METHOD` with a token and one request as JSON."""

import json
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing

import grpc
from aiohttp import hdrs, web
from google.protobuf import descriptor_pool
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from swarm_api.containers_pb2 import ReadLogsRequest
from swarm_api.text.plain_data import to_data

from swarm_manager.http.gateway import calls
from swarm_manager.http.gateway.json_logs import log_lines
from swarm_manager.http.gateway.json_messages import json_line, read_message
from swarm_manager.http.gateway.logins import Logins
from swarm_manager.http.gateway.statuses import call_status
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.permissions import Rule
from swarm_manager.rpc.status import StatusError

MAX_REQUEST_BYTES = 4 * 2**20
_STREAM_HEADERS = {"Content-Type": "application/x-ndjson", "X-Accel-Buffering": "no"}  # nginx would hold lines back


class JsonApi:
    """Serves every RPC of the door."""

    def __init__(self, door: Door, logins: Logins) -> None:
        self._door = door
        self._logins = logins

    async def serve(self, request: web.Request) -> web.StreamResponse:
        """Answer one call. Its body is read only when its caller is known."""
        if not request.headers.get(hdrs.AUTHORIZATION):
            raise StatusError(grpc.StatusCode.UNAUTHENTICATED, "Send a token: 'Authorization: Bearer TOKEN'.")
        caller = await self._logins.caller(request)
        rule = calls.rule_of(self._door, "/swarm.v1.{service}/{method}".format_map(request.match_info))
        message = await read_message(request, rule.request_type, MAX_REQUEST_BYTES)
        if isinstance(message, ReadLogsRequest):
            return await _stream(request, log_lines(self._door, caller, rule, message))
        lines = self._lines(caller, rule, message)
        if rule.response_streams:
            return await _stream(request, lines)
        (line,) = [line async for line in lines]
        return web.json_response(body=line)

    async def _lines(self, caller: Caller, rule: Rule, message: Message) -> AsyncGenerator[bytes]:
        method = descriptor_pool.Default().FindMethodByName(rule.path[1:].replace("/", "."))
        async with aclosing(calls.call(self._door, caller, rule, _only(message))) as answers:
            async for answer in answers:
                yield await json_line(GetMessageClass(method.output_type), answer)


async def _only(message: Message) -> AsyncIterator[bytes]:
    yield message.SerializeToString()


async def _stream(request: web.Request, lines: AsyncGenerator[bytes]) -> web.StreamResponse:
    """Send lines as they come. An error before the first one is the response; a later one is the last line."""
    response = web.StreamResponse(headers=_STREAM_HEADERS)
    try:
        async with aclosing(lines):
            async for line in lines:
                await response.prepare(request)
                await response.write(line)
    except Exception as error:
        if not response.prepared or isinstance(error, ConnectionError):
            raise
        await response.write(f"{json.dumps({'error': to_data(call_status(error))})}\n".encode())
    return response

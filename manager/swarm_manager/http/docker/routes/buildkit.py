"""Builds of buildx and compose, which speak BuildKit's gRPC. Each of their calls goes through the door.

The connection is upgraded even for a caller who may not build.  Otherwise buildx shows no reason, and tries to pull and
run a builder of its own.  It does show the refusal of a call.
"""

import secrets
import string
from collections.abc import AsyncIterator, Iterable
from functools import partial
from typing import Any
from urllib.parse import quote

import grpc
from swarm_api.buildkit_pb2 import Data
from swarm_api.builds_pb2 import BuildKitCall, BuildKitFailure, CallBuildKitRequest, CallBuildKitResponse
from swarm_api.runtime.background_tasks import SharedTasks

from swarm_manager.http.docker.answers import Response, as_docker_error
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.grpc_connection import serve_grpc
from swarm_manager.http.docker.hijack import RawStream, hijack
from swarm_manager.http.docker.images import ANY_SERVICE, name_image
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import BUILDS

routes = Routes()

_SESSION = "/moby.buildkit.v1.Control/Session"
_HEADER_PREFIXES = ("buildkit-", "x-docker-expose-session-")
_CODES = {code.value[0]: code for code in grpc.StatusCode}


class _Namings(SharedTasks[None]):
    """Built images on their way to all nodes. They go on without the client, so that the nodes agree on a name."""


@routes.post(
    "/grpc",
    differs="The BuildKit of one node answers, and all nodes get a tagged image before its build ends. "
    "A request has less than 1 MiB, and an answer less than 4 MiB.",
)
async def serve_buildkit(call: Call) -> Response:
    """Take the calls of a client of BuildKit."""
    return await hijack(call, partial(serve_grpc, partial(_answer, call, secrets.token_hex(16))))


@routes.post("/session", differs="Only for builds through `/grpc`.")
async def serve_session(call: Call) -> Response:
    """Carry the connection on which BuildKit asks the client for files, secrets and logins."""

    async def talk(stream: RawStream) -> None:
        messages = (Data(data=chunk).SerializeToString() async for chunk in stream.chunks())
        requests = _requests(_start(_SESSION, call.request.headers.items()), messages)
        async with call.stream(BUILDS.CallBuildKit, requests) as answers:
            async for answer in answers:
                await stream.write(Data.FromString(answer.message).data)

    return await hijack(call, talk)


async def _answer(call: Call, client_id: str, method: str, messages: AsyncIterator[bytes], context: Any) -> None:
    start = _start(method, context.invocation_metadata(), client_id)
    try:
        async with call.stream(BUILDS.CallBuildKit, _requests(start, messages)) as answers:
            async for answer in answers:
                if answer.HasField("failure"):
                    _fail(context, answer.failure)
                    continue
                if answer.tags:
                    await call.shared(_Namings).result(id(answer), partial(_name_everywhere, call, answer))
                await context.write(answer.message)
    except grpc.aio.BaseError:
        return  # the client has gone
    except Exception as error:  # noqa: BLE001 - as_docker_error logs bugs
        # On some other codes, clients try again or go on without a word.
        _fail(context, BuildKitFailure(code=grpc.StatusCode.UNKNOWN.value[0], text=str(as_docker_error(error))))


def _start(method: str, headers: Iterable[tuple[str, str]], client_id: str = "") -> BuildKitCall:
    start = BuildKitCall(service=ANY_SERVICE, method=method, client_id=client_id)
    for name, value in headers:
        if name.lower().startswith(_HEADER_PREFIXES):
            # gRPC takes only ASCII, and a session's key has the name of a folder.
            start.headers.add(name=name.lower(), value=quote(value, string.punctuation, errors="replace"))
    return start


async def _requests(start: BuildKitCall, messages: AsyncIterator[bytes]) -> AsyncIterator[CallBuildKitRequest]:
    yield CallBuildKitRequest(start=start)
    async for message in messages:
        yield CallBuildKitRequest(message=message)


async def _name_everywhere(call: Call, built: CallBuildKitResponse) -> None:
    for tag in built.tags:
        await name_image(call, tag, built.digest)


def _fail(context: Any, failure: BuildKitFailure) -> None:
    context.set_code(_CODES.get(failure.code, grpc.StatusCode.UNKNOWN))
    context.set_details(failure.text)
    if failure.details:
        context.set_trailing_metadata([("grpc-status-details-bin", failure.details)])

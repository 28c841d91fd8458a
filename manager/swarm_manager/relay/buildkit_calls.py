"""What a manager reads in the calls that a client makes to BuildKit.

A build is a call of `SOLVE`, which names the results.  While that is open, the client says what to build with calls to
the gateway, and BuildKit reads the client's files through a session.
"""

import re
from collections.abc import AsyncIterator
from typing import TypeVar

from google.protobuf.message import DecodeError, Message
from swarm_api.buildkit_pb2 import Solve, Solved
from swarm_api.builds_pb2 import BuildKitCall, CallBuildKitRequest

from swarm_manager.errors import BadRequestError

M = TypeVar("M", bound=Message)

SOLVE = "/moby.buildkit.v1.Control/Solve"
PRUNE = "/moby.buildkit.v1.Control/Prune"
GATEWAY = "/moby.buildkit.v1.frontend.LLBBridge/"
GATEWAY_SOLVE = f"{GATEWAY}Solve"

_METHOD = re.compile(r"/[\w.]+/\w+", re.ASCII)
_HEADER = re.compile(r"[a-z][a-z-]*(?<!-bin)\n[ -~]*")
_IMAGE_EXPORTERS = ("moby", "image")  # the others send their result to the client


def checked_start(given: BuildKitCall) -> BuildKitCall:
    """Return the start of a call without the fields that only a manager sets."""
    if not _METHOD.fullmatch(given.method):
        raise BadRequestError("The first request must name a method of BuildKit, as /SERVICE/METHOD.")
    if not all(_HEADER.fullmatch(f"{header.name}\n{header.value}") for header in given.headers):
        raise BadRequestError("A header needs a name in lower case, and a value in ASCII.")
    return BuildKitCall(service=given.service, method=given.method, headers=given.headers, client_id=given.client_id)


async def read_request(requests: AsyncIterator[CallBuildKitRequest], kind: type[M]) -> M:
    """Parse the request of a method that has only one."""
    request = await anext(requests, None)
    if request is None:
        raise BadRequestError("The call has no request, or one that is too large.")
    try:
        return kind.FromString(request.message)
    except DecodeError as error:
        raise BadRequestError("The request is not one of BuildKit.") from error


async def only_request(message: Message) -> AsyncIterator[CallBuildKitRequest]:
    """Yield the request of a method that has only one."""
    yield CallBuildKitRequest(message=message.SerializeToString())


def image_exporters(solve: Solve) -> list[Solve.Exporter]:
    """Return the exporters that put an image into the engine, whether that is old or new."""
    legacy = Solve.Exporter(type=solve.legacy_exporter, attributes=solve.legacy_attributes)
    return [exporter for exporter in (*solve.exporters, legacy) if exporter.type in _IMAGE_EXPORTERS]


def image_names(solve: Solve) -> list[str]:
    """Return the names that a build gives to its image."""
    lists = (exporter.attributes.get("name", "") for exporter in image_exporters(solve))
    return list(dict.fromkeys(name for names in lists for name in names.split(",") if name))


def with_image_id(solve: Solve, answer: bytes, image_id: str) -> bytes:
    """Put the cluster's id of the image into a build's answer: with containerd's store, the engine has its own.

    A pushed image keeps the digest that its registry knows.
    """
    if any(exporter.attributes.get("push", "false") != "false" for exporter in image_exporters(solve)):
        return answer
    solved = Solved.FromString(answer)
    solved.results["containerimage.digest"] = image_id
    return solved.SerializeToString()

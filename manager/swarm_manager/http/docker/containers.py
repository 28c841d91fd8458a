"""What the routes of containers share: finding one, and waiting for its node."""

from contextlib import AbstractContextManager

import grpc
from swarm_api.standalone_pb2 import ClusterContainer, GetContainerRequest, WaitContainerRequest

from swarm_manager.http.docker.call import Call, not_found_as
from swarm_manager.http.docker.rpcs import STANDALONE
from swarm_manager.rpc.status import StatusError


def unless_missing(name: str) -> AbstractContextManager[None]:
    """Answer for a container that does not exist as an engine does."""
    return not_found_as(f"No such container: {name}")


async def find_container(call: Call, name: str) -> ClusterContainer:
    """Return the container with this name, id, or beginning of an id."""
    with unless_missing(name):
        return await call.ask(STANDALONE.GetContainer, GetContainerRequest(container=name.removeprefix("/")))


async def named_container(call: Call) -> ClusterContainer:
    """Return the container of the route's path."""
    return await find_container(call, call.path("id"))


async def settled(call: Call, container_id: str) -> None:
    """Wait until the container's node has done what was asked, or the container is gone. Raise its refusal."""
    request = WaitContainerRequest(container=container_id, until=WaitContainerRequest.UNTIL_SETTLED)
    try:
        async with call.stream(STANDALONE.WaitContainer, request) as answers:
            async for _ in answers:
                pass
    except StatusError as error:
        if error.code is not grpc.StatusCode.NOT_FOUND:
            raise

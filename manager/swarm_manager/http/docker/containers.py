"""What the routes of containers share: finding one, and waiting for its node."""

from contextlib import AbstractContextManager, suppress

import grpc
from swarm_api.standalone_pb2 import ClusterContainer, GetContainerRequest, WaitContainerRequest, WaitNetworksRequest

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


async def settled(call: Call, container_id: str) -> ClusterContainer:
    """Return the container when its node has done what was asked, or it is gone. Raise the node's refusal."""
    latest = ClusterContainer()
    request = WaitContainerRequest(container=container_id, until=WaitContainerRequest.UNTIL_SETTLED)
    try:
        async with call.stream(STANDALONE.WaitContainer, request) as answers:
            async for answer in answers:
                latest = answer
    except StatusError as error:
        if error.code is not grpc.StatusCode.NOT_FOUND:
            raise
    return latest


async def known_to_nodes(call: Call, container: ClusterContainer) -> None:
    """Wait until the container's names and published ports are up to date on all nodes."""
    await networks_applied(call, [attachment.network_id for attachment in container.task.networks])


async def networks_applied(call: Call, network_ids: list[str]) -> None:
    """Wait until the nodes in these networks have applied the changes so far."""
    if network_ids:
        with suppress(StatusError):  # the change is made, even if no leader can confirm it
            await call.ask(STANDALONE.WaitNetworks, WaitNetworksRequest(network_ids=network_ids))

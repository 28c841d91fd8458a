"""The manager's end of the read-only socket, whose connections the nodes bring."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from functools import partial

from swarm_api.docker_view_pb2 import DockerBytes

from swarm_manager.http.docker.endpoint import DockerEndpoint
from swarm_manager.rpc.auth import DOCKER_VIEW, Caller, caller


class DockerViewRpcs:
    """Every RPC of docker_view.proto."""

    def __init__(
        self, endpoint: Callable[[], DockerEndpoint], identify: Callable[[bytes, str], Awaitable[Caller]]
    ) -> None:
        """`identify` judges a proof and an address by the latest state, so a manager that is cut off refuses."""
        self._endpoint = endpoint
        self._identify = identify

    async def ConnectDockerView(self, requests: AsyncIterator[DockerBytes]) -> AsyncIterator[DockerBytes]:
        """Serve one connection of a container on the caller's node."""
        if (first := await anext(requests, None)) is None:
            return

        async def chunks() -> AsyncIterator[bytes]:
            yield first.data
            async for request in requests:
                yield request.data

        identify = partial(self._identify, DOCKER_VIEW + caller().id.encode(), caller().address)
        await identify()
        yield DockerBytes()
        async with aclosing(self._endpoint().relay(chunks(), identify)) as output:
            async for data in output:
                yield DockerBytes(data=data)

"""Docker's API on a Unix socket, in front of the real door and a store without Raft."""

import asyncio
import tempfile
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp
from swarm_manager.http.docker.app import ROUTES, DockerServer
from swarm_manager.http.docker.endpoint import DockerEndpoint
from swarm_manager.http.docker.routing import Route
from swarm_manager.rpc.auth import LOCAL_ADMIN, Caller

from tests.unit.manager.in_process_manager import InProcessManager, door_to, handlers_of


class Api:
    """A test may set `caller`, and put servicers of its own into `handlers`. `manager.lead()` plans."""

    def __init__(self, socket: Path, client: aiohttp.ClientSession, routes: Iterable[Route]) -> None:
        self.manager = InProcessManager()
        self.store, self.socket, self.client, self.caller = self.manager.store, socket, client, LOCAL_ADMIN
        self.handlers = dict(handlers_of(self.store, self.manager.sessions, self.manager.reports))
        self.door = door_to(self.handlers, self.manager.observers)
        self.endpoint = DockerEndpoint(self.door, DockerServer(self.door, routes))

    async def identify(self) -> Caller:
        return self.caller

    async def send(self, method: str, path: str, body: object = None, **query: str) -> tuple[int, Any]:
        """Return the status, and the answer's JSON or bytes."""
        async with self.client.request(method, path, json=body, params=query) as response:
            is_json = response.content_type == "application/json" and response.content_length
            return response.status, await (response.json() if is_json else response.read())

    async def ok(self, method: str, path: str, body: object = None, **query: str) -> Any:
        """Return the answer of a request that must succeed."""
        status, answer = await self.send(method, path, body, **query)
        assert status < 300, (status, answer)
        return answer


@asynccontextmanager
async def serving(routes: Iterable[Route] = ROUTES) -> AsyncIterator[Api]:
    with tempfile.TemporaryDirectory() as folder:  # pytest's paths are too long for a socket
        socket = Path(folder, "docker.sock")
        async with aiohttp.ClientSession("http://docker", connector=aiohttp.UnixConnector(str(socket))) as client:
            api = Api(socket, client, routes)
            task = asyncio.create_task(api.endpoint.serve_socket(socket, api.identify))
            await asyncio.sleep(0)
            try:
                yield api
            finally:
                task.cancel()
                await asyncio.wait([task])

"""The web page's port on loopback, in front of the real door and a store without Raft."""

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import aiohttp
import grpc
from aiohttp import web
from swarm_api.specs_pb2 import WebConfig
from swarm_manager.core.state.objects import copy_of
from swarm_manager.http.gateway.app import make_server
from swarm_manager.http.gateway.port import WebPort
from swarm_manager.http.gateway.visitor import visitor_of
from swarm_manager.rpc.auth import LOCAL_ADMIN, Caller
from swarm_manager.rpc.status import StatusError

from tests.ports import free_ports
from tests.unit.manager.in_process_manager import CA, InProcessManager, door_to, handlers_of

TOKEN = {"Authorization": "Bearer good"}


class FakeLogins:
    """`Logins` that know one token, and show at /auth/visitor what the gateway knows of a client."""

    def __init__(self) -> None:
        self.holder = LOCAL_ADMIN
        self.error: Exception | None = None

    def routes(self) -> Iterable[web.RouteDef]:
        async def show(request: web.Request) -> web.Response:
            return web.json_response([visitor_of(request).address, visitor_of(request).origin])

        return [web.post("/auth/visitor", show)]

    async def caller(self, request: web.Request) -> Caller:
        if self.error is not None:
            raise self.error
        if request.headers.get("Authorization") != TOKEN["Authorization"]:
            raise StatusError(grpc.StatusCode.UNAUTHENTICATED, "Log in first.")
        return replace(self.holder, address=visitor_of(request).address)


class Gateway:
    """A test may put servicers of its own into `handlers`."""

    def __init__(self, folder: Path, client: aiohttp.ClientSession) -> None:
        manager = InProcessManager()
        self.store, self.client, self.logins = manager.store, client, FakeLogins()
        self.handlers = dict(handlers_of(self.store, manager.sessions, manager.reports))
        self.page, self.problem_file = folder / "page", folder / "problem"
        self.port = free_ports(1)[0]
        self.url = f"https://127.0.0.1:{self.port}"
        self.web_port = WebPort(
            self.store,
            lambda: self.store.snapshot.cluster,
            lambda: make_server(door_to(self.handlers), self.store, self.logins, self.web_port.config, self.page),
            listen_host="127.0.0.1",
            advertised_host="10.0.0.1",
            problem_file=self.problem_file,
        )

    def configure(self, **settings: Any) -> None:
        cluster = copy_of(self.store.snapshot.cluster)
        cluster.spec.web.CopyFrom(WebConfig(**{"enabled": True, "port": self.port, **settings}))
        self.store.put(cluster)

    async def call(self, method: str, request: object = None, **options: Any) -> tuple[int, Any]:
        """Return the HTTP status and the JSON of a call to the API."""
        options = {"headers": TOKEN, "json": request, **options}
        async with self.client.post(f"{self.url}/api/v1/{method}", **options) as response:
            return response.status, await response.json()


def trusting(ca_pem: bytes) -> ssl.SSLContext:
    context = ssl.create_default_context(cadata=ca_pem.decode())
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(60):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.005)


@asynccontextmanager
async def running_gateway(folder: Path) -> AsyncIterator[Gateway]:
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=trusting(CA.certificate_pem))) as client:
        gateway = Gateway(folder, client)
        gateway.configure()
        task = asyncio.create_task(gateway.web_port.run())
        await until(lambda: is_listening(gateway.port))
        yield gateway
    task.cancel()
    with suppress(asyncio.CancelledError):
        await task

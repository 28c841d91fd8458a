"""The way in for the process that deploys a commit: a socket of its own, for the calls of one deploy."""

import contextlib
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import grpc

from swarm_manager.errors import DeniedError
from swarm_manager.rpc.auth import Authenticate, Caller, Peer, attempt_caller
from swarm_manager.rpc.listener import serve_on_socket
from swarm_manager.store.interface import Store

_CALLS_OF_A_DEPLOY = frozenset(
    {
        "/swarm.v1.Control/GetAccess",
        "/swarm.v1.Control/GetInfo",
        "/swarm.v1.Control/DeployStack",
        "/swarm.v1.Control/SendFilePieces",
        "/swarm.v1.Builds/BuildImage",
        "/swarm.v1.Builds/LocateBuild",
        "/swarm.v1.Builds/NoteImage",
    }
)


@contextlib.asynccontextmanager
async def serve_attempt(
    store: Store, make_server: Callable[[Authenticate], grpc.aio.Server], follow_id: str, number: int, path: Path
) -> AsyncIterator[None]:
    """Meanwhile, anyone who can open the socket at `path` calls as this attempt of this follow."""

    async def authenticate(peer: Peer) -> Caller:
        if peer.method not in _CALLS_OF_A_DEPLOY:
            raise DeniedError(f"{peer.method.rpartition('/')[2]} is not part of a deploy, so a follow may not call it")
        return attempt_caller(store.snapshot, follow_id, number)

    server = make_server(authenticate)
    try:
        await serve_on_socket(server, path)
        yield
    finally:
        await server.stop(None)

"""Autolock: a manager waits for the cluster's unlock key when it starts, and follows the setting while it runs.

A locked manager knows nothing but how its keys are wrapped.  It listens on its own machine's socket alone, where it
answers Unlock, and refuses every other method.  The node's worker and its containers keep running.
"""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import grpc
import structlog
from swarm_api.control_pb2 import UnlockRequest, UnlockResponse
from swarm_api.objects_pb2 import Cluster
from swarm_api.text._os_errors import os_reason

from swarm_manager.ca.unlock_key import unlock_key_bytes
from swarm_manager.errors import BadRequestError, sentence
from swarm_manager.raft.errors import RaftError
from swarm_manager.raft.storage.data_keys import KeyFile
from swarm_manager.raft.storage.encrypted_disk import EncryptedDisk

_UNLOCK = "/swarm.v1.Control/Unlock"
_REFUSAL = (
    "This manager is locked: run 'swarm-cli unlock' on its machine and give the key that 'swarm-cli unlock-key' shows "
    "on a manager that is not locked."
)
_GRACE_S = 1.0  # for the response to Unlock
_log = structlog.get_logger("autolock")


async def wait_for_unlock_key(
    key_file: KeyFile, mark: Path, start: Callable[[grpc.aio.Server], Awaitable[None]]
) -> bytes:
    """Serve, on the socket where `start` starts a server, until a caller sends the key that opens the file; that key.

    The file `mark` exists meanwhile: it tells the node's daemon.
    """
    methods = _LockedMethods(key_file)
    server = grpc.aio.server()
    server.add_generic_rpc_handlers((methods,))
    try:
        await asyncio.to_thread(mark.parent.mkdir, mode=0o755, parents=True, exist_ok=True)
        await asyncio.to_thread(mark.touch)  # first: callers of Unlock look for it when they are refused
        await start(server)
        _log.warning("locked: waiting for 'swarm-cli unlock'")
        return await methods.key
    finally:
        await asyncio.to_thread(mark.unlink, missing_ok=True)
        await server.stop(_GRACE_S)


class _LockedMethods(grpc.GenericRpcHandler):  # type: ignore[type-arg]  # not subscriptable at run time
    def __init__(self, key_file: KeyFile) -> None:
        self.key: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self._key_file = key_file

    def service(self, handler_call_details: Any) -> Any:
        """The handler of any method (gRPC's interface)."""
        if handler_call_details.method != _UNLOCK:
            return grpc.unary_unary_rpc_method_handler(_refuse)
        return grpc.unary_unary_rpc_method_handler(
            self._unlock, UnlockRequest.FromString, UnlockResponse.SerializeToString
        )

    async def _unlock(self, request: UnlockRequest, context: Any) -> UnlockResponse:
        try:
            key = unlock_key_bytes(request.unlock_key)
            await asyncio.to_thread(self._key_file.open, key)
        except BadRequestError as error:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, sentence(str(error)))
        except (RaftError, OSError) as error:
            _log.warning("unlocking refused", why=str(error))
            why = f"the key file cannot be used ({os_reason(error)})" if isinstance(error, OSError) else str(error)
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, sentence(why))
        if not self.key.done():
            self.key.set_result(key)
        return UnlockResponse()


async def _refuse(_: bytes, context: Any) -> bytes:
    await context.abort(grpc.StatusCode.FAILED_PRECONDITION, _REFUSAL)
    return b""


class KeyWrapping:
    """Keeps a manager's key file as the cluster's settings say: wrapped with the unlock key, or in the clear."""

    def __init__(self, disk: EncryptedDisk, cluster: Callable[[], Cluster | None]) -> None:
        self._disk = disk
        self._cluster = cluster
        self._problem = ""

    async def reconcile(self) -> None:
        """Change what differs from the settings.  What the disk refuses is tried again next time."""
        try:
            await self._wrap()
            self._problem = ""
        except (OSError, RaftError) as error:
            if str(error) != self._problem:
                self._problem = str(error)
                _log.warning("the manager's keys stay wrapped as they were", why=self._problem)

    async def _wrap(self) -> None:
        ring, cluster = self._disk.ring, self._cluster()
        if cluster is not None and cluster.meta.version.index > ring.as_of:
            wanted = unlock_key_bytes(cluster.unlock_key) if cluster.unlock_key else None
            if wanted != ring.unlock_key:
                await asyncio.to_thread(ring.wrap, wanted, cluster.meta.version.index)
                _log.info("the manager's keys are wrapped" if wanted else "the manager's keys are not wrapped any more")
        if len(ring.by_id) > 1:
            await asyncio.to_thread(lambda: ring.keep(self._disk.keys_in_use()))

"""The daemon's local API: the NodeControl service on a unix socket that only root may open."""

import asyncio
import os
from collections.abc import Awaitable
from pathlib import Path
from typing import Any, TypeVar

import grpc
import structlog
from swarm_api.node_pb2 import (
    InitRequest,
    InitResponse,
    JoinRequest,
    JoinResponse,
    LeaveRequest,
    LeaveResponse,
    RecoverRequest,
    RecoverResponse,
    RejoinRequest,
    RejoinResponse,
    RestoreRequest,
    RestoreResponse,
    StatusRequest,
    StatusResponse,
)
from swarm_api.node_pb2_grpc import NodeControlServicer, add_NodeControlServicer_to_server
from swarm_api.text._os_errors import os_reason
from swarm_api.types_pb2 import PreviewLeaveRequest, PreviewLeaveResponse

from swarm_worker.errors import JoinError, PrivilegeError, WorkerError
from swarm_worker.node.leave_preview import preview_leave
from swarm_worker.node.lifecycle import NodeLifecycle

R = TypeVar("R")

log = structlog.get_logger(__name__)


class NodeControl(NodeControlServicer):
    """The service of node.proto."""

    def __init__(self, node: NodeLifecycle) -> None:
        self._node = node

    async def Init(self, request: InitRequest, context: Any) -> InitResponse:  # noqa: N802 - gRPC's
        """Make a cluster."""
        return await _answer(self._node.init(request), context, "The cluster could not be made")

    async def Join(self, request: JoinRequest, context: Any) -> JoinResponse:  # noqa: N802 - gRPC's
        """Become a node of a cluster."""
        return await _answer(self._node.join(request), context, "This machine could not join")

    async def Leave(self, request: LeaveRequest, context: Any) -> LeaveResponse:  # noqa: N802 - gRPC's
        """Stop being a node."""
        await _answer(self._node.leave(force=request.force), context, "This node could not leave")
        return LeaveResponse()

    async def PreviewLeave(self, request: PreviewLeaveRequest, context: Any) -> PreviewLeaveResponse:  # noqa: N802, ARG002 - gRPC's
        """Say what leaving would strand or take down."""
        services = self._node.services
        return PreviewLeaveResponse() if services is None else await preview_leave(services.identity)

    async def Rejoin(self, request: RejoinRequest, context: Any) -> RejoinResponse:  # noqa: N802 - gRPC's
        """Come back into the cluster."""
        return await _answer(self._node.rejoin(request), context, "This node could not rejoin")

    async def Restore(self, request: RestoreRequest, context: Any) -> RestoreResponse:  # noqa: N802 - gRPC's
        """Make a cluster from a backup."""
        return await _answer(self._node.restore(request), context, "The cluster could not be restored")

    async def Recover(self, request: RecoverRequest, context: Any) -> RecoverResponse:  # noqa: N802 - gRPC's
        """Make a cluster from what this node's manager holds."""
        return await _answer(self._node.recover(request), context, "The cluster could not be recovered")

    async def Status(self, request: StatusRequest, context: Any) -> StatusResponse:  # noqa: N802, ARG002 - gRPC's
        """What this machine is and does."""
        return self._node.status()


async def _answer(work: Awaitable[R], context: Any, failure: str) -> R:
    """The result of the work; an error ends the call with its own sentence, or else with `failure` and the reason."""
    try:
        return await work
    except OSError as error:
        log.exception("request failed")
        await context.abort(grpc.StatusCode.INTERNAL, f"{failure} ({os_reason(error)}): see the daemon's log.")
        raise
    except WorkerError as error:
        log.warning("request refused", reason=str(error))
        if isinstance(error, JoinError):
            code = grpc.StatusCode.INVALID_ARGUMENT
        elif isinstance(error, PrivilegeError):
            code = grpc.StatusCode.PERMISSION_DENIED
        else:
            code = grpc.StatusCode.FAILED_PRECONDITION
        await context.abort(code, str(error))
        raise


async def serve(node: NodeLifecycle, socket_path: Path) -> grpc.aio.Server:
    """Listen on the socket; only the daemon's own user can open it, from the first moment on."""
    server = grpc.aio.server()
    add_NodeControlServicer_to_server(NodeControl(node), server)
    await asyncio.to_thread(socket_path.unlink, missing_ok=True)  # left by a killed daemon
    before = os.umask(0o177)
    try:
        server.add_insecure_port(f"unix:{socket_path}")
        await server.start()
    finally:
        os.umask(before)
    return server

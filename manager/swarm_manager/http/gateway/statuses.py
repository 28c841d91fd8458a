"""Turns errors into a `CallStatus`, and its code into HTTP's."""

from http import HTTPStatus

import structlog
from swarm_api.web_socket_pb2 import CallStatus

from swarm_manager.rpc.status import status_of

_log = structlog.get_logger("web")
HTTP_STATUSES = {
    "INVALID_ARGUMENT": HTTPStatus.BAD_REQUEST,
    "UNAUTHENTICATED": HTTPStatus.UNAUTHORIZED,
    "PERMISSION_DENIED": HTTPStatus.FORBIDDEN,
    "NOT_FOUND": HTTPStatus.NOT_FOUND,
    "UNIMPLEMENTED": HTTPStatus.NOT_FOUND,
    "ALREADY_EXISTS": HTTPStatus.CONFLICT,
    "ABORTED": HTTPStatus.CONFLICT,
    "FAILED_PRECONDITION": HTTPStatus.CONFLICT,
    "OUT_OF_RANGE": HTTPStatus.GONE,
    "RESOURCE_EXHAUSTED": HTTPStatus.TOO_MANY_REQUESTS,
    "UNAVAILABLE": HTTPStatus.SERVICE_UNAVAILABLE,
    "DEADLINE_EXCEEDED": HTTPStatus.GATEWAY_TIMEOUT,
}


def call_status(error: Exception) -> CallStatus:
    """Return what the caller learns of an error. A bug is logged, and its details stay in the log."""
    status = status_of(error)
    if status is None:
        _log.error("request failed", exc_info=error)
        return CallStatus(code="INTERNAL", message="The manager failed because of a bug; its log has the details.")
    # A sentence may quote JSON or a header, and these can hold halves of characters, which protobuf refuses.
    return CallStatus(
        code=status.code.name, message=str(status).encode(errors="replace").decode(), detail=status.detail
    )

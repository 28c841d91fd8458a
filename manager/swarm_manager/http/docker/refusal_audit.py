"""Audits the refusals that no audited RPC has made, such as of an exec in a container that the caller may not see."""

from http import HTTPStatus

import grpc

from swarm_manager.http.docker.errors import DockerError
from swarm_manager.http.docker.routing import Route
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.door import Door

_CODES: dict[int, grpc.StatusCode] = {
    HTTPStatus.BAD_REQUEST: grpc.StatusCode.INVALID_ARGUMENT,
    HTTPStatus.NOT_FOUND: grpc.StatusCode.NOT_FOUND,
    HTTPStatus.CONFLICT: grpc.StatusCode.FAILED_PRECONDITION,
}
_HARMLESS = ("/wait", "/resize")  # they change nothing, and often come after their container has gone


def audit_refusal(door: Door, caller: Caller, route: Route, path: str, refusal: DockerError) -> None:
    """Record any denial, and the refusal of a request to change or run something."""
    name = getattr(route.handler, "__name__", "unserved").title().replace("_", "")  # like an RPC's: CreateExec
    is_change = route.method in ("POST", "PUT", "DELETE") and not route.path.endswith(_HARMLESS)
    if refusal.status == HTTPStatus.FORBIDDEN:
        door.record_refusal(caller, name, grpc.StatusCode.PERMISSION_DENIED, str(refusal))
    elif is_change and refusal.status in _CODES:
        reason = f"{HTTPStatus(refusal.status).phrase}: {path!a}"  # the message may quote a password from the body
        door.record_refusal(caller, name, _CODES[refusal.status], reason)

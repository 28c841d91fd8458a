"""The services that gRPC's own tools expect: health checks and reflection.  They pass the door like any other."""

import asyncio
from collections.abc import AsyncIterator
from functools import cache

from google.protobuf.message import Message
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse
from grpc_reflection.v1alpha import reflection
from grpc_reflection.v1alpha.reflection_pb2 import ServerReflectionRequest, ServerReflectionResponse

from swarm_manager.errors import NotFoundError
from swarm_manager.rpc.auth import USER, caller
from swarm_manager.rpc.permissions import SERVED, read_rules
from swarm_manager.store.interface import Store

_SERVICES = [service.full_name for file in SERVED for service in file.services_by_name.values()]
_POLL_INTERVAL_S = 0.5


def standard_servicers(store: Store) -> dict[str, object]:
    """Return the servicers by the names of their services."""
    return {"Health": HealthRpcs(store), "ServerReflection": ReflectionRpcs()}


class HealthRpcs:
    """grpc.health.v1: a manager serves while it knows a leader and can write its journal.

    The library's servicer answers through gRPC's context, which no servicer behind the door has.
    """

    def __init__(self, store: Store) -> None:
        self._store = store

    async def Check(self, request: HealthCheckRequest) -> HealthCheckResponse:
        """Say whether this manager serves now."""
        health = self._health(request.service)
        if health.status == HealthCheckResponse.SERVICE_UNKNOWN:
            raise NotFoundError("A manager has no such gRPC service; leave the name empty, or give swarm.v1.Control.")
        return health

    async def List(self, _: HealthListRequest) -> HealthListResponse:
        """Say the same for each service."""
        return HealthListResponse(statuses={service: self._health(service) for service in ("", *_SERVICES)})

    async def Watch(self, request: HealthCheckRequest) -> AsyncIterator[HealthCheckResponse]:
        """Send the status now, and whenever it changes."""
        sent = None
        while True:
            if (health := self._health(request.service)) != sent:
                yield (sent := health)
            await asyncio.sleep(_POLL_INTERVAL_S)

    def _health(self, service: str) -> HealthCheckResponse:
        if service and service not in _SERVICES:
            return HealthCheckResponse(status=HealthCheckResponse.SERVICE_UNKNOWN)
        raft = self._store.raft
        serves = raft.leader_id and not raft.journal_error
        return HealthCheckResponse(status=HealthCheckResponse.SERVING if serves else HealthCheckResponse.NOT_SERVING)


class ReflectionRpcs:
    """grpc.reflection.v1 and v1alpha, so that a client needs no .proto files.  They are the same on the wire."""

    async def ServerReflectionInfo(self, requests: AsyncIterator[Message]) -> AsyncIterator[ServerReflectionResponse]:
        """Answer each question about the API.  A user's list leaves out the services that admit no user."""
        listed = _services_of_users() if caller().role == USER else _SERVICES
        servicer = reflection.aio.ReflectionServicer(listed)  # type: ignore[attr-defined]  # the stubs lack it
        as_alpha = (ServerReflectionRequest.FromString(request.SerializeToString()) async for request in requests)
        async for response in servicer.ServerReflectionInfo(as_alpha, None):
            yield response


@cache
def _services_of_users() -> list[str]:
    return sorted({path.split("/")[1] for path, rule in read_rules().items() if USER in rule.roles})

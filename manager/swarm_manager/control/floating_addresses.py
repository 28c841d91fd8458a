"""Floating addresses, as users see them."""

from swarm_api.floating_addresses_pb2 import (
    AddFloatingAddressRequest,
    AddFloatingAddressResponse,
    ListFloatingAddressesRequest,
    ListFloatingAddressesResponse,
    RemoveFloatingAddressRequest,
    RemoveFloatingAddressResponse,
)
from swarm_api.floating_pb2 import FloatingAddress
from swarm_api.objects_pb2 import Cluster
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.writes import write
from swarm_manager.core.floating.checks import refusals, shortest_form
from swarm_manager.core.floating.holders import floating_addresses
from swarm_manager.core.floating.status import status_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import BadRequestError, NotFoundError
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.managers import cluster_of


class FloatingAddressRpcs(ServicerBase):
    """Every RPC of floating_addresses.proto."""

    async def AddFloatingAddress(self, request: AddFloatingAddressRequest) -> AddFloatingAddressResponse:
        """Store an address, or new settings for it. The leader's loop chooses its holder."""
        spec = copy_of(request.spec)
        spec.address = shortest_form(spec.address)

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> AddFloatingAddressResponse:
            if refusal := next(refusals(snapshot, spec), None):
                raise BadRequestError(refusal)
            cluster = copy_of(cluster_of(snapshot))
            stored = _find(cluster, spec.address) or cluster.floating_addresses.add()
            if stored.spec != spec:
                stored.spec.CopyFrom(spec)
                changes.update(cluster)
            return AddFloatingAddressResponse(address=spec.address)

        return await write(self._store, request, AddFloatingAddressResponse, decide)

    async def ListFloatingAddresses(self, request: ListFloatingAddressesRequest) -> ListFloatingAddressesResponse:
        """Return each address with its holder and a judgement."""
        view = await self._view(stale=request.stale)
        statuses = [status_of(view, address) for address in floating_addresses(view)]
        return ListFloatingAddressesResponse(addresses=statuses)

    async def RemoveFloatingAddress(self, request: RemoveFloatingAddressRequest) -> RemoveFloatingAddressResponse:
        """Remove an address, which its holder then releases."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> RemoveFloatingAddressResponse:
            cluster = copy_of(cluster_of(snapshot))
            if (stored := _find(cluster, shortest_form(request.address))) is None:
                raise NotFoundError(
                    f"There is no floating address {request.address[:60]!r}",
                    Remedy(
                        action="Choose one of the existing floating addresses.",
                        cli="'swarm-cli route address ls' lists them",
                        rpc="ListFloatingAddresses",
                    ),
                )
            cluster.floating_addresses.remove(stored)
            changes.update(cluster)
            return RemoveFloatingAddressResponse()

        return await write(self._store, request, RemoveFloatingAddressResponse, decide)


def _find(cluster: Cluster, address: str) -> FloatingAddress | None:
    return next((stored for stored in cluster.floating_addresses if stored.spec.address == address), None)

"""Floating addresses, as `client.floating_addresses`."""

from collections.abc import Sequence

from swarm_api.client.channel import ManagerConnection
from swarm_api.floating_addresses_pb2 import (
    AddFloatingAddressRequest,
    FloatingAddressStatus,
    ListFloatingAddressesRequest,
    RemoveFloatingAddressRequest,
)
from swarm_api.floating_addresses_pb2_grpc import FloatingAddressesStub
from swarm_api.floating_pb2 import FloatingAddressSpec
from swarm_api.ids import new_id


class FloatingAddresses:
    """Addresses that one routing node holds at a time."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def add(self, address: str, *, interface: str = "", constraints: Sequence[str] = ()) -> str:
        """Add an address, or replace its settings. Return it in its shortest form, without waiting for a holder."""
        spec = FloatingAddressSpec(address=address, interface=interface, constraints=constraints)
        request = AddFloatingAddressRequest(spec=spec, request_id=new_id())
        added = self._connection.call_on(lambda channel: FloatingAddressesStub(channel).AddFloatingAddress, request)
        return added.address

    def list(self, *, stale: bool = False) -> Sequence[FloatingAddressStatus]:
        """Return each address with its holder and the manager's judgement."""
        request = ListFloatingAddressesRequest(stale=stale)
        found = self._connection.call_on(lambda channel: FloatingAddressesStub(channel).ListFloatingAddresses, request)
        return found.addresses

    def remove(self, address: str) -> None:
        """Remove an address, which its holder then releases."""
        request = RemoveFloatingAddressRequest(address=address, request_id=new_id())
        self._connection.call_on(lambda channel: FloatingAddressesStub(channel).RemoveFloatingAddress, request)

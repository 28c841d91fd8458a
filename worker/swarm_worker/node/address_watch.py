"""Detects that this machine has another address than the one its cluster knows.

A machine that gets its address from elsewhere may boot with another one. Other nodes cannot reach it then, though it
reaches them: its manager could even be elected, and no node would find the leader. So the node rejoins its cluster at
the address it has now (`NodeLifecycle.follow_address`), provided that

    nothing forwards the old address to this machine: a forwarded node also says where its manager listens
    (`--listen-addr`)
    the old address was missing for GRACE_S: an interface that is down for a moment, or comes up late, is not a move
    a manager of the cluster answers from the new address: other interfaces may lead nowhere
"""

import contextlib
import enum
from collections.abc import Callable

from swarm_api.addresses import AddressError, is_ip, join_address, outgoing_address, split_address
from swarm_api.node_file import NodeFile

from swarm_worker.node.addresses import is_on_this_machine

GRACE_S = 10.0


class AddressState(enum.Enum):
    """Whether this machine has the address by which others know it."""

    PRESENT = "present"
    RECENTLY_LOST = "missing for less than GRACE_S"
    MISSING = "missing"


class AddressWatch:
    """Knows for how long one node's address has been missing."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._missing_since: float | None = None

    def poll(self, node: NodeFile) -> AddressState:
        """The state of the node's address now."""
        if has_its_address(node):
            self._missing_since = None
            return AddressState.PRESENT
        if self._missing_since is None:
            self._missing_since = self._clock()
        return AddressState.MISSING if self._clock() - self._missing_since >= GRACE_S else AddressState.RECENTLY_LOST

    def restart(self) -> None:
        """Start the grace period again."""
        self._missing_since = self._clock()


def has_its_address(node: NodeFile) -> bool:
    """Whether other nodes reach this machine by the node's address, as far as this machine can tell."""
    host = split_address(node.advertise_address)[0]
    is_name = not is_ip(host)
    may_be_forwarded = bool(node.listen_address) and split_address(node.listen_address)[0] != host
    return is_name or may_be_forwarded or is_on_this_machine(node.advertise_address)


def address_towards(node: NodeFile, managers: tuple[str, ...]) -> str | None:
    """The node's port at the local address that leads to the first reachable manager; None when none is reachable."""
    port = split_address(node.advertise_address)[1]
    for manager in managers:
        with contextlib.suppress(AddressError, OSError):
            return join_address(outgoing_address(*split_address(manager)), port)
    return None

"""Brings the kernel and the neighbours in line with this node's lease of one floating address."""

import contextlib
import time
from collections.abc import Sequence

import structlog
from swarm_api.floating_pb2 import FloatingLease, FloatingReport

from swarm_worker.core.floating import Interface, Place, should_hold
from swarm_worker.floating.announcements import Listener, announce
from swarm_worker.floating.interfaces import hold, release

_FIRST_ANNOUNCEMENTS = 5  # one with each renewal
_RENEWALS_PER_ANNOUNCEMENT = 3  # from then on, without end: a node cannot tell when a partition heals
_REFUSAL_LASTS_S = 30.0  # or the leader would offer the address again at once

log = structlog.get_logger(__name__)


class LocalAddress:
    """One floating address on this node. Its methods block."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._renewals = 0  # since the node has both the address and a leader
        self._listener: Listener | None = None
        self._refusal = ""
        self._refused_until = 0.0

    def renew(
        self,
        lease: FloatingLease,
        place: Place,
        interfaces: Sequence[Interface],
        *,
        lifetime_s: int,
        hears_leader: bool,
    ) -> FloatingReport:
        """Take, keep or release the address, and return what to tell the leader."""
        report = FloatingReport(address=self._address, obstacle=place.obstacle, own=place.is_own)
        heard = self._listener is not None and self._listener.heard_another()
        wanted = place.interface
        try:
            if wanted and should_hold(lease, wanted, hears_leader=hears_leader, hears_successor=heard):
                self._release_on([interface for interface in interfaces if interface is not wanted])
                hold(wanted, self._address, lifetime_s)
                report.held = True
                self._announce_or_listen(wanted, hears_leader=hears_leader)
            else:
                self.give_up(interfaces)
        except OSError as error:
            self._refusal = f"cannot set it up ({error.strerror})"
            self._refused_until = time.monotonic() + _REFUSAL_LASTS_S
        if time.monotonic() < self._refused_until:
            report.obstacle = self._refusal
        return report

    def give_up(self, interfaces: Sequence[Interface]) -> None:
        """Release the address wherever it is. Raises OSError."""
        self._renewals = 0
        self.stop_listening()
        self._release_on(interfaces)

    def stop_listening(self) -> None:
        """Close the socket that waits for a successor, if it is open."""
        listener, self._listener = self._listener, None
        if listener is not None:
            listener.close()

    def _release_on(self, interfaces: Sequence[Interface]) -> None:
        for interface in interfaces:
            if self._address in interface.floating:
                release(interface, self._address)
                log.info("released a floating address", address=self._address, interface=interface.name)

    def _announce_or_listen(self, interface: Interface, *, hears_leader: bool) -> None:
        """Only a node that hears the leader announces, so two nodes never compete for the neighbours."""
        if not hears_leader:
            self._renewals = 0
            self._listener = self._listener or Listener(interface, self._address)
            return
        self.stop_listening()
        if self._address not in interface.floating:
            log.info("took a floating address", address=self._address, interface=interface.name)
        if self._renewals < _FIRST_ANNOUNCEMENTS or self._renewals % _RENEWALS_PER_ANNOUNCEMENT == 0:
            with contextlib.suppress(OSError):  # a full queue or a lost link; the next one follows
                announce(interface, self._address)
        self._renewals += 1

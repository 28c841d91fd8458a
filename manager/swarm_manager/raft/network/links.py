"""What carries frames between managers: a protocol, so that a simulated network can replace TLS.

A link connects two managers; at most one per pair is up.  It delivers whole frames in order, or goes down.  The peer
has proved its id (by its certificate) before `link_up`; the handler decides whether it may take part.
"""

from collections.abc import Mapping
from typing import Protocol


class LinkHandler(Protocol):
    """Receives the events of the links, on the Raft thread."""

    def link_up(self, peer: str) -> None: ...
    def link_down(self, peer: str) -> None: ...
    def frame_received(self, peer: str, frame: bytes) -> None: ...


class Links(Protocol):
    """All links of one manager."""

    def open(self, handler: LinkHandler) -> None:
        """Begin to listen; OSError when the address cannot be bound."""

    def set_peers(self, addresses: Mapping[str, str]) -> None:
        """Keep links to exactly these managers (id: IP:port); links to others stay until they are dropped."""

    def send(self, peer: str, *frames: bytes) -> bool:
        """Queue these frames; False when there is no link."""

    def backlog_bytes(self, peer: str) -> int:
        """How much is queued for this peer and not yet accepted by the socket."""

    def distance_s(self, peer: str) -> float:
        """Return the round trip to a far peer; 0 for a near one."""

    def is_occupied(self, peer: str) -> bool:
        """Return whether messages from or to a far peer wait behind a large frame. A silent link goes down anyway."""

    def drop(self, peer: str, reason: str) -> None:
        """Close the link, after sending what is queued if possible."""

    def tick(self) -> float:
        """Dial, ping and close links as due; returns the clock time at which to call it again."""

    def close(self) -> None:
        """Stop listening and close every link."""


def may_replace(old_host: str, new_host: str, *, is_dialled: bool) -> bool:
    """Return whether a new link to a member may take the place of one that is up.

    A caller from another host may be a copy of the member's machine, and two disks must not share one vote.  A member
    that has only moved gets its link when the old one has fallen silent.
    """
    return is_dialled or new_host == old_host

"""Notices at once when an interface comes or goes, such as a container's port of a bridge.

Nothing else announces a plain container.  A new one needs its names published and its port bound.  The engine gives
the address of a removed one to the next, which can send only when it is unbound again.
"""

import socket
from enum import Enum, auto

from swarm_worker.net.kernel.raw_netlink import announced, subscribe

_RTNLGRP_LINK, _RTM_DELLINK = 1, 17


class PortChange(Enum):
    """What happened to interfaces."""

    ADDED = auto()  # or changed: the kernel announces both alike
    REMOVED = auto()


class PortWatch:
    """Announcements of the kernel. `fileno` is readable when there are some."""

    def __init__(self) -> None:
        self._socket = subscribe(socket.NETLINK_ROUTE, _RTNLGRP_LINK)

    def fileno(self) -> int:
        """The socket's, for an event loop."""
        return self._socket.fileno()

    def read(self) -> PortChange | None:
        """Read all announcements. A removal counts more than an addition."""
        messages, is_complete = announced(self._socket)
        if not is_complete or any(kind == _RTM_DELLINK for kind, _ in messages):
            return PortChange.REMOVED
        return PortChange.ADDED if messages else None

    def close(self) -> None:
        """Stop watching."""
        self._socket.close()

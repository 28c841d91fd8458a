"""Notices at once when an interface comes or goes, such as a container's port of a bridge.

Nothing else announces a plain container.  A new one needs its names published and its port bound.  The engine gives
the address of a removed one to the next, which can send only when it is vacant again.
"""

import socket
import struct
from enum import IntEnum

_RTMGRP_LINK, _RTM_DELLINK = 1, 17


class PortChange(IntEnum):
    """What happened to interfaces, from the least urgent to the most."""

    NONE = 0
    ADDED = 1  # or changed: the kernel announces both alike
    REMOVED = 2


class PortWatch:
    """Announcements of the kernel. `fileno` is readable when there are some."""

    def __init__(self) -> None:
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
        self._socket.bind((0, _RTMGRP_LINK))

    def fileno(self) -> int:
        """The socket's, for an event loop."""
        return self._socket.fileno()

    def read(self) -> PortChange:
        """Read all announcements, and return the most urgent."""
        change = PortChange.NONE
        while True:
            try:  # each announcement is a datagram, and begins with its length and its type
                _, kind = struct.unpack_from("=IH", self._socket.recv(16))
                change = max(change, PortChange.REMOVED if kind == _RTM_DELLINK else PortChange.ADDED)
            except BlockingIOError:
                return change
            except OSError:  # ENOBUFS
                change = PortChange.REMOVED

    def close(self) -> None:
        """Stop watching."""
        self._socket.close()

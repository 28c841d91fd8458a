"""Notices at once when an interface is removed, such as a container's port of a bridge.

The engine gives the address of a plain container to the next one, which can send only when it is vacant again.
"""

import socket
import struct

_RTMGRP_LINK, _RTM_DELLINK = 1, 17


class PortWatch:
    """Announcements of the kernel. `fileno` is readable when there are some."""

    def __init__(self) -> None:
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
        self._socket.bind((0, _RTMGRP_LINK))

    def fileno(self) -> int:
        """The socket's, for an event loop."""
        return self._socket.fileno()

    def read(self) -> bool:
        """Read all announcements; whether an interface was removed."""
        is_removed = False
        while True:
            try:  # each announcement is a datagram, and begins with its length and its type
                is_removed |= struct.unpack_from("=IH", self._socket.recv(16))[1] == _RTM_DELLINK
            except BlockingIOError:
                return is_removed
            except OSError:  # ENOBUFS
                is_removed = True

    def close(self) -> None:
        """Stop watching."""
        self._socket.close()

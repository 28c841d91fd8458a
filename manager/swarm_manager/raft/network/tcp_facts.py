"""What the kernel knows about a TCP connection."""

import fcntl
import socket
import struct
import termios

_UP_TO_MIN_RTT = struct.Struct("148xI")  # of `struct tcp_info`, in microseconds
_COUNT = struct.Struct("i")
_UNMEASURED = 2**32 - 1


def least_round_trip_s(connection: socket.socket) -> float:
    """Return the shortest round trip of the last minutes, which a busy machine does not lengthen; 0 if unknown."""
    info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _UP_TO_MIN_RTT.size)
    (microseconds,) = _UP_TO_MIN_RTT.unpack(info.ljust(_UP_TO_MIN_RTT.size, b"\0"))
    return 0.0 if microseconds == _UNMEASURED else float(microseconds) / 1e6


def unacknowledged_bytes(connection: socket.socket) -> int:
    """Return how much of what was written has not reached the other side."""
    (count,) = _COUNT.unpack(fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(_COUNT.size)))
    return int(count)

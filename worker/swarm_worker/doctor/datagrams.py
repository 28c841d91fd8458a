"""Probes of UDP ports.

Neither VXLAN nor WireGuard answers a stranger, so the receiver says what arrived.  It uses a raw socket, which gets
a copy of each datagram after all firewalls, whether or not a device has the port.  A probe has nothing but a nonce.
"""

import contextlib
import ctypes
import socket
import struct
import time
from collections.abc import Iterable

from swarm_worker.net.families import IPV4, family_of
from swarm_worker.net.firewall.guard import PROBE_BYTES

_COPIES = 2
_DATAGRAM = struct.Struct("!2xH4xI")  # the destination port in the UDP header, and the nonce
_SO_ATTACH_FILTER = 26
_LOAD_LENGTH, _JUMP_IF_EQUAL, _RETURN = 0x80, 0x15, 0x06  # classic BPF


def send_probes(source: str, address: str, ports: Iterable[int], nonce: int) -> None:
    """Send probes, from the address that overlay packets have. One that cannot be sent counts as lost."""
    for port in list(ports) * _COPIES:
        with contextlib.suppress(OSError), socket.socket(family_of(address).socket_family, socket.SOCK_DGRAM) as sender:
            with contextlib.suppress(OSError):  # behind one-to-one NAT no interface has it
                sender.bind((source, 0))
            sender.sendto(nonce.to_bytes(4), (address, port))


class ProbeReceiver:
    """Collects the probes of an address's IP version, from its creation on. Raises OSError without CAP_NET_RAW."""

    def __init__(self, address: str) -> None:
        family = family_of(address)
        self._size_bytes = PROBE_BYTES + (family.header_bytes if family is IPV4 else 0)  # only IPv4 shows its header
        self._socket = socket.socket(family.socket_family, socket.SOCK_RAW, socket.IPPROTO_UDP)
        # Without a filter, the overlays' traffic would fill the socket's buffer.
        program = [
            (_LOAD_LENGTH, 0, 0, 0),
            (_JUMP_IF_EQUAL, 0, 1, self._size_bytes),
            (_RETURN, 0, 0, self._size_bytes),
            (_RETURN, 0, 0, 0),
        ]
        code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in program))
        self._socket.setsockopt(
            socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HP", len(program), ctypes.addressof(code))
        )

    def wait_for(self, expected: set[tuple[int, int]], timeout_s: float) -> dict[tuple[int, int], str]:
        """The source address of each expected (nonce, port) that arrives in time."""
        found: dict[tuple[int, int], str] = {}
        deadline = time.monotonic() + timeout_s
        with contextlib.suppress(TimeoutError):
            while len(found) < len(expected) and (left_s := deadline - time.monotonic()) > 0:
                self._socket.settimeout(left_s)
                packet, (source, *_) = self._socket.recvfrom(self._size_bytes)
                port, nonce = _DATAGRAM.unpack(packet[-PROBE_BYTES:].ljust(PROBE_BYTES))
                if (nonce, port) in expected:
                    found[nonce, port] = source
        return found

    def close(self) -> None:
        """Stop collecting."""
        self._socket.close()

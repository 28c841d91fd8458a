"""The listening TCP sockets of the calling thread's network namespace: see sock_diag(7).

/proc/net/tcp has them too. But for each reader of that file the kernel walks its table of all connections, whose size
follows the machine's memory: that takes milliseconds even when it is empty.
"""

import socket
import struct
from ipaddress import ip_address

from swarm_worker.net.kernel.raw_netlink import RawNetlink

_NETLINK_SOCK_DIAG, _BY_FAMILY = 4, 20
_REQUEST = struct.Struct("=BBxxI48x")  # of struct inet_diag_req_v2: family, protocol, states
_ANSWER = struct.Struct("=4x2s2x16s40xI")  # of struct inet_diag_msg: local port, local address, owner
_LISTENING = 1 << 10  # TCPF_LISTEN
_ADDRESS_BYTES = {socket.AF_INET: 4, socket.AF_INET6: 16}


def listening(except_uid: int | None = None) -> list[tuple[str, int]]:
    """Return the address and port of each. Raises OSError, as on a kernel without the module tcp_diag."""
    found = []
    with RawNetlink(_NETLINK_SOCK_DIAG) as kernel:
        for family, size in _ADDRESS_BYTES.items():
            for entry in kernel.dump(_BY_FAMILY, _REQUEST.pack(family, socket.IPPROTO_TCP, _LISTENING)):
                port, address, uid = _ANSWER.unpack_from(entry)
                if uid != except_uid:
                    found.append((str(ip_address(address[:size])), int.from_bytes(port, "big")))
    return found

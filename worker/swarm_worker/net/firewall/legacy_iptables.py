"""Asks the kernel about the rules of iptables-legacy, without a process."""

import contextlib
import ctypes
import socket
import struct
from pathlib import Path

from swarm_worker.libc import checked, libc
from swarm_worker.net.families import FAMILIES, IPV4, Family

_GET_INFO = 64  # IPT_SO_GET_INFO, IP6T_SO_GET_INFO
_INFO = struct.Struct("44xI16xI16x")  # of struct ipt_getinfo: where the rules of the chain FORWARD begin and end


def forward_sizes() -> dict[Family, int]:
    """The bytes of the rules in the chain FORWARD, for each IP version in which a program uses iptables-legacy."""
    sizes = {}
    for family in FAMILIES:
        with contextlib.suppress(OSError):  # the kernel has no iptables-legacy, or not this IP version
            # Asking for a table would create it, and iptables-nft would then warn of it.
            if "filter" in Path(f"/proc/thread-self/net/{family.nft}_tables_names").read_text().split():
                sizes[family] = _forward_size(family)
    return sizes


def _forward_size(family: Family) -> int:
    info, length = ctypes.create_string_buffer(b"filter", _INFO.size), ctypes.c_uint(_INFO.size)
    level = socket.IPPROTO_IP if family is IPV4 else socket.IPPROTO_IPV6
    with socket.socket(family.socket_family, socket.SOCK_DGRAM) as asking:
        checked(libc.getsockopt(asking.fileno(), level, _GET_INFO, info, ctypes.byref(length)))
    begin, end = _INFO.unpack(info.raw)
    return int(end - begin)

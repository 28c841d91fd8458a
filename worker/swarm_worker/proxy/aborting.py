"""Ends HAProxy's connections to an address, which it then treats like any failure of a task.

Its own `shutdown sessions` leaves clients without an answer from 3.0 on, so that they send their requests again.
"""

import os
import re
import socket
import struct

from swarm_api.addresses import join_address

from swarm_worker.libc import checked, libc, open_process
from swarm_worker.net.kernel.commands import run

_PIDFD_GETFD = 438  # the number of the system call, which came with Linux 5.6


def abort_connections(pid: int, address: str) -> None:
    """End the connections of a process to IP:PORT, or raise CommandError or OSError."""
    selection = ["--tcp", "--numeric", "dst", address]
    run(["ss", "--kill", *selection])  # without CONFIG_INET_DIAG_DESTROY, this succeeds and does nothing
    for descriptor in re.findall(rf"\bpid={pid},fd=(\d+)", run(["ss", "--processes", *selection])):
        with socket.socket(fileno=_copy_descriptor(pid, int(descriptor))) as connection:
            _shut_down(connection, address)


def _copy_descriptor(pid: int, descriptor: int) -> int:
    process = open_process(pid)
    try:
        copy: int = libc.syscall(_PIDFD_GETFD, process, descriptor, 0)
        checked(min(copy, 0))
        return copy
    finally:
        os.close(process)


def _shut_down(connection: socket.socket, address: str) -> None:
    if connection.family == socket.AF_UNIX or join_address(*connection.getpeername()[:2]) != address:
        return  # the descriptor has been reused since it was listed
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # unsent data is dropped
    connection.shutdown(socket.SHUT_RDWR)

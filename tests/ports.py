"""Ports for the servers of tests.

They are below those that the system gives to outgoing connections, so that no connection takes one while its server is
down. A process hands out each port once, from blocks that no other process of the tests uses while it lives.
"""

import contextlib
import socket
import threading
from collections.abc import Iterator

FIRST, COUNT = 20_000, 12_000  # Linux gives out 32768 and above
_BLOCK = 100


def _own_ports() -> Iterator[int]:
    with contextlib.ExitStack() as claims:
        for first in range(FIRST, FIRST + COUNT, _BLOCK):
            try:
                claims.enter_context(socket.socket(socket.AF_UNIX)).bind(f"\0raftswarm-test-ports-{first}")
            except OSError:  # another process has this block
                continue
            yield from range(first, first + _BLOCK)
    raise RuntimeError("the tests have used up their ports")


_ports = _own_ports()
_lock = threading.Lock()


def free_port(host: str = "127.0.0.1") -> int:
    """A port on which nothing listens."""
    return free_ports(1, host)[0]


def free_ports(count: int, host: str = "127.0.0.1") -> list[int]:
    """Ports on which nothing listens, one after the other in value."""
    while True:
        with _lock:
            ports = [next(_ports) for _ in range(count)]
        with contextlib.suppress(OSError), contextlib.ExitStack() as probes:
            for port in ports:
                probes.enter_context(socket.socket()).bind((host, port))
            if ports[-1] - ports[0] == count - 1:
                return ports

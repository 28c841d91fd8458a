"""What the kernel spends on each way to a container; a part of network_speed.py.

One thread is both client and server, with a socket in the network namespace of each.  The kernel carries a packet to
its receiver within the sender's system call, so this thread's processor time covers the whole way.  The ways take turns
every few milliseconds: other programs slow all of them alike.
"""

from __future__ import annotations

import ctypes
import socket
import time
from collections import defaultdict
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from testbed.host import Host

_SERVER_PORT = 82
_TURNS, _REPEATS = 100, 5
_REQUEST, _ANSWER, _BLOCK = bytes(80), bytes(200), bytes(2**17)
_BUFFER = bytearray(len(_BLOCK))

Rates = dict[str, list[float]]  # by way: thousands in a second of processor time, in each turn


@dataclass(frozen=True)
class Ends:
    """The network namespaces of a client and a server, and an address that leads to the server's port 82."""

    client: Path
    server: Path
    address: tuple[str, int]


def namespace_of(host: Host, container: str) -> Path:
    """A container's network namespace, as this machine finds it."""
    init, pid = host.init(), host.engine.request("GET", f"/containers/{container}/json")["State"]["Pid"]
    assert init is not None
    return Path(f"/proc/{init.pid}/root/proc/{pid}/ns/net")


def rates_of(ways: Mapping[str, Ends]) -> dict[str, Rates]:
    """The rates of each kind of work."""
    with ThreadPoolExecutor(1) as thread:  # this one stays in its namespace
        return thread.submit(_rates_of, ways).result()


def _rates_of(ways: Mapping[str, Ends]) -> dict[str, Rates]:
    found: dict[str, Rates] = defaultdict(lambda: defaultdict(list))
    with ExitStack() as sockets:
        listeners = {}
        for server in {ends.server for ends in ways.values()}:
            _enter(server)
            listeners[server] = sockets.enter_context(socket.create_server(("", _SERVER_PORT)))
        pairs = {name: _Pair(ends, listeners[ends.server], sockets) for name, ends in ways.items()}
        for what, work in _WORK.items():
            for _ in range(_TURNS):
                for name, pair in pairs.items():
                    _enter(ways[name].client)
                    work(pair)  # fills the caches
                    began_s = time.thread_time()
                    for _ in range(_REPEATS):
                        work(pair)
                    found[what][name].append(_REPEATS / (time.thread_time() - began_s) / 1000)
    return found


class _Pair:
    """A client and its server, with a connection that stays open."""

    def __init__(self, ends: Ends, listener: socket.socket, sockets: ExitStack) -> None:
        self._address, self._listener = ends.address, listener
        _enter(ends.client)
        self._client, self._server = map(sockets.enter_context, self._connect())

    def send_block(self) -> None:
        unsent, due = memoryview(_BLOCK), len(_BLOCK)
        while due:
            if len(unsent) == due:  # with nothing on its way, sending cannot block
                unsent = unsent[self._client.send(unsent, socket.MSG_DONTWAIT) :]
            due -= self._server.recv_into(_BUFFER)

    def request(self) -> None:
        _exchange(self._client, self._server)

    def connect_and_request(self) -> None:
        client, server = self._connect()
        with client, server:
            _exchange(client, server)

    def _connect(self) -> tuple[socket.socket, socket.socket]:
        client = socket.socket()
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.connect(self._address)
        return client, self._listener.accept()[0]


_WORK: dict[str, Callable[[_Pair], None]] = {
    "blocks of 128 KiB": _Pair.send_block,
    "requests": _Pair.request,
    "new connections": _Pair.connect_and_request,
}


def _exchange(client: socket.socket, server: socket.socket) -> None:
    client.send(_REQUEST)
    server.recv_into(_BUFFER)
    server.send(_ANSWER)
    client.recv_into(_BUFFER)


def _enter(namespace: Path) -> None:
    with namespace.open() as file:
        if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), 0):
            raise OSError(ctypes.get_errno(), f"setns {namespace}")

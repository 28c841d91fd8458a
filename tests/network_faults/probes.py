"""Lookups and requests from inside of containers and nodes, at a steady pace whatever becomes of the answers.

A socket stays in the network namespace where it was made, so one thread of this process is all clients.  Each exchange
is a generator that yields the socket it waits for.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import selectors
import socket
import struct
import threading
import time
from collections import deque
from collections.abc import Callable, Generator, Iterable
from typing import NamedTuple, TypeVar

from testbed.process import ProcessRef
from tests.network_faults.judge import Route, Sample

PERIOD_S = 1 / 20
TIMEOUT_S = 10.0
_CLONE_NEWNET = 0x40000000
_SO_PEERNAME = 28  # unlike getpeername(), it answers before the connection is made
_TRUNCATED, _CODE, _NXDOMAIN = 0x200, 0xF, 3
_RECORD_BYTES = 16  # of an address, whose name is a pointer to the question
_LIBC = ctypes.CDLL(None, use_errno=True)

T = TypeVar("T")
Exchange = Generator[tuple[socket.socket, int], None, T]


def socket_in(process: ProcessRef, kind: int, family: int = socket.AF_INET) -> socket.socket:
    """A socket in the network namespace of a process. Raises ProcessLookupError when that has ended."""
    try:
        with open("/proc/thread-self/ns/net", "rb", 0) as own, open(f"/proc/{process.pid}/ns/net", "rb", 0) as other:
            _enter(other.fileno())
            try:
                return socket.socket(family, kind)
            finally:
                _enter(own.fileno())
    except (FileNotFoundError, PermissionError) as error:
        raise ProcessLookupError(f"the process {process.pid} has ended") from error


def _enter(namespace: int) -> None:
    if _LIBC.setns(namespace, _CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")


def query(name: str) -> bytes:
    """A DNS query for the IPv4 addresses of a name."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return struct.pack("!6H", 1, 0x100, 1, 0, 0, 0) + labels + struct.pack("!BHH", 0, 1, 1)


class Asker(NamedTuple):
    """A client in the network namespace of a process. Its exchanges raise OSError."""

    process: ProcessRef
    connect_s: float  # below 1 s, a connection whose first packet is lost fails instead of being tried again
    resolver: str = ""

    def look_up(self, name: str) -> Exchange[frozenset[str]]:
        """The addresses of a name."""
        question = query(name)
        with socket_in(self.process, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as udp:
            udp.connect((self.resolver, 53))
            udp.send(question)
            yield udp, selectors.EVENT_READ
            answer = udp.recv(512)
        if int.from_bytes(answer[2:4]) & _TRUNCATED:
            answer = (yield from self._converse(self.resolver, 53, len(question).to_bytes(2) + question))[2:]
        code, count = int.from_bytes(answer[2:4]) & _CODE, int.from_bytes(answer[6:8])
        if code not in (0, _NXDOMAIN) or len(answer) < len(question):
            raise OSError(f"the lookup of {name} failed with code {code}")
        ends = (len(question) + _RECORD_BYTES * (number + 1) for number in range(count))
        return frozenset(socket.inet_ntoa(answer[end - 4 : end]) for end in ends)

    def request(self, address: str, port: int) -> Exchange[frozenset[str]]:
        """The name of the container that answers."""
        answer = yield from self._converse(address, port, b"GET / HTTP/1.0\r\n\r\n")
        words = answer.partition(b"\r\n\r\n")[2].decode().split()
        if not words:
            raise OSError("closed without an answer")
        return frozenset(words[:1])

    def request_by_name(self, name: str) -> Exchange[frozenset[str]]:
        """The name of the container that answers at the one address of a name."""
        addresses = yield from self.look_up(name)
        if len(addresses) != 1:
            raise OSError(f"{name} has the addresses {sorted(addresses)}")
        return (yield from self.request(min(addresses), 80))

    def _converse(self, address: str, port: int, question: bytes) -> Exchange[bytes]:
        with socket_in(self.process, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as tcp:
            tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(self.connect_s * 1000))
            tcp.connect_ex((address, port))
            yield tcp, selectors.EVENT_WRITE
            if code := tcp.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                raise OSError(f"no connection: {os.strerror(code)}")
            tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 0)
            tcp.send(question)
            if port == 53:  # a resolver would wait for more questions
                tcp.shutdown(socket.SHUT_WR)
            answer = b""
            while True:
                yield tcp, selectors.EVENT_READ
                if not (more := tcp.recv(2**16)):
                    return answer
                answer += more


def result_of(exchange: Exchange[T]) -> T:
    """Carry out one exchange in this thread. Raises OSError."""
    try:
        while True:
            with selectors.DefaultSelector() as selector:
                selector.register(*next(exchange))
                if not selector.select(TIMEOUT_S):
                    exchange.throw(TimeoutError(f"no answer within {TIMEOUT_S:g} s"))
    except StopIteration as end:
        return end.value


def ends_of(connection: socket.socket) -> str:
    """The source and the destination of an IPv4 socket, as `conntrack` lists them."""
    source, source_port = connection.getsockname()
    peer = bytes(16)
    with contextlib.suppress(OSError):  # it had no route
        peer = connection.getsockopt(socket.SOL_SOCKET, _SO_PEERNAME, len(peer))
    return f"src={source} dst={socket.inet_ntoa(peer[4:8])} sport={source_port} dport={int.from_bytes(peer[2:4])}"


class Probe(NamedTuple):
    route: Route
    host: str
    client: str
    exchange: Exchange[frozenset[str]]


class Probes:
    """Starts what `due` gives, every PERIOD_S, and collects the outcomes in `samples`."""

    def __init__(self, due: Callable[[], Iterable[Probe]]) -> None:
        self.samples: list[Sample] = []
        self.failures: deque[Sample] = deque(maxlen=1000)  # the latest, for whoever takes them
        self.cpu_s = 0.0
        self._due = due
        self._open: dict[Probe, float] = {}  # -> when it was sent
        self._ends: dict[Probe, str] = {}
        self._selector = selectors.DefaultSelector()

    def are_done(self, since: float, until: float) -> bool:
        """Whether all that were sent in this time have an outcome."""
        return not any(since <= sent <= until for sent in self._open.copy().values())

    def run(self, stopped: threading.Event) -> None:
        next_at = time.monotonic()
        while not stopped.is_set():
            next_at = max(next_at + PERIOD_S, time.monotonic())
            for probe in self._due():
                self._open[probe] = time.monotonic()
                self._advance(probe)
            while (ready := self._selector.select(next_at - time.monotonic())) or time.monotonic() < next_at:
                for key, _ in ready:
                    self._advance(self._selector.unregister(key.fileobj).data)
            for key in list(self._selector.get_map().values()):
                if next_at - self._open[key.data] > TIMEOUT_S:
                    self._selector.unregister(key.fileobj)
                    self._finish(key.data, failure=f"no answer within {TIMEOUT_S:g} s")
            self.cpu_s = time.thread_time()
        self._selector.close()
        for probe in self._open:
            probe.exchange.close()

    def _advance(self, probe: Probe) -> None:
        try:
            waiting, event = next(probe.exchange)
            self._ends[probe] = ends_of(waiting)
            self._selector.register(waiting, event, probe)
        except StopIteration as end:
            self._finish(probe, end.value)
        except ProcessLookupError:
            self._ends.pop(probe, None)
            del self._open[probe]
        except OSError as error:
            self._finish(probe, failure=str(error))

    def _finish(self, probe: Probe, answer: frozenset[str] = frozenset(), failure: str = "") -> None:
        probe.exchange.close()
        sent, now = self._open[probe], time.monotonic()
        sample = Sample(probe.route, probe.host, probe.client, sent, now, answer, failure, self._ends.pop(probe, ""))
        self.samples.append(sample)
        if failure:
            self.failures.append(sample)
        del self._open[probe]

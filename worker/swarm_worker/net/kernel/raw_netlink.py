"""Netlink without pyroute2, for tables with thousands of entries: pyroute2 takes a hundred times as long to decode one.

Everything raises OSError. See netlink(7).
"""

import contextlib
import os
import socket
import struct
from collections.abc import Collection, Iterator, Sequence
from typing import Self

_MESSAGE = struct.Struct("=IHHII")  # length, type, flags, sequence, port
_ATTRIBUTE = struct.Struct("=HH")  # length, type
_REQUEST, _DUMP = 0x1, 0x300
_ERROR, _DONE = 2, 3  # each ends an answer, and holds an error number or 0
_TYPE_BITS = 0x3FFF  # of an attribute; the others are flags
_BUFFER_BYTES = 2**16  # the kernel fills at most half of that
_BATCH_SIZE = 64  # requests in one datagram: the socket's buffer has room for an error about each
_SOL_NETLINK, _NETLINK_ADD_MEMBERSHIP = 270, 1
NETLINK_NETFILTER = 12  # the module `socket` has no name for it
CREATE, CREATE_OR_REPLACE = 0x600, 0x500  # flags of a request
NESTED = 0x8000  # in the type of an attribute that holds attributes


class RawNetlink:
    """A socket for requests, one at a time. Use it in a `with` statement."""

    def __init__(self, protocol: int) -> None:
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def dump(self, kind: int, body: bytes) -> Iterator[bytes]:
        """The body of each entry of a table. Read all of them before the next request."""
        self._socket.send(_message(kind, _DUMP, body))
        while True:
            for answer_kind, answer in _receive(self._socket):
                if answer_kind in (_ERROR, _DONE):
                    _raise_error_in(answer)
                    return
                yield answer

    def get(self, kind: int, body: bytes) -> bytes:
        """Return the body of the one entry that a request asks for."""
        self._socket.send(_message(kind, 0, body))
        answer_kind, answer = next(_receive(self._socket))
        if answer_kind == _ERROR:
            _raise_error_in(answer)
        return answer

    def change(self, kind: int, bodies: Sequence[bytes], *, flags: int = 0, ignore: Collection[int] = ()) -> None:
        """Return when the kernel has carried out these requests. `ignore`: the error numbers that do not count."""
        for start in range(0, len(bodies), _BATCH_SIZE):
            self._socket.send(b"".join(_message(kind, flags, body) for body in bodies[start : start + _BATCH_SIZE]))
            # The kernel carries them out within send(), and answers only those that fail.
            with contextlib.suppress(BlockingIOError):
                while True:
                    for _, answer in _receive(self._socket, socket.MSG_DONTWAIT):
                        _raise_error_in(answer, ignore)


def _message(kind: int, flags: int, body: bytes) -> bytes:
    return _MESSAGE.pack(_MESSAGE.size + len(body), kind, _REQUEST | flags, 0, 0) + body


def _raise_error_in(answer: bytes, ignore: Collection[int] = ()) -> None:
    code = -struct.unpack_from("=i", answer)[0]
    if code and code not in ignore:
        raise OSError(code, os.strerror(code))


def subscribe(protocol: int, group: int) -> socket.socket:
    """A socket for `announced`, which gets what the kernel announces to a multicast group."""
    subscription = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, protocol)
    subscription.bind((0, 0))
    subscription.setsockopt(_SOL_NETLINK, _NETLINK_ADD_MEMBERSHIP, group)
    return subscription


def announced(subscription: socket.socket) -> tuple[list[tuple[int, bytes]], bool]:
    """The type and the body of each message since the last call, and whether none was lost. Never blocks or raises."""
    found: list[tuple[int, bytes]] = []
    is_complete = True
    while True:
        try:
            found += _receive(subscription)
        except BlockingIOError:
            return found, is_complete
        except OSError:  # ENOBUFS
            is_complete = False


def _receive(source: socket.socket, flags: int = 0) -> Iterator[tuple[int, bytes]]:
    """The type and the body of each message in the next datagram."""
    data, start = source.recv(_BUFFER_BYTES, flags), 0
    while start < len(data):
        length, kind, _, _, _ = _MESSAGE.unpack_from(data, start)
        yield kind, data[start + _MESSAGE.size : start + length]
        start += length + -length % 4


def attributes(data: bytes, start: int = 0) -> dict[int, bytes]:
    """The values of the attributes from `start` on, by type."""
    found = {}
    while start < len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, start)
        found[kind & _TYPE_BITS] = data[start + _ATTRIBUTE.size : start + length]
        start += length + -length % 4
    return found


def attribute(kind: int, value: bytes) -> bytes:
    """An attribute of a request."""
    return _ATTRIBUTE.pack(_ATTRIBUTE.size + len(value), kind) + value + bytes(-len(value) % 4)

"""Takes the lines of the access log from one of HAProxy's processes."""

import asyncio
import socket
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from swarm_worker.core.proxy.access_log import DISORDER_US, SHOW_LOG, lines_after, time_of

NO_TIMEOUT = "set timeout cli 20d"
_READ_BYTES = 256 * 1024
_CAUGHT_UP_BYTES = 16 * 1024
_PAUSE_S = 0.1  # the socket fills meanwhile, and then HAProxy sends many lines with one system call


class LineSink(Protocol):
    """Where the lines go."""

    marks: dict[str, bytes]  # of the last line that it has taken, by process id

    def add(self, pid: str, lines: bytes) -> None:
        """Take whole lines of a process."""


class LogFeed:
    """A connection on which a process sends all lines of its ring, and then each new one."""

    def __init__(self, admin_socket: Path, pid: str, log: LineSink) -> None:
        self._pid, self._log = pid, log
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.setblocking(False)
        self._replayed_mark = log.marks.get(pid)  # the lines up to this one were taken by an earlier connection
        self.task = asyncio.create_task(self._run(admin_socket))

    async def close(self) -> None:
        """Take the lines that were sent already, and end."""
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
        await asyncio.wait([self.task], timeout=10 * _PAUSE_S)
        self.task.cancel()

    def take_rest(self, ring: bytes) -> None:
        """Take the lines that had not been sent when the connection was closed."""
        mark = self._log.marks.get(self._pid)
        rest = lines_after(mark, ring) if mark else None
        self._take(ring if rest is None else rest)

    async def _run(self, admin_socket: Path) -> None:
        loop = asyncio.get_running_loop()
        with self._socket, suppress(OSError):
            await loop.sock_connect(self._socket, str(admin_socket))
            await loop.sock_sendall(self._socket, f"{NO_TIMEOUT}; show info; {SHOW_LOG} -w\n".encode())
            rest, has_begun = b"", False
            while data := await loop.sock_recv(self._socket, _READ_BYTES):
                rest += data
                if not has_begun:
                    info, has_ended, lines = rest.lstrip().partition(b"\n\n")
                    if not has_ended:
                        continue
                    if f"\nPid: {self._pid}\n".encode() not in info:
                        return  # a reload came between
                    rest, has_begun = lines, True
                lines, end, rest = rest.rpartition(b"\n")
                self._take(self._without_replayed(lines + end))
                await asyncio.sleep(_PAUSE_S if len(data) < _CAUGHT_UP_BYTES else 0)

    def _without_replayed(self, lines: bytes) -> bytes:
        mark = self._replayed_mark
        if mark is None:
            return lines
        rest = lines_after(mark, lines)
        if rest is None and time_of(lines) <= time_of(mark) + DISORDER_US:
            return b""
        self._replayed_mark = None  # it was found, or the ring has lost it
        return lines if rest is None else rest

    def _take(self, lines: bytes) -> None:
        if lines.strip():
            self._log.add(self._pid, lines)

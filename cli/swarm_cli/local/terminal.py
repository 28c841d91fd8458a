"""This terminal as the terminal of a process elsewhere, and what is typed or piped into this command."""

import contextlib
import os
import select
import signal
import sys
import termios
import tty
from collections.abc import Iterator
from types import FrameType
from typing import NoReturn

from swarm_api.containers_pb2 import ProcessInput, TerminalSize

_CHUNK_BYTES = 256 * 1024
_CTRL_D = b"\x04"


def terminal_size() -> TerminalSize:
    """The size of the terminal, as the process elsewhere should have it."""
    columns, rows = os.get_terminal_size(sys.stdout.fileno() if sys.stdout.isatty() else sys.stdin.fileno())
    return TerminalSize(rows=rows, columns=columns)


def is_background_job() -> bool:
    """Whether standard input is a terminal that another job has; reading it would stop this process."""
    try:
        return os.tcgetpgrp(sys.stdin.fileno()) != os.getpgrp()
    except OSError:
        return False


@contextlib.contextmanager
def raw_terminal() -> Iterator[None]:
    """Meanwhile every key goes to the process, also Ctrl-C and Ctrl-Z; afterwards the terminal is as it was."""
    stdin = sys.stdin.fileno()
    before = termios.tcgetattr(stdin)
    handlers = {one: signal.signal(one, _exit) for one in (signal.SIGTERM, signal.SIGHUP)}
    try:
        tty.setraw(stdin)
        yield
    finally:
        termios.tcsetattr(stdin, termios.TCSADRAIN, before)
        for one, handler in handlers.items():
            signal.signal(one, handler)


def _exit(number: int, _: FrameType | None) -> NoReturn:
    sys.exit(128 + number)


class Input:
    """What this command receives for a process, as an iterator for another thread; `close` ends it."""

    def __init__(self, *, stdin: bool, terminal: bool) -> None:
        """Of `stdin`, all that comes; of a `terminal`, the changes of its size."""
        self._stdin = stdin
        self._has_terminal = terminal
        self._wake, self._waker = os.pipe()
        self._is_closed = False
        self.is_cut = False
        self._handler = signal.signal(signal.SIGWINCH, self._on_resize) if terminal else None

    def __iter__(self) -> Iterator[ProcessInput]:
        stdin = sys.stdin.fileno()
        sources = [self._wake, stdin] if self._stdin else [self._wake]
        while True:
            ready, _, _ = select.select(sources, [], [])
            if self._is_closed:
                os.close(self._wake)
                return
            if self._wake in ready and os.read(self._wake, 64):
                yield ProcessInput(resize=terminal_size())
            if stdin in ready:
                data = _read(stdin)
                if not data and self._has_terminal and os.isatty(stdin):
                    # Typed before the terminal was raw. At the end of a terminal's input, Docker drops its output.
                    data = _CTRL_D
                if self.is_cut:
                    sources.remove(stdin)
                elif not data:
                    return
                else:
                    yield ProcessInput(stdin=data)

    def cut(self) -> None:
        """Pass on no more of standard input, and not its end either."""
        self.is_cut = True

    def close(self) -> None:
        """End the iteration; nothing more is read, so the rest stays for the next program."""
        self._is_closed = True
        if self._handler is not None:
            signal.signal(signal.SIGWINCH, self._handler)
        os.close(self._waker)

    def _on_resize(self, _: int, __: FrameType | None) -> None:
        os.write(self._waker, b"x")


def _read(stdin: int) -> bytes:
    """What has come; nothing at its end, and when the terminal is gone."""
    try:
        return os.read(stdin, _CHUNK_BYTES)
    except OSError:
        return b""

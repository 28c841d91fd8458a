"""A command on a terminal, as over ssh."""

import os
import re
import select
import subprocess
import termios
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from testbed.host import Host
from testbed.process import kill_tree

_DEADLINE_S = 60


@dataclass
class Terminal:
    """The user's side."""

    process: "subprocess.Popen[bytes]"
    descriptor: int
    unread: bytes = b""

    def type(self, keys: str) -> None:
        os.write(self.descriptor, keys.encode())

    def resize(self, rows: int, columns: int) -> None:
        termios.tcsetwinsize(self.descriptor, (rows, columns))

    def expect(self, pattern: str) -> bytes:
        """What is printed up to the next match, and with it."""
        deadline = time.monotonic() + _DEADLINE_S
        while not (found := re.search(pattern.encode(), self.unread)):
            assert time.monotonic() < deadline, f"no {pattern!r} in {self.unread[-3000:]!r}"
            if select.select([self.descriptor], [], [], 1)[0]:
                self.unread += os.read(self.descriptor, 65536)
        seen, self.unread = self.unread[: found.end()], self.unread[found.end() :]
        return seen


@contextmanager
def on_terminal(host: Host, *words: str) -> Iterator[Terminal]:
    """Run a command on a terminal of 80x24."""
    ours, its = os.openpty()
    termios.tcsetwinsize(ours, (24, 80))
    command = host.exec_argv(["setsid", "--ctty", "--wait", *words])
    environment = host.environment() | {"TERM": "xterm", "COLUMNS": "80", "LINES": "24"}
    with subprocess.Popen(command, stdin=its, stdout=its, stderr=its, env=environment) as process:
        try:
            yield Terminal(process, ours)
        finally:
            if process.poll() is None:
                kill_tree(process.pid)
            os.close(ours)
            os.close(its)

"""A command that runs on a host while a test does something else."""

import re
import subprocess
import tempfile
import threading
from contextlib import suppress
from pathlib import Path
from typing import Self

from testbed.host import Host
from testbed.process import kill_tree, wait_until

DEADLINE_S = 60
_BLOCK_BYTES = 64 * 1024
_PAUSE_S = 0.05


class Command:
    """Its output is read, and its input written, at about 1 MB/s until `hurry`: so a large copy stays under way."""

    def __init__(self, host: Host, *words: str) -> None:
        self.first_output = b""
        self.received_bytes = self.sent_bytes = 0
        self._name = f"`{' '.join(words)}`"
        self._hurries = threading.Event()
        self._errors = tempfile.NamedTemporaryFile()  # noqa: SIM115 - closed in __exit__
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(
            host.exec_argv(words), bufsize=0, stdin=pipe, stdout=pipe, stderr=self._errors, env=host.environment()
        )
        self._threads = [threading.Thread(target=self._read, daemon=True)]
        self._threads[0].start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with self._process, self._errors:
            if self._process.poll() is None:
                kill_tree(self._process.pid)
            self.wait()

    @property
    def errors(self) -> str:
        """Its standard error so far."""
        return Path(self._errors.name).read_text()

    def send(self, head: bytes, zeros: int) -> None:
        """Begin to write `head` and at least so many zeros to its standard input."""
        self._threads.append(threading.Thread(target=self._write, args=(head, zeros), daemon=True))
        self._threads[-1].start()

    def type(self, data: bytes) -> None:
        """Write a little to its standard input, which stays open."""
        assert self._process.stdin is not None
        self._process.stdin.write(data)

    def hurry(self) -> None:
        self._hurries.set()

    def wait(self, timeout_s: float = DEADLINE_S) -> int:
        """Its exit code."""
        self.hurry()
        code = self._process.wait(timeout_s)
        for thread in self._threads:
            thread.join(DEADLINE_S)
        return code

    def wait_for_output(self, beyond_bytes: int = 0) -> None:
        def has_come() -> bool:
            assert self._process.poll() is None, f"{self._name} ended: {self.errors}"
            return self.received_bytes > beyond_bytes

        wait_until(has_come, f"output of {self._name}", DEADLINE_S, _PAUSE_S)

    def goes_on(self) -> None:
        """Wait for more output."""
        self.wait_for_output(self.received_bytes)

    def fails(self, reason: str) -> None:
        """Wait until it has failed, with a sentence that matches `reason` as its last line."""
        assert self.wait() != 0, f"{self._name} reports success"
        last = self.errors.strip().rpartition("\n")[2]
        assert re.fullmatch(rf"Error: ({reason})[^<>{{}}\[\]]*", last), f"{self._name} says: {self.errors}"

    def _read(self) -> None:
        assert self._process.stdout is not None
        while data := self._process.stdout.read(_BLOCK_BYTES):
            self.first_output = self.first_output or data
            self.received_bytes += len(data)
            self._hurries.wait(_PAUSE_S)

    def _write(self, head: bytes, zeros: int) -> None:
        assert self._process.stdin is not None
        with suppress(BrokenPipeError), self._process.stdin as stdin:
            stdin.write(head)
            while self.sent_bytes < zeros:
                self.sent_bytes += stdin.write(bytes(_BLOCK_BYTES))
                self._hurries.wait(_PAUSE_S)

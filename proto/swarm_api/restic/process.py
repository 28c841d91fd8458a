"""One run of restic.  It ends with its block or with this process, and always before its input does.

restic takes the end of its input for the end of the data, and would store a cut stream as a snapshot.
"""

import asyncio
import fcntl
import os
import signal
import subprocess
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import IO, TypeVar, cast

from swarm_api.node_backups_pb2 import ResticRepository
from swarm_api.restic.access import https_settings, invocation, memory_file, program
from swarm_api.restic.errors import Cause, ResticError, explained
from swarm_api.runtime.uninterrupted import uninterrupted

T = TypeVar("T")

PIPE_BYTES = 1024 * 1024
_UNLOCK_TIMEOUT_S = 3.0
_READING = frozenset({"cat", "check", "dump", "list", "ls", "restore", "snapshots", "stats"})
_IDLE_TRAFFIC_BYTES = 128 * 1024  # more than locks and failing requests cause while a caller waits
_OOM_SCORE = "500"  # when memory runs out, a backup gives way to services; it would inherit the daemon's protection


class Process:
    """A running restic.  Call `write` and `read`, which block, through `on_thread`."""

    def __init__(self, child: subprocess.Popen[bytes], messages: Path, patience_s: float) -> None:
        self._child = child
        self._input, self._output = cast("IO[bytes]", child.stdin), cast("IO[bytes]", child.stdout)
        self._messages = messages
        self._patience_s = patience_s
        self._thread = ThreadPoolExecutor(1, "restic")
        self.passed_bytes = 0
        for pipe in (self._input, self._output):
            with suppress(OSError):
                fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, PIPE_BYTES)

    def write(self, data: bytes) -> None:
        """Add to restic's input; ResticError if it has ended."""
        try:
            self.passed_bytes += self._input.write(data)
        except BrokenPipeError:
            raise self._failure() from None

    def read(self, size: int = PIPE_BYTES) -> bytes:
        """Return so much of restic's output, or the rest; ResticError in place of the end if it has failed."""
        data = self._output.read(size)
        self.passed_bytes += len(data)
        if len(data) < size and self._child.wait():
            raise self._failure()
        return data

    async def on_thread(self, work: Callable[..., T], *arguments: object) -> T:
        """Do blocking work with the streams; ResticError if restic stands still.  The end of the run waits for it."""
        result = asyncio.get_running_loop().run_in_executor(self._thread, work, *arguments)
        try:
            while True:
                before, traffic_before = self.passed_bytes, self._traffic_bytes()
                if (await asyncio.wait({result}, timeout=self._patience_s))[0]:
                    return result.result()
                if self.passed_bytes == before and self._traffic_bytes() - traffic_before < _IDLE_TRAFFIC_BYTES:
                    raise explained(self.printed(), Cause.UNREACHABLE, f"no answer for {self._patience_s:.0f} s")
        finally:
            result.cancel()

    async def finish(self) -> bytes:
        """Declare the input complete, and return the rest of the output once restic has succeeded."""
        await self.on_thread(self._close_input)
        return await self.on_thread(b"".join, iter(self.read, b""))

    def read_from(self, file: IO[bytes]) -> None:
        """After `finish`, give a file that restic has written as if it were its output."""
        self._output.close()
        self._output = file
        self.passed_bytes = 0

    def printed(self) -> str:
        """Return restic's warnings and errors so far."""
        return self._messages.read_bytes().decode(errors="replace")

    def end(self) -> None:
        """End restic and the work on its streams.  An interrupt lets it remove its lock.  Blocks."""
        self._child.send_signal(signal.SIGINT)
        try:
            self._child.wait(_UNLOCK_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._child.kill()
            self._child.wait()
        self._thread.shutdown()
        self._close_input()
        self._output.close()

    def _traffic_bytes(self) -> int:
        """Return all that restic has read and written.  On a slow link, it uploads for long without taking input."""
        try:
            counters = dict(line.split(": ") for line in Path(f"/proc/{self._child.pid}/io").read_text().splitlines())
        except OSError:
            return 0
        return int(counters["rchar"]) + int(counters["wchar"])

    def _close_input(self) -> None:
        with suppress(BrokenPipeError):
            self._input.close()

    def _failure(self) -> ResticError:
        if (code := self._child.wait()) < 0:
            return ResticError(Cause.KILLED, f"signal {-code}")
        return explained(self.printed(), Cause.OTHER, f"exit code {code}")


@asynccontextmanager
async def running(repository: ResticRepository, *arguments: str, patience_s: float) -> AsyncIterator[Process]:
    """Run a command of restic for the time of the block."""
    if repository.read_only and not _only_reads(arguments):
        raise ResticError(Cause.READ_ONLY, "the original cluster may still use it")
    with ExitStack() as files:
        https_env = await https_settings(repository, files)
        process = _start(repository, arguments, https_env, files, patience_s)
        try:
            yield process
        finally:
            await uninterrupted(asyncio.get_running_loop().run_in_executor(None, process.end))


def _only_reads(arguments: tuple[str, ...]) -> bool:
    return arguments == ("version",) or (arguments[0] in _READING and "--no-lock" in arguments)


def _start(
    repository: ResticRepository,
    arguments: tuple[str, ...],
    https_env: dict[str, str],
    files: ExitStack,
    patience_s: float,
) -> Process:
    try:
        messages = Path(memory_file("", files))
        command, env = invocation(repository, files, messages)
        child = subprocess.Popen(
            [program("setpriv"), "--pdeathsig=KILL", *command, *arguments],
            env=env | https_env,
            cwd=os.sep,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=files.enter_context(messages.open("ab")),
            start_new_session=True,
        )
    except (OSError, ValueError) as error:
        raise ResticError(Cause.OTHER, str(error)) from error
    with suppress(OSError):
        Path(f"/proc/{child.pid}/oom_score_adj").write_text(_OOM_SCORE)
    return Process(child, messages, patience_s)

"""Keeps this node's manager running.

The manager is a process of its own, so that a crash of the daemon does not cost the cluster a manager: when the daemon
starts again, it finds the running manager by its pid file and watches it like its own child, unless it is of another
version. The manager's output goes to `<state>/log/manager.log`.
"""

import asyncio
import contextlib
import json
import os
import signal
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

import structlog
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.files.atomic_file import open_log, write_private
from swarm_api.releases import VERSION

from swarm_worker import procfs
from swarm_worker.libc import open_process

BACKOFF_S = (0.2, 10.0)  # before a restart: first and longest
STABLE_S = 30.0  # a manager that ran this long is restarted after the shortest pause again
STOP_GRACE_S = 10.0
SETTLE_S = 2.0  # a manager has started once it serves at two looks that are this far apart
_LASTING_FAILURES = 2  # in a row; after a single one, it has merely restarted
_TAIL_BYTES = 64 * 1024  # of the log; its last line may hold a traceback

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class Process:
    """A running manager, our child or not; its start time tells it from a later process with the same id."""

    pid: int
    started: int

    @staticmethod
    def of(pid: int) -> "Process | None":
        """The process with this id, if there is one that is not a zombie."""
        try:
            state, started = procfs.stat(pid)
        except OSError:
            return None
        return None if state in "ZX" else Process(pid, started)

    @property
    def alive(self) -> bool:
        """Whether it still runs."""
        return Process.of(self.pid) == self


class Supervisor:
    """Starts the manager, restarts it when it exits, stops it on request."""

    def __init__(
        self, command: Sequence[str], log_file: Path, pid_file: Path, is_serving: Callable[[], bool] = lambda: True
    ) -> None:
        self._command = list(command)
        self._is_serving = is_serving
        self._log_file = log_file
        self._pid_file = pid_file
        self._version_file = pid_file.with_suffix(".version")
        self._process: Process | None = None
        self._failures = 0  # since the manager last started well
        self.state = "starting"  # for people
        self.last_failure = ""  # why the manager ended; it stays through the attempts, until one succeeds

    @property
    def problem(self) -> str:
        """Why the manager keeps ending, if it does."""
        return self.last_failure if self._failures >= _LASTING_FAILURES else ""

    async def run(self) -> None:
        """Supervise until cancelled. The manager keeps running: `stop` stops it, and the next `run` finds it."""
        backoff_s = BACKOFF_S[0]
        loop = asyncio.get_running_loop()
        while True:
            began = loop.time()
            settling = asyncio.create_task(self._notice_start())
            try:
                code = await self._run_once()
            finally:
                settling.cancel()
            if code:
                self._notice_failure(code)
            backoff_s = BACKOFF_S[0] if loop.time() - began > STABLE_S else backoff_s
            self.state = f"restarting: {_ending(code)}; {self.last_words()}"
            log.warning("the manager exited", exit_code=code, restart_in_s=backoff_s)
            await asyncio.sleep(backoff_s)
            backoff_s = min(backoff_s * 2, BACKOFF_S[1])

    async def _notice_start(self) -> None:
        """Forget the failures once the manager serves, and has not ended right after that."""
        was_serving = False
        while self._failures:
            await asyncio.sleep(SETTLE_S)
            is_serving = self._is_serving()
            if was_serving and is_serving:
                self._failures, self.last_failure = 0, ""
            was_serving = is_serving

    def _notice_failure(self, code: int) -> None:
        self._failures += 1
        if code < 0:  # it had no time for last words
            cause = f"It was {_ending(code)}: 'dmesg' shows whether the machine ran out of memory"
        else:
            cause = _cause_in(self.last_words())
        self.last_failure = f"{cause[:1].upper()}{cause[1:MAX_PROBLEM_LENGTH].rstrip('.')}."

    def is_running(self) -> bool:
        """Return whether the manager runs, also if an earlier daemon started it."""
        return self._find() is not None

    def last_words(self) -> str:
        """The last line of the manager's log."""
        try:
            with self._log_file.open("rb") as file:
                file.seek(max(0, self._log_file.stat().st_size - _TAIL_BYTES))
                lines = file.read().decode(errors="replace").splitlines()
        except OSError:
            return "its log is empty"
        return next((line for line in reversed(lines) if line.strip()), "its log is empty")

    async def _run_once(self) -> int | None:
        """Run the manager, or watch the one that runs already, until it exits; the exit code, if known."""
        found = self._find()
        if found and not self._has_our_version(found):
            log.info("replacing a manager of another version", pid=found.pid)
            self._process = found
            await self.stop()
        elif found:
            log.info("found the manager running", pid=found.pid)
            self._process, self.state = found, "running"
            await _end_of(found.pid)
            return None
        try:
            child = self._start()
        except OSError as error:
            log.error("the manager could not be started", error=str(error))  # noqa: TRY400 - no traceback for people
            with contextlib.suppress(OSError), open_log(self._log_file) as output:
                output.write(f"the manager could not be started: {error}\n".encode())
            return 127
        self._process, self.state = Process.of(child.pid), "running"
        await _end_of(child.pid)
        return child.wait()

    def _start(self) -> "subprocess.Popen[bytes]":
        """Start the manager and note its pid, without a moment in between at which this task could be cancelled.

        asyncio's own subprocesses do not serve: it kills one whose transport is collected, as when the daemon ends.
        """
        with open_log(self._log_file) as output:
            child = subprocess.Popen(
                self._command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,  # a Ctrl-C at the daemon's terminal must not reach it
            )
        self._pid_file.write_text(f"{child.pid}\n")
        write_private(self._version_file, f"{child.pid} {VERSION}\n".encode(), durable=False)
        return child

    def _has_our_version(self, manager: Process) -> bool:
        return self._version_file.exists() and self._version_file.read_text().split() == [str(manager.pid), VERSION]

    def _find(self) -> Process | None:
        try:
            pid = int(self._pid_file.read_text())
            command = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        except (OSError, ValueError):
            return None
        ours = [part.encode() for part in self._command[1:]]  # another version may be installed elsewhere
        return Process.of(pid) if command[-len(ours) - 1 : -1] == ours else None

    async def stop(self) -> None:
        """Stop the manager: SIGTERM, then SIGKILL after STOP_GRACE_S. Call this after `run` was cancelled."""
        process, self.state = self._process, "stopped"
        if process is None or not process.alive:
            return
        with contextlib.suppress(ProcessLookupError):
            os.kill(process.pid, signal.SIGTERM)
        try:
            async with asyncio.timeout(STOP_GRACE_S):
                await _end_of(process.pid)
        except TimeoutError:
            log.warning("the manager does not stop; killing it", pid=process.pid)
            with contextlib.suppress(ProcessLookupError):
                os.kill(process.pid, signal.SIGKILL)
        self._pid_file.unlink(missing_ok=True)
        self._version_file.unlink(missing_ok=True)


async def _end_of(pid: int) -> None:
    """Wait until the process exits, whether it is our child or not."""
    try:
        handle = open_process(pid)
    except ProcessLookupError:
        return
    loop, ended = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(handle, ended.set)
    try:
        await ended.wait()
    finally:
        loop.remove_reader(handle)
        os.close(handle)


def _ending(code: int | None) -> str:
    if code is None:
        return "it exited"
    return f"killed by signal {-code}" if code < 0 else f"exited with code {code}"


def _cause_in(line: str) -> str:
    """Return what the last line of the log says: the manager's refusal, the end of a traceback, or an event."""
    try:
        event = json.loads(line)
    except ValueError:
        event = None
    if not isinstance(event, dict):
        return line.removeprefix("swarm-manager: ")
    exception = str(event.get("exception", "")).strip().rpartition("\n")[2]
    return ": ".join(str(part) for part in (event.get("event"), event.get("error"), exception) if part) or line

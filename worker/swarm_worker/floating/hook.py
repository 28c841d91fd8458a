"""Runs the operator's program that has a cloud provider send an address to this machine."""

import asyncio
import contextlib
import os
import signal
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from functools import partial
from typing import IO

import structlog
from swarm_api.runtime._restarts import keep_running

from swarm_worker.errors import WorkerError

TIMEOUT_S = 30.0
_FIRST_DELAY_S, _MAX_DELAY_S = 1.0, 30.0
_QUOTED_BYTES = 200

log = structlog.get_logger(__name__)


class HookError(WorkerError):
    """The hook did not succeed. The text is a clause that follows "The hook"."""


class HookRun:
    """Repeats the hook for one lease until it succeeds or `task` is cancelled."""

    def __init__(self, command: Sequence[str], hears_leader: Callable[[], bool]) -> None:
        self.failure = ""
        self.task = asyncio.create_task(
            keep_running("floating address hook", partial(self._repeat, command, hears_leader))
        )

    async def _repeat(self, command: Sequence[str], hears_leader: Callable[[], bool]) -> None:
        delay_s = _FIRST_DELAY_S
        while True:
            if not hears_leader():  # it might take the address from a successor
                await asyncio.sleep(_FIRST_DELAY_S)
                continue
            try:
                await run_hook(command)
            except HookError as error:
                self.failure = str(error)
                log.warning("the hook of a floating address failed", command=command, reason=self.failure)
            else:
                self.failure = ""
                return
            await asyncio.sleep(delay_s)
            delay_s = min(2 * delay_s, _MAX_DELAY_S)


async def run_hook(command: Sequence[str], timeout_s: float = TIMEOUT_S) -> None:
    """Run the hook once. A timeout or a cancellation also ends its children. Raises HookError."""
    try:
        with tempfile.TemporaryFile() as errors:  # a pipe would stay open in a child that the hook leaves behind
            async with asyncio.timeout(timeout_s):
                code = await _exit_code(command, errors)
            if code:
                raise HookError(": ".join(filter(None, (f"ended with code {code}", _last_line(errors)))))
    except TimeoutError:
        raise HookError(f"did not end within {timeout_s:g} s") from None
    except OSError as error:
        raise HookError(f"cannot be started ({command[0]}: {error.strerror})") from error


async def _exit_code(command: Sequence[str], errors: IO[bytes]) -> int:
    process = await asyncio.create_subprocess_exec(
        *command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=errors, start_new_session=True
    )
    try:
        return await process.wait()
    except asyncio.CancelledError:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()
        raise


def _last_line(file: IO[bytes]) -> str:
    file.seek(max(0, file.seek(0, os.SEEK_END) - _QUOTED_BYTES))
    return file.read(_QUOTED_BYTES).decode(errors="replace").strip().rpartition("\n")[2]

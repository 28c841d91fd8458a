"""Pauses containers for a moment, with the kernel's freezer and without the engine.

The engine's own pause ends only when the engine gets to it, makes a container unhealthy, and takes its traffic away.
Here, requests just wait.
"""

import asyncio
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import cast

from swarm_api.files.machine_files import on_machine, runs_in_image
from swarm_api.runtime.uninterrupted import uninterrupted

from swarm_worker.tasks import freezer_guard
from swarm_worker.tasks.usage import ContainerGoneError, UsageReader

LIMIT_S = 1.8  # two seconds are promised, also on a busy machine
TOO_SHORT = "copying them takes longer than a pause may last: two seconds, or the time between two health checks"
_CANNOT = "this node cannot freeze their writers"


class PauseError(Exception):
    """No pause has covered the work. The text is a clause that says why."""


def freezer_of(container_id: str, pid: int) -> Path:
    """Return the file that freezes the container with this first process. Raises PauseError."""
    try:
        groups = UsageReader().groups(container_id, pid)
    except ContainerGoneError as error:
        raise PauseError("one of their writers was just ending") from error
    group, name = (groups["freezer"], "freezer.state") if "freezer" in groups else (groups.get("", ""), "cgroup.freeze")
    if container_id not in Path(group).name:  # any other group has more processes than the container's
        raise PauseError(_CANNOT)
    return on_machine(f"{group}/{name}")


@asynccontextmanager
async def frozen(freezers: Sequence[Path], latest_end_s: float) -> AsyncIterator[float]:
    """Freeze the containers during the block, and yield when that ends anyway. Raises PauseError.

    Times are of the monotonic clock.
    """
    arguments = map(str, (latest_end_s, LIMIT_S, *freezers))
    command = (sys.executable, "-I", "-S", freezer_guard.__file__, *arguments)
    try:
        guard = await asyncio.create_subprocess_exec(
            *command, stdin=PIPE, stdout=PIPE, stderr=DEVNULL, start_new_session=True
        )
    except OSError as error:
        raise PauseError(_CANNOT) from error
    orders, answers = cast("asyncio.StreamWriter", guard.stdin), cast("asyncio.StreamReader", guard.stdout)
    ended = asyncio.ensure_future(_outlive(guard, freezers))
    try:
        if runs_in_image():
            _leave_own_container(guard.pid)
        orders.write(b"\n")
        if not (end_s := await answers.readline()):
            raise PauseError(_CANNOT if await guard.wait() else "their writers did not come to a halt in time")
        yield float(end_s)
    finally:
        orders.close()
        await uninterrupted(ended)
    if not await answers.read():
        raise PauseError(TOO_SHORT)


async def _outlive(guard: asyncio.subprocess.Process, freezers: Sequence[Path]) -> None:
    """Wait for the guard's end, and thaw in its place if it was killed."""
    if await guard.wait() < 0:
        for freezer in freezers:
            freezer_guard.thaw(freezer)


def _leave_own_container(pid: int) -> None:
    """Move a process to the machine's top groups. The engine kills all that are in the worker's when that ends."""
    top = on_machine("/sys/fs/cgroup")
    for processes in list(top.glob("cgroup.procs")) or top.glob("*/cgroup.procs"):  # version 1 has several trees
        with suppress(OSError):
            processes.write_text(str(pid))

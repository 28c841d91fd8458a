"""Ends the commands whose users are gone, which Docker would let run forever.

While a command has a user, an empty file names its process.  So it can be ended without the engine, which forgets its
commands when it restarts, and by the next worker if this one dies.
"""

import asyncio
import contextlib
import os
import signal
from pathlib import Path

from swarm_worker import procfs
from swarm_worker.core.backup_commands import is_dump

GRACE_S = 10.0
_ROUNDS = 30  # for each signal; a script with a loop always has a new child
_ROUND_S = 0.1


def mark(folder: Path, pid: int) -> Path:
    """The new file for a process that leads a group, as each command of the engine does; OSError if it has ended."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    file = folder / _name(pid)
    file.touch()
    return file


async def hang_up(file: Path, grace_s: float = GRACE_S) -> None:
    """End a marked command as when its terminal is closed; one that ignores that is killed after `grace_s`."""
    for number in (signal.SIGHUP, signal.SIGKILL):
        await _unwind_dump(file, number)
    if _signal(file, signal.SIGHUP):
        await asyncio.sleep(grace_s)
        _signal(file, signal.SIGKILL)
    await asyncio.to_thread(file.unlink, missing_ok=True)


async def _unwind_dump(file: Path, number: int) -> None:
    """Signal each process of a dump only after it has reaped its children.

    An orphan goes to the container's process 1. If that is PostgreSQL, it takes the orphan's death for a crash, and
    drops all of its clients. Other commands are not ended this way, as a script may go on to its next line meanwhile.
    """
    leader = int(file.stem)
    signalled = {leader}  # it ends after its child
    for _ in range(_ROUNDS):
        if not _is_running_dump(file):
            return
        for pid in await asyncio.to_thread(procfs.childless_members, leader) - signalled:
            signalled.add(pid)
            with contextlib.suppress(OSError):
                os.kill(pid, number)
        await asyncio.sleep(_ROUND_S)


def _is_running_dump(file: Path) -> bool:
    pid = int(file.stem)
    with contextlib.suppress(OSError):
        return _name(pid) == file.name and is_dump(procfs.command_line(pid))
    return False


def _signal(file: Path, number: int) -> bool:
    """Signal the command's group; False if the command has ended."""
    pid = int(file.stem)
    with contextlib.suppress(OSError):
        if _name(pid) == file.name:
            os.killpg(pid, number)
            return True
    return False


def _name(pid: int) -> str:
    """`PID.START`, which a later process with the same number does not have."""
    return f"{pid}.{procfs.stat(pid).start_time}"

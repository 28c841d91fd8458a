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

GRACE_S = 10.0


def mark(folder: Path, pid: int) -> Path:
    """The new file for a process that leads a group, as each command of the engine does; OSError if it has ended."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    file = folder / _name(pid)
    file.touch()
    return file


async def hang_up(file: Path, grace_s: float = GRACE_S) -> None:
    """End a marked command as when its terminal is closed; one that ignores that is killed after `grace_s`."""
    if _signal(file, signal.SIGHUP):
        await asyncio.sleep(grace_s)
        _signal(file, signal.SIGKILL)
    await asyncio.to_thread(file.unlink, missing_ok=True)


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

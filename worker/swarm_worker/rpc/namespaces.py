"""A container's view of the network and of /etc, without running anything in it."""

import asyncio
import os
import stat
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import TypeVar

from swarm_api.files.bounded_file import read_bounded

from swarm_worker.libc import enter_network_of
from swarm_worker.tasks.runtime import UnavailableError

T = TypeVar("T")
_MAX_FILE_BYTES = 1024 * 1024


async def in_network_of(pid: int, work: Callable[[], T]) -> T:
    """Call a function, which may block, in the network namespace of a process; UnavailableError if that has ended."""

    def enter_and_work() -> T:
        try:
            enter_network_of(pid)
        except OSError as error:
            raise UnavailableError("The task has just ended.") from error
        return work()

    thread = ThreadPoolExecutor(1)  # of its own: it stays in that namespace until it ends
    try:
        return await asyncio.get_running_loop().run_in_executor(thread, enter_and_work)
    finally:
        thread.shutdown(wait=False)


def read_etc(root: Path, name: str) -> str:
    """The file `name` in /etc of the container with this root; empty unless it is a regular file of at most 1 MiB.

    Links are not followed: from outside of the container they lead to the node's files.
    """
    try:
        with ExitStack() as opened:
            folder = os.open(root / "etc", os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW)
            opened.callback(os.close, folder)
            file = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=folder)
            opened.callback(os.close, file)
            if not stat.S_ISREG(os.fstat(file).st_mode):
                return ""
            return read_bounded(f"/proc/self/fd/{file}", _MAX_FILE_BYTES).decode(errors="replace")
    except OSError:
        return ""

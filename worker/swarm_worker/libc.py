"""System calls that Python does not have."""

import ctypes
import os
from pathlib import Path

_CLONE_NEWNET = 0x40000000

libc = ctypes.CDLL(None, use_errno=True)


def checked(result: int) -> None:
    """Raise OSError unless a call of `libc` returned 0."""
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def enter_network_of(pid: int) -> None:
    """Move the calling thread into the network namespace of a process. Raises OSError."""
    with Path(f"/proc/{pid}/ns/net").open("rb") as namespace:
        checked(libc.setns(namespace.fileno(), _CLONE_NEWNET))

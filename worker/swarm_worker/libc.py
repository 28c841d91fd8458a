"""System calls that Python does not have."""

import ctypes
import os
from pathlib import Path

_CLONE_NEWNET = 0x40000000
_M_ARENA_MAX = -8
_PIDFD_OPEN = 434  # on amd64 and arm64

libc = ctypes.CDLL(None, use_errno=True)


def checked(result: int) -> None:
    """Raise OSError unless a call of `libc` returned 0."""
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def enter_network_of(pid: int) -> None:
    """Move the calling thread into the network namespace of a process. Raises OSError."""
    with Path(f"/proc/{pid}/ns/net").open("rb") as namespace:
        checked(libc.setns(namespace.fileno(), _CLONE_NEWNET))


def open_process(pid: int) -> int:
    """Return a descriptor that becomes readable when the process ends. Raises OSError, such as ProcessLookupError.

    Portable builds of Python lack `os.pidfd_open`.
    """
    descriptor: int = libc.syscall(_PIDFD_OPEN, pid, 0)
    checked(min(descriptor, 0))
    return descriptor


def use_one_heap() -> None:
    """Have all later threads allocate from one heap.

    glibc makes up to eight for each core.  Each keeps what the largest transfer of any of its threads has needed, so
    a daemon with many threads grows for hours.  Python's threads take turns anyway.
    """
    if hasattr(libc, "mallopt"):
        libc.mallopt(_M_ARENA_MAX, 1)

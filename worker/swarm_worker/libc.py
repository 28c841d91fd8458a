"""System calls that Python does not have."""

import ctypes
import os
from pathlib import Path

_CLONE_NEWNET = 0x40000000
_M_ARENA_MAX = -8
_PIDFD_OPEN = 434  # on amd64 and arm64
_SYNC_WRITE_AND_WAIT = 7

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


def write_out(handle: int) -> None:
    """Write a file's changed pages to its disk, and spare that the flush of `fsync`. Raises OSError."""
    checked(libc.sync_file_range(handle, ctypes.c_int64(0), ctypes.c_int64(0), _SYNC_WRITE_AND_WAIT))


def copy_range(source: int, offset: int, length: int, target: int, target_offset: int) -> bool:
    """Say whether the kernel has copied all these bytes between two files. It does so only within one file system.

    Portable builds of Python lack `os.copy_file_range`.
    """
    start, target_start = (ctypes.byref(ctypes.c_int64(number)) for number in (offset, target_offset))
    copied: int = libc.copy_file_range(source, start, target, target_start, ctypes.c_size_t(length), 0)
    return copied == length


def use_one_heap() -> None:
    """Have all later threads allocate from one heap.

    glibc makes up to eight for each core.  Each keeps what the largest transfer of any of its threads has needed, so
    a daemon with many threads grows for hours.  Python's threads take turns anyway.
    """
    if hasattr(libc, "mallopt"):
        libc.mallopt(_M_ARENA_MAX, 1)

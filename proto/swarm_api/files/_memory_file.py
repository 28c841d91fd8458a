"""Files that are never on a disk, on Linux."""

import ctypes
import os

_CLOSE_ON_EXEC = 1


def create_memory_file(name: str) -> int:
    """Return the descriptor of a new, empty file. Raises OSError.

    It asks the C library, because portable builds of Python lack `os.memfd_create`.
    """
    descriptor: int = ctypes.CDLL(None, use_errno=True).memfd_create(name.encode(), _CLOSE_ON_EXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor

"""Reading a file that a user names, without filling the memory when it is the wrong one: a disk image, /dev/zero."""

import errno
import sys
from pathlib import Path

ENV_FILE_BYTES = 1024 * 1024  # more than the environment of a process can hold


def read_bounded(path: str | Path, limit_bytes: int) -> bytes:
    """The file's content, or that of standard input for `-`; OSError when it is larger, or cannot be read."""
    if str(path) == "-":
        data = sys.stdin.buffer.read(limit_bytes + 1)
    else:
        with open(path, "rb") as file:  # noqa: PTH123 - a new Path costs as much as reading a small file
            data = file.read(limit_bytes + 1)
    return within_limit(data, limit_bytes)


def within_limit(data: bytes, limit_bytes: int) -> bytes:
    """Return a file's content, or raise OSError when it is too large."""
    if len(data) > limit_bytes:
        raise OSError(errno.EFBIG, f"it is larger than the allowed {limit_bytes // 1024} KiB")
    return data

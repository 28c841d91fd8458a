"""Writing private files: replaced as a whole, or appended to.

A file that is being replaced has its old content or the new one, never a part, for readers and after a crash.
"""

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import IO


@contextlib.contextmanager
def replacing(path: Path, *, durable: bool = True) -> Iterator[IO[bytes]]:
    """A file of mode 0600 to write to, which takes the name `path` when the block ends well and else is removed.

    It is on the disk by then, and so is its name. Without `durable` it survives a crash of the process, but not always
    one of the machine: for what is of no use after a reboot.
    """
    handle, temporary = tempfile.mkstemp(prefix=f".{path.name}.", dir=path.parent)  # 0600 from the first moment
    try:
        with os.fdopen(handle, "wb") as file:
            yield file
            file.flush()
            if durable:
                os.fsync(file.fileno())
        Path(temporary).replace(path)
    finally:
        Path(temporary).unlink(missing_ok=True)
    if durable:
        sync_folder(path.parent)


def write_private(path: Path, data: bytes, *, durable: bool = True) -> None:
    """Replace the content of the file, or make it; its mode is 0600."""
    with replacing(path, durable=durable) as file:
        file.write(data)


def sync_folder(folder: Path) -> None:
    """Have the names in a folder on the disk: a rename in it is durable after this, not before."""
    handle = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(handle)
    finally:
        os.close(handle)


def open_log(path: Path) -> IO[bytes]:
    """Open a log to append to. It and its folder are made when they are missing, for this user alone."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    return os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600), "ab")

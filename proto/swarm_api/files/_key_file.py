"""Hands a private key to the module `ssl`, which reads keys only from files."""

import contextlib
import os
import sys
import tempfile
from collections.abc import Iterator


@contextlib.contextmanager
def key_file(pem: bytes) -> Iterator[str]:
    """Yield the path of a file with this content. On Linux, and so on every node, it is never on a disk."""
    from swarm_api.files._memory_file import create_memory_file  # ctypes would slow every command's start

    is_in_memory = sys.platform == "linux"
    with os.fdopen(create_memory_file("key"), "wb") if is_in_memory else tempfile.NamedTemporaryFile() as file:
        file.write(pem)
        file.flush()
        yield f"/proc/self/fd/{file.fileno()}" if is_in_memory else file.name

"""Hands a private key to the module `ssl`, which reads keys only from files."""

import contextlib
import os
import tempfile
from collections.abc import Iterator


@contextlib.contextmanager
def key_file(pem: bytes) -> Iterator[str]:
    """Yield the path of a file with this content.

    It is never on disk, except with a Python that lacks the call: on macOS, or from conda. No real node has such a one.
    """
    is_in_memory = hasattr(os, "memfd_create")
    with os.fdopen(os.memfd_create("key"), "wb") if is_in_memory else tempfile.NamedTemporaryFile() as file:
        file.write(pem)
        file.flush()
        yield f"/proc/self/fd/{file.fileno()}" if is_in_memory else file.name

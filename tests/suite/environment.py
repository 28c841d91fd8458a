"""Lets tests change the environment while gRPC's threads read it.

Before version 2.41, the C library's `setenv` frees the list that a `getenv` in another thread may be reading. A program
sets its variables before it has threads. Tests set some all the time, while threads of an earlier command still run.
"""

import ctypes
import os
import sys
from itertools import count, takewhile

_libc = ctypes.CDLL(None)
_libc.malloc.restype = _libc.strdup.restype = ctypes.c_void_p


def make_changes_safe_for_threads():
    """From now on, each change of `os.environ` makes a new list, and no list is ever freed."""
    if sys.platform == "linux":
        os.putenv = os.unsetenv = _change


def _change(name, value=None):
    prefix = os.fsencode(name) + b"="
    environ = ctypes.c_void_p.in_dll(_libc, "environ")
    old = ctypes.cast(environ, ctypes.POINTER(ctypes.c_void_p))
    addresses = takewhile(bool, (old[index] for index in count()))
    entries = [address for address in addresses if not ctypes.string_at(address).startswith(prefix)]
    if value is not None:
        entries.append(_libc.strdup(prefix + os.fsencode(value)))
    new = (ctypes.c_void_p * (len(entries) + 1))(*entries)
    lasting = _libc.malloc(ctypes.sizeof(new))
    ctypes.memmove(lasting, new, ctypes.sizeof(new))
    environ.value = lasting

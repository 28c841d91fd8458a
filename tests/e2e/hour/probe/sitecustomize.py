"""Runs in each daemon of `scripts/soak hour`, and says on request how much of its heap is in use.

Resident memory is too coarse to show a slow leak: the allocators keep what was freed, and the managers' histories fill
for hours. So this asks both allocators, and takes off the stores that the product cuts at a limit.

The caller says how many KiB to leak with each answer, which shows that the soak notices a leak.
"""

import ctypes
import dataclasses
import gc
import json
import re
import socket
import sys
import tempfile
import threading
import types
from pathlib import Path

DAEMONS = ("swarm-manager", "swarm-worker")
#: The parts of the state that grow up to a limit, as the Raft log and the last commits do.
HISTORIES = ("audit", "events", "requests", "request_order", "trail")
#: The manager's Journal and EventRing, by the name of their class.
stores = {}


class MallocFigures(ctypes.Structure):
    """`struct mallinfo2` of glibc."""

    _fields_ = [
        (name, ctypes.c_size_t)
        for name in [
            "arena",
            "ordblks",
            "smblks",
            "hblks",
            "hblkhd",
            "usmblks",
            "fsmblks",
            "uordblks",
            "fordblks",
            "keepcost",
        ]
    ]


def malloc_bytes(libc):
    libc.mallinfo2.restype = MallocFigures
    figures = libc.mallinfo2()
    return figures.uordblks + figures.hblkhd


def small_object_bytes(libc):
    """Python's own allocator has only a report for people."""
    libc.fopen.restype = ctypes.c_void_p
    with tempfile.NamedTemporaryFile("r") as report:
        stream = ctypes.c_void_p(libc.fopen(report.name.encode(), b"w"))
        ctypes.pythonapi._PyObject_DebugMallocStats(stream)
        libc.fclose(stream)
        return int(re.search(r"bytes in allocated blocks\s*=\s*([\d,]+)", report.read())[1].replace(",", ""))


def find_stores():
    for kind, one in {type(one): one for one in gc.get_objects()}.items():
        stores.update((base.__name__, one) for base in kind.__mro__ if base.__name__ in ("Journal", "EventRing"))


def find_stores_and_freeze(freeze=gc.freeze):
    """The collector does not list what is frozen."""
    find_stores()
    freeze()


def reached_bytes(roots, seen):
    """Return the size of all that `roots` refer to and that is not in `seen`, and add it to `seen`."""
    unseen, total = list(roots), 0
    while unseen:
        one = unseen.pop()
        if id(one) not in seen and not isinstance(one, type | types.ModuleType | types.FunctionType):
            seen.add(id(one))
            total += sys.getsizeof(one)
            unseen += gc.get_referents(one)
    return total


def stores_bytes():
    """Return what only the bounded stores hold. The present state is not part of that."""
    find_stores()
    if not stores:
        return 0
    commits = list(stores["EventRing"]._batches)
    state = commits[-1].snapshot
    seen = set()
    reached_bytes((getattr(state, one.name) for one in dataclasses.fields(state) if one.name not in HISTORIES), seen)
    return reached_bytes([stores["Journal"].entries, commits], seen)


def serve(daemon):
    libc, leaked = ctypes.CDLL(None), []
    path = Path(f"/run/{daemon}.probe")
    path.unlink(missing_ok=True)
    with socket.create_server(str(path), family=socket.AF_UNIX) as server:
        while True:
            with server.accept()[0] as caller:
                leaked.append(b"x" * 1024 * int(caller.recv(100)))
                gc.collect()
                heap = malloc_bytes(libc) + small_object_bytes(libc)
                bounded = stores_bytes()
                caller.sendall(json.dumps({"heap": heap - bounded, "stores bytes": bounded}).encode())


def start():
    words = [Path(word).name for word in sys.orig_argv[1:3]]
    for daemon in DAEMONS:
        if words in ([daemon, "run"], [daemon, "--state-dir"]):
            gc.freeze = find_stores_and_freeze
            threading.Thread(target=serve, args=(daemon,), daemon=True).start()


start()

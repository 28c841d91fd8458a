"""Runs in each daemon of `scripts/soak hour`, and says on request how much of its heap is in use.

Resident memory is too coarse to show a slow leak: the allocators keep what was freed, and the managers' histories fill
for hours. So this asks both allocators, and takes off the stores that the product cuts at a limit.

The caller says how many KiB to leak with each answer, which shows that the soak notices a leak. Each answer also adds
a line with the number of objects of each type to /run/DAEMON.objects, which helps to find one.
"""

import ctypes
import gc
import json
import os
import re
import socket
import sys
import tempfile
import threading
import traceback
from collections import Counter
from pathlib import Path

DAEMONS = ("swarm-manager", "swarm-worker")
#: By class, the fields that grow up to a limit. docs/internals/testing.md#memory has the limits.
STORES = {
    "swarm_manager.core.routes.memo.KeyedMemo": ("_latest",),
    "swarm_manager.core.state.snapshot.View": ("audit", "events", "requests", "request_order"),
    "swarm_manager.core.state.trail.Trail": ("earlier",),
    "swarm_manager.raft.storage.journal.Journal": ("entries",),
    "swarm_manager.store.event_log.EventRing": ("_batches",),
    "swarm_worker.core.usage_history.UsageHistory": ("_series",),
}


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


def heap_bytes(libc):
    gc.collect()
    return malloc_bytes(libc) + small_object_bytes(libc)


def empty_stores():
    """Let go of all that the bounded stores and caches hold. The present state stays."""
    for one in gc.get_objects():
        for kind in type(one).__mro__:
            name = f"{kind.__module__}.{kind.__name__}"
            for field in STORES.get(name, ()):
                object.__setattr__(one, field, None)
            if name == "functools._lru_cache_wrapper" and one.cache_info().maxsize:
                one.cache_clear()
    if routes := sys.modules.get("swarm_manager.core.routes.declared"):
        routes._known.clear()
    re.purge()


def grow_table_of_names():
    """Python's table of interned names doubles once, when pathlib has passed enough new ones through it."""
    for number in range(200_000):
        sys.intern(f"name {number}")


def measure(libc, daemon):
    """Return the heap without the bounded stores, and what these held. Only a copy of a daemon survives this."""
    gc.unfreeze()  # the collector does not list what is frozen
    grow_table_of_names()
    whole = heap_bytes(libc)
    empty_stores()
    rest = heap_bytes(libc)
    counts = Counter(type(one).__qualname__ for one in gc.get_objects())
    with Path(f"/run/{daemon}.objects").open("a") as file:
        print(json.dumps(counts), file=file)
    return {"heap": rest, "stores bytes": max(whole - rest, 0)}


def answer_from_a_copy(caller, libc, daemon):
    """Python cannot size protobuf's messages, so a store is measured by what emptying it frees."""
    gc.collect()  # the copy must not run the finalizers of the daemon's garbage
    copy = os.fork()
    if copy == 0:
        try:
            caller.sendall(json.dumps(measure(libc, daemon)).encode())
        except (OSError, LookupError, AttributeError):
            traceback.print_exc()
        finally:
            os._exit(0)
    os.waitpid(copy, 0)


def serve(daemon):
    libc, leaked = ctypes.CDLL(None), []
    path = Path(f"/run/{daemon}.probe")
    path.unlink(missing_ok=True)
    with socket.create_server(str(path), family=socket.AF_UNIX) as server:
        while True:
            with server.accept()[0] as caller:
                leaked.append(b"x" * 1024 * int(caller.recv(100)))
                answer_from_a_copy(caller, libc, daemon)


def start():
    words = [Path(word).name for word in sys.orig_argv[1:3]]
    for daemon in DAEMONS:
        if words in ([daemon, "run"], [daemon, "--state-dir"]):
            threading.Thread(target=serve, args=(daemon,), daemon=True).start()


start()

"""Holds processes still with ptrace(2), and lets one run just far enough to reap its children.

Unlike SIGSTOP, this is hidden from a process's parent, and it ends with the thread that began it, also in a crash.
So one thread makes all calls, and then ends.
"""

import ctypes
import os
import signal
import time
from collections.abc import Collection
from pathlib import Path

_DETACH, _SYSCALL, _SEIZE, _INTERRUPT = 17, 24, 0x4206, 0x4207
_MARK_SYSCALLS = 1  # PTRACE_O_TRACESYSGOOD
_AT_SYSCALL = signal.SIGTRAP | 0x80
_ANY_KIND_OF_CHILD = 0x40000000  # __WALL
_MAX_STEPS = 200  # two for each system call; a shell needs about ten calls
_REAP_TIMEOUT_S, _POLL_INTERVAL_S = 5.0, 0.001

_libc = ctypes.CDLL(None)


class HeldProcesses:
    """The processes that one thread holds."""

    def __init__(self) -> None:
        self.refused: set[int] = set()  #: they run freely, as under a debugger or where ptrace is forbidden
        self._traced: set[int] = set()
        self._stopped: dict[int, int] = {}  # each with the signal that it was about to get, or 0

    def hold(self, pid: int) -> None:
        """Have the process stop before it does anything more."""
        if pid in self._traced or pid in self.refused:
            return
        if _ptrace(_SEIZE, pid, _MARK_SYSCALLS):
            self._traced.add(pid)
            _ptrace(_INTERRUPT, pid)
        else:
            self.refused.add(pid)

    def settled(self) -> set[int]:
        """Return the processes that have stopped, or cannot be held. Those that have ended go to their parents."""
        for pid in list(self._traced):
            self._poll(pid)
        return {*self._stopped, *self.refused}

    def let_reap(self, pid: int, zombies: Collection[int]) -> None:
        """Run the process, one system call at a time, until these children are gone or it seems not to want them."""
        deadline = time.monotonic() + _REAP_TIMEOUT_S
        for _ in range(_MAX_STEPS):
            if pid not in self._stopped or not any(Path(f"/proc/{zombie}").exists() for zombie in zombies):
                return
            _ptrace(_SYSCALL, pid, self._stopped.pop(pid))
            while self._poll(pid) and time.monotonic() < deadline:
                time.sleep(_POLL_INTERVAL_S)
            if pid not in self._stopped:
                _ptrace(_INTERRUPT, pid)

    def release(self, pid: int) -> None:
        """Let a stopped process go on. One that was killed meanwhile is passed to its parent by `settled`."""
        if pid in self._stopped and _ptrace(_DETACH, pid, self._stopped.pop(pid)):
            self._traced.remove(pid)

    def _poll(self, pid: int) -> bool:
        """Note what has become of a traced process, and return whether it still runs."""
        try:
            found, status = os.waitpid(pid, os.WNOHANG | _ANY_KIND_OF_CHILD)
        except ChildProcessError:
            found, status = pid, 0
        if not found:
            return pid not in self._stopped
        if os.WIFSTOPPED(status):
            is_signal = not status >> 16 and os.WSTOPSIG(status) != _AT_SYSCALL  # the upper bits name an event
            self._stopped[pid] = os.WSTOPSIG(status) if is_signal else 0
        else:
            self._traced.discard(pid)
            self._stopped.pop(pid, None)
        return False


def _ptrace(request: int, pid: int, data: int = 0) -> bool:
    """Make a request, and return whether the kernel has granted it."""
    return bool(_libc.ptrace(ctypes.c_long(request), ctypes.c_long(pid), None, ctypes.c_long(data)) == 0)

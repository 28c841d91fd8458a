"""Ends the commands whose users are gone, which Docker would let run forever: those of exec, hooks, dumps and loads.

Theory of operation
    While a command runs, a file names its process.  So it can be ended without the engine, which forgets its commands
    when it restarts, and by the next worker if this one dies.  The file is empty unless the command may go on without
    its user (`kept_commands`).

    An orphan goes to the container's process 1.  If that is PostgreSQL, it takes the orphan's death by a signal for a
    crash of its own.  So a process gets its signal only after it has reaped its children.  Meanwhile it is held
    (`held_processes`), or a script would go on to its next line as if the last one had finished.

    A shell with jobs in the background stays, as on a plain engine: at its prompt it would not reap them.
    So does the whole of a script that has run `nohup ... &`, for that job needs the rest of its pipe, and a parent.
"""

import asyncio
import contextlib
import os
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from swarm_worker import procfs
from swarm_worker.rpc.held_processes import HeldProcesses

GRACE_S = 10.0
_MIN_PAUSE_S, _MAX_PAUSE_S = 0.005, 0.5


def mark(folder: Path, pid: int) -> Path:
    """The new file for the first process of a command; OSError if it has ended."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    file = folder / _name(pid)
    file.touch()
    return file


def is_running(file: Path) -> bool:
    """Say whether the first process of a marked command still runs."""
    pid = int(file.stem)
    with contextlib.suppress(OSError):
        return _name(pid) == file.name and not procfs.has_ended(pid)
    return False


async def hang_up(file: Path, grace_s: float = GRACE_S, *, interrupts: bool = False) -> None:
    """End a marked command as when its terminal is closed; what ignores that is killed after `grace_s`.

    With `interrupts`, the processes get SIGINT instead, unless they ignore it.
    """
    given_up = threading.Event()
    tracer = ThreadPoolExecutor(1, "hang-up")  # the end of its thread releases whatever is still held
    try:
        await asyncio.wrap_future(tracer.submit(_Ending(file, interrupts=interrupts).run, grace_s, given_up))
    finally:
        given_up.set()
        tracer.shutdown(wait=False)
    await asyncio.to_thread(file.unlink, missing_ok=True)


class _Ending:
    """Ends the processes of one command, from the youngest to the first."""

    def __init__(self, file: Path, *, interrupts: bool) -> None:
        self._file, self._first = file, int(file.stem)
        self._interrupts = interrupts
        self._held = HeldProcesses()
        self._signal = signal.SIGHUP
        self._signalled: set[int] = set()
        self._spared: set[int] = set()  # parents that others still need, and the processes above them
        self._offered: set[int] = set()  # zombies whose parents have had their turn to reap them
        self._awaited: dict[int, set[int]] = {}  # of each process that cannot be held, the children that it had first

    def run(self, grace_s: float, given_up: threading.Event) -> None:
        """Return when the first process has ended, or is spared."""
        if is_running(self._file) and _has_nohup_job(self._first, procfs.children_by_parent()):
            return
        deadline, pause_s = time.monotonic() + grace_s, _MIN_PAUSE_S
        while is_running(self._file) and self._first not in self._spared and not given_up.is_set():
            if self._signal == signal.SIGHUP and self._signalled and time.monotonic() > deadline:
                self._signal, self._signalled = signal.SIGKILL, set()
            progress = len(self._signalled) + len(self._offered)
            settled = self._held.settled()  # before the look at their children: a running process may get more
            self._advance(self._first, settled, procfs.children_by_parent())
            has_advanced = len(self._signalled) + len(self._offered) > progress
            pause_s = _MIN_PAUSE_S if has_advanced else min(2 * pause_s, _MAX_PAUSE_S)
            given_up.wait(pause_s)

    def _signal_for(self, pid: int) -> signal.Signals:
        takes_interrupt = self._interrupts and signal.SIGINT not in _ignored_signals(pid)
        return signal.SIGINT if takes_interrupt and self._signal == signal.SIGHUP else self._signal

    def _advance(self, pid: int, settled: set[int], children_of: dict[int, list[int]]) -> None:
        """Take the next step for a process and those below it. One that has its signal may clean up in peace."""
        if pid in self._signalled:
            return
        self._held.hold(pid)
        staying = {child for child in children_of.get(pid, ()) if child in self._spared or _is_job(child, pid)}
        children = {child for child in children_of.get(pid, ()) if not self._is_left_alone(child, pid)} - staying
        if pid in self._held.refused:  # a script with a loop always has a new child
            children &= self._awaited.setdefault(pid, children)
        living = {child for child in children if not procfs.has_ended(child)}
        for child in living:
            self._advance(child, settled, children_of)
        if living or pid not in settled:
            return
        if children - self._offered:
            self._held.settled()  # a parent cannot reap a child whose end this thread has yet to notice
            self._held.let_reap(pid, children)
            self._offered |= children
            return
        leaves_zombies = bool(children) and pid not in self._held.refused
        if staying or (leaves_zombies and _minds_orphans(pid)):
            self._spared.add(pid)
            return
        with contextlib.suppress(OSError):
            os.kill(pid, self._signal_for(pid))
            os.kill(pid, signal.SIGCONT)  # it may be a suspended job
        self._held.release(pid)
        self._signalled.add(pid)

    def _is_left_alone(self, pid: int, parent: int) -> bool:
        """Say whether a process was started to outlive the command, as a daemon or with `nohup ... &`."""
        with contextlib.suppress(OSError):
            if procfs.has_ended(pid):
                return False
            if os.getsid(pid) != os.getsid(parent):  # `su` begins a session too, but passes its output on
                return procfs.error_output(pid) != procfs.error_output(parent)
            ignored, is_killing = procfs.ignored_signals(pid), self._signal == signal.SIGKILL
            if os.getpgid(pid) != os.getpgid(parent) and signal.SIGHUP in ignored:  # a job without a terminal
                return True
            return not is_killing and {signal.SIGHUP, signal.SIGINT} <= ignored  # a script's `&` ignores SIGINT
        return False


def _minds_orphans(pid: int) -> bool:
    """Say whether process 1 of this process's container would take a killed orphan for a crash of its own."""
    with contextlib.suppress(OSError):
        return procfs.name_of_process_one(pid) in (b"postgres", b"postmaster")
    return False


def _is_job(pid: int, parent: int) -> bool:
    """Say whether a process runs, or is suspended, in the background of its parent's terminal."""
    with contextlib.suppress(OSError):
        has_own_group = os.getsid(pid) == os.getsid(parent) and os.getpgid(pid) != os.getpgid(parent)
        return has_own_group and procfs.is_in_background(pid) and not procfs.has_ended(pid)
    return False


def _has_nohup_job(pid: int, children_of: dict[int, list[int]]) -> bool:
    """Say whether a script at or below this process runs a job with `nohup`.

    A script's `&` ignores SIGINT. A program may catch it again, so that may show only in another part of its pipe.
    """
    children = children_of.get(pid, ())
    ignored_by_children = {number for child in children for number in _ignored_signals(child)}
    if {signal.SIGHUP, signal.SIGINT} <= ignored_by_children and signal.SIGHUP not in _ignored_signals(pid):
        return True
    return any(_has_nohup_job(child, children_of) for child in children)


def _ignored_signals(pid: int) -> set[int]:
    with contextlib.suppress(OSError):
        if not procfs.has_ended(pid):
            return procfs.ignored_signals(pid)
    return set()


def _name(pid: int) -> str:
    """`PID.START`, which a later process with the same number does not have."""
    return f"{pid}.{procfs.stat(pid).start_time}"

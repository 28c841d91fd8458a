"""Starts Python programs without their imports, which take most of a short run. Tests start thousands.

A server is this file, run on this machine or in a host. It imports one program and forks for each start. The child
calls the program's `main` with its own arguments, streams, environment and folder. Children share the hash seed and
what modules compute at import. A server ends with its host, or with the process that started it.

Only tests use it: they set TESTBED_FORK=1. Soaks, benchmarks and the demo start programs as users do.
"""

from __future__ import annotations

import contextlib
import ctypes
import gc
import json
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Sequence
from importlib import import_module
from typing import IO, TYPE_CHECKING, Any

if TYPE_CHECKING:
    from testbed.host import Host
    from testbed.process import ProcessRef

Modules = tuple[str, ...]  # to import, in this order; the first has the function `main`

_MAX_MESSAGE_BYTES = 2**18
_START_TIMEOUT_S = 120
_PIDFD_SEND_SIGNAL, _PIDFD_OPEN = 424, 434  # system calls that portable builds of Python lack

# By program and by the init of the host, so that each boot has a new server.
_servers: dict[tuple[Modules, ProcessRef | None], tuple[socket.socket, subprocess.Popen[bytes]]] = {}
_lock = threading.Lock()


def is_enabled() -> bool:
    return os.environ.get("TESTBED_FORK") == "1"


class Child:
    """A running program, with the methods of `subprocess.Popen` that end it. `pid` is as its host counts."""

    def __init__(
        self, modules: Modules, words: Sequence[str], streams: Sequence[IO[Any]], host: Host | None = None
    ) -> None:
        """Start it with these streams as stdin, stdout and stderr. Raises OSError when the server has ended."""
        self._words = words
        self._code: int | None = None
        request = json.dumps([words, host.environment() if host else dict(os.environ), os.getcwd()]).encode()
        self._status, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self._status.settimeout(_START_TIMEOUT_S)
        with contextlib.ExitStack() as on_error:
            on_error.enter_context(self._status)
            with theirs, _lock:
                socket.send_fds(_server(modules, host), [request], [theirs.fileno(), *(s.fileno() for s in streams)])
            pid, descriptors, _, _ = socket.recv_fds(self._status, _MAX_MESSAGE_BYTES, 1)
            if not pid:
                raise ConnectionError(f"the fork server of {modules[0]} has ended")
            on_error.pop_all()
        self.pid, self._pidfd = int(pid), descriptors[0]

    def wait(self, timeout: float) -> int:
        """Return the exit code, or minus the signal that ended it. Raises TimeoutExpired after `timeout` seconds."""
        if self._code is None:
            self._status.settimeout(timeout)
            try:
                self._code = int(self._status.recv(_MAX_MESSAGE_BYTES) or -signal.SIGKILL)  # empty: a power loss
            except (TimeoutError, BlockingIOError):
                raise subprocess.TimeoutExpired(self._words, timeout) from None
            self._status.close()
            os.close(self._pidfd)
        return self._code

    def poll(self) -> int | None:
        try:
            return self.wait(0)
        except subprocess.TimeoutExpired:
            return None

    def send_signal(self, number: int) -> None:
        if self._code is None:
            with contextlib.suppress(ProcessLookupError):
                _system_call(_PIDFD_SEND_SIGNAL, self._pidfd, number, None, 0)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def start(modules: Modules, words: Sequence[str], streams: Sequence[IO[Any]]) -> Child | subprocess.Popen[bytes]:
    """Start a program on this machine: as a fork if that is enabled, or else with `python -m`."""
    if is_enabled():
        return Child(modules, words, streams)
    stdin, stdout, stderr = streams
    return subprocess.Popen([_python(), "-m", modules[0], *words], stdin=stdin, stdout=stdout, stderr=stderr)


def run(
    modules: Modules, words: Sequence[str], timeout_s: float, host: Host | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a fork to its end. Raises TimeoutExpired, OSError, or HostUnavailable when the host is off or frozen."""
    with (
        open(os.devnull, "rb") as nothing,
        tempfile.TemporaryFile("w+", errors="replace") as out,
        tempfile.TemporaryFile("w+", errors="replace") as err,
    ):
        child = Child(modules, words, (nothing, out, err), host)
        try:
            code = child.wait(timeout_s)
        finally:
            child.kill()
        out.seek(0)
        err.seek(0)
        return subprocess.CompletedProcess(words, code, out.read(), err.read())


def _system_call(number: int, *arguments: int | None) -> int:
    result: int = ctypes.CDLL(None, use_errno=True).syscall(number, *arguments)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def _python() -> str:
    from testbed import locked_environment  # in a host, this file runs without its package

    return locked_environment.python()


def _server(modules: Modules, host: Host | None) -> socket.socket:
    """The socket of a program's server, which starts at the first use."""
    # A host's PATH has the Python of swarm-cli.
    argv = host.exec_argv(["python3", "-P", __file__]) if host else [_python(), "-m", __name__]
    argv += modules
    for ended in [key for key, (_, process) in _servers.items() if process.poll() is not None]:
        _servers.pop(ended)[0].close()
    key = modules, host.init() if host else None
    if key not in _servers:
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            process = subprocess.Popen(argv, stdin=theirs.fileno(), env=host.environment() if host else None)
        _servers[key] = ours, process
    return _servers[key][0]


def _fork_on_request(requests: socket.socket) -> tuple[bytes, list[int]]:
    """Serve. Returns only in a child, with its request and its streams."""
    callers: dict[int, tuple[int, socket.socket]] = {}  # pidfd of a child -> its pid, and who waits for it
    while True:
        ready = select.select([requests.fileno(), *callers], [], [])[0][0]
        if ready in callers:
            pid, caller = callers.pop(ready)
            os.close(ready)
            with caller, contextlib.suppress(ConnectionError):
                caller.send(b"%d" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
            continue
        request, descriptors, _, _ = socket.recv_fds(requests, _MAX_MESSAGE_BYTES, 4)
        if not request:
            for pid, _ in callers.values():
                os.kill(pid, signal.SIGKILL)
            sys.exit()
        caller, streams = socket.socket(fileno=descriptors[0]), descriptors[1:]
        if (pid := os.fork()) == 0:
            caller.close()
            for pidfd, (_, other) in callers.items():
                os.close(pidfd)
                other.close()
            return request, streams
        for stream in streams:
            os.close(stream)
        callers[pidfd := _system_call(_PIDFD_OPEN, pid, 0)] = pid, caller
        with contextlib.suppress(ConnectionError):
            socket.send_fds(caller, [b"%d" % pid], [pidfd])


def _main() -> None:
    inherited = set(os.environ)  # what the imports add stays
    gc.disable()
    program, *_ = map(import_module, sys.argv[1:])
    gc.freeze()  # a collection in a child would copy all pages
    gc.enable()
    on_interrupt = signal.signal(signal.SIGINT, signal.SIG_IGN)  # after Ctrl-C, tests still wait for their children
    with socket.socket(fileno=os.dup(0)) as requests:
        request, streams = _fork_on_request(requests)
    signal.signal(signal.SIGINT, on_interrupt)
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    sys.argv[1:], environment, folder = json.loads(request)
    for name in inherited:
        os.environ.pop(name, None)
    os.environ.update(environment)
    os.chdir(folder)
    sys.exit(program.main())


if __name__ == "__main__":
    _main()

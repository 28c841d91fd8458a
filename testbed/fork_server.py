"""Runs swarm-cli in a host without its imports, which take most of a query's time. Tests poll with many queries.

The server is this file, run in the host. It imports swarm-cli once and forks for each command, so that commands share
no state. It ends with its host, or with the process that started it.
"""

from __future__ import annotations

import contextlib
import gc
import io
import json
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Sequence
from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from testbed.host import Host
    from testbed.process import ProcessRef

_PRELOADED_COMMANDS = ("info", "node", "service", "stack")
_MAX_REQUEST_BYTES = 65536
_TIMEOUT_S = 120

_servers: dict[ProcessRef | None, tuple[socket.socket, subprocess.Popen[bytes]]] = {}  # by their hosts' init
_lock = threading.Lock()


def run(host: Host, words: Sequence[str]) -> subprocess.CompletedProcess[str]:
    """Run the checkout's swarm-cli in the host. Raises HostUnavailable when the host is off or frozen."""
    ours, theirs = socket.socketpair()
    with ours, ours.makefile() as answer:
        ours.settimeout(_TIMEOUT_S)
        try:
            with theirs, _lock:
                socket.send_fds(_server(host), [json.dumps(words).encode()], [theirs.fileno()])
            return subprocess.CompletedProcess(words, *json.load(answer))
        except (OSError, ValueError) as error:  # the host failed meanwhile
            return subprocess.CompletedProcess(words, 1, "", f"no answer: {error}")


def _server(host: Host) -> socket.socket:
    """The socket of the host's server, which starts at the first command after each boot."""
    argv, init = host.exec_argv(["python3", "-P", __file__]), host.init()  # the host's PATH has that of swarm-cli
    for ended in [key for key, (_, process) in _servers.items() if process.poll() is not None]:
        _servers.pop(ended)[0].close()
    if init not in _servers:
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            _servers[init] = ours, subprocess.Popen(argv, stdin=theirs.fileno(), env=host.environment())
    return _servers[init][0]


def _serve() -> None:
    gc.disable()  # a collection in a child would copy all pages
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel reaps the children
    from swarm_cli import main

    for name in ("swarm_api.client.client", *(f"swarm_cli.commands.{name}" for name in _PRELOADED_COMMANDS)):
        import_module(name)
    requests = socket.socket(fileno=sys.stdin.fileno())
    while True:
        request, descriptors, _, _ = socket.recv_fds(requests, _MAX_REQUEST_BYTES, 1)
        if not request:
            return
        with socket.socket(fileno=descriptors[0]) as caller:
            if os.fork() == 0:
                signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                with contextlib.redirect_stdout(io.StringIO()) as out, contextlib.redirect_stderr(io.StringIO()) as err:
                    code = main.run(json.loads(request))
                caller.sendall(json.dumps([code, out.getvalue(), err.getvalue()]).encode())
                os._exit(0)


if __name__ == "__main__":
    _serve()

"""The API of a manager, through ssh: as root on its machine has it, and with no other port open.

A socket on this machine stands for the manager's own.  Each connection to it is carried by a relay, a few lines of
Python on the other machine.  The next relay is always started in advance: ssh and sudo may take longer than the client
waits for a connection.
"""

import contextlib
import shlex
import socket
import subprocess
import threading
from collections.abc import Callable
from io import BufferedReader
from typing import TypeVar, cast

from swarm_api.client._polling import poll
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError, NoManagerError
from swarm_api.node_paths import NodePaths

from swarm_cli.errors import MachineError, NotReadyError
from swarm_cli.remote.machine import Machine
from swarm_cli.remote.ssh import in_background, skip_greeting

_Answer = TypeVar("_Answer")
_BUDGET_S = 20.0
_POLL_INTERVAL_S = 0.2
_CHUNK_BYTES = 65536
_RELAY = f"""
import os, socket, sys, threading
def send(data):
    while data:
        manager.sendall(data)
        data = os.read(0, {_CHUNK_BYTES})
    os._exit(0)
first = os.read(0, {_CHUNK_BYTES})
manager = socket.socket(socket.AF_UNIX)
manager.connect("{NodePaths().manager_socket}")
threading.Thread(target=send, args=[first], daemon=True).start()
while data := manager.recv({_CHUNK_BYTES}):
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()
"""


class RemoteManager:
    """The manager on a machine.  It connects with the first request, and may be used from several threads."""

    def __init__(self, machine: Machine, cleanup: contextlib.ExitStack) -> None:
        self.machine = machine
        self._cleanup = cleanup
        self._lock = threading.Lock()
        self._client: Client | None = None

    def ask(self, request: Callable[[Client], _Answer]) -> _Answer:
        """What `request` returns.  NotReadyError: there is no answer.  MachineError: the manager refuses."""
        with self._lock:
            self._client = self._client or self._connect()
            try:
                return request(self._client)
            except NoManagerError as error:
                raise NotReadyError(
                    f"The manager on {self.machine.name} does not answer, or has no quorum; 'swarm-cli info' on that "
                    "machine says why."
                ) from error
            except ClientError as error:
                raise MachineError(str(error)) from error

    def wait(self, missing: Callable[[Client], str], timeout_s: float, say: Callable[[str], None]) -> None:
        """Ask and `say` what is `missing` until nothing is; NotReadyError after `timeout_s` (0: no limit)."""

        def why_not() -> str:
            try:
                return self.ask(missing)
            except NotReadyError as error:
                return str(error)

        for reason in poll(why_not, timeout_s or None, interval_s=_POLL_INTERVAL_S):
            if not reason:
                return
            say(reason)
        raise NotReadyError(f"Still waiting after {timeout_s:g} s: {reason.rstrip('.')}.")

    def shown(self, *arguments: str) -> str:
        """The command line with which a person would run swarm-cli on this manager."""
        return self.machine.connection.shown(shlex.join(["swarm-cli", *arguments]))

    def _connect(self) -> Client:
        path = self.machine.connection.folder / f"manager-{id(self)}"
        listener = self._cleanup.enter_context(socket.create_server(str(path), family=socket.AF_UNIX))
        in_background(self._accept, listener)
        return self._cleanup.enter_context(Client(Access((Endpoint(f"unix:{path}"),)), budget_s=_BUDGET_S))

    def _accept(self, listener: socket.socket) -> None:
        with contextlib.suppress(OSError, MachineError):  # the command is over
            while True:
                relay = self.machine.connection.start(f"exec python3 -I -S -c {shlex.quote(_RELAY)} 2>/dev/null")
                skip_greeting(cast("BufferedReader", relay.stdout))
                caller, first = _next_caller(listener)
                in_background(_to_manager, caller, first, relay)
                in_background(_from_manager, caller, relay)


def _next_caller(listener: socket.socket) -> tuple[socket.socket, bytes]:
    """The next connection whose client still waits, and what it has sent: the others are not worth a relay."""
    while True:
        caller, _ = listener.accept()
        first = caller.recv(_CHUNK_BYTES)
        try:
            if first and caller.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT):
                return caller, first
        except BlockingIOError:
            return caller, first
        caller.close()


def _to_manager(caller: socket.socket, data: bytes, relay: "subprocess.Popen[bytes]") -> None:
    assert relay.stdin is not None
    # The client connects again. ValueError: `_from_manager` has seen the relay end, and closed its pipes.
    with contextlib.suppress(OSError, ValueError), relay.stdin:
        while data:
            relay.stdin.write(data)
            relay.stdin.flush()
            data = caller.recv(_CHUNK_BYTES)


def _from_manager(caller: socket.socket, relay: "subprocess.Popen[bytes]") -> None:
    with contextlib.suppress(OSError), relay, caller:  # the client connects again
        while data := cast("BufferedReader", relay.stdout).read1():
            caller.sendall(data)
        caller.shutdown(socket.SHUT_RDWR)

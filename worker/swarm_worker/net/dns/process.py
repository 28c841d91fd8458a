"""The worker's side of DNS: keeps the resolver process (resolver.py) serving the zones.

The resolver outlives the worker: the next worker finds it by its control socket, and replaces it without a gap if it
runs another version of the code.  An idle connection to that socket tells the worker at once when the resolver dies.
"""

import contextlib
import itertools
import json
import socket
import subprocess
import sys
import threading
import time
from functools import partial
from pathlib import Path
from typing import Any

from swarm_api.files.atomic_file import open_log, write_private
from swarm_api.node_paths import RESOLV_CONF
from swarm_api.runtime._restarts import contained, note_failure, start_thread

from swarm_worker.net.dns import resolver
from swarm_worker.net.dns.zones import Zones
from swarm_worker.net.errors import ResolverError

_PART = "resolver watch"
_START_TIMEOUT_S = 30.0  # it takes half a second of processor time, which a busy machine may not have soon
_ANSWER_TIMEOUT_S = 5.0
_POLL_INTERVAL_S = 0.02
_RESTART_DELAY_S = 1.0
_STABLE_AFTER_S = 30.0  # a resolver that dies sooner is not restarted at once


class ResolverProcess:
    """The resolver process of a run directory, seen from the worker."""

    def __init__(self, run_dir: Path, log_file: Path, resolv_conf: Path = RESOLV_CONF, port: int = 53) -> None:
        self._run_dir = run_dir
        self._log_file = log_file
        self._arguments = [str(run_dir), str(resolv_conf), str(port)]
        self._published: tuple[object, object] | None = None  # the networks and the clients
        self._sequence = 0  # of the zones file; the first publish() always writes and loads it
        self._lock = threading.RLock()  # the watching thread may restart the resolver during publish()
        self._children: list[subprocess.Popen[bytes]] = []  # the newest last; earlier ones until they have ended
        self._watch: socket.socket | None = None
        self._started_at = -_STABLE_AFTER_S
        self._closed = threading.Event()

    def publish(self, zones: Zones) -> dict[str, str]:
        """Serve these zones; every lookup after the return sees them. Starts or replaces the resolver if necessary.

        Returns the gateway addresses that it cannot listen on, each with the reason. Raises ResolverError.
        """
        with self._lock:
            is_written = (self._run_dir / resolver.ZONES_FILE).exists()
            changed = not is_written or (zones.networks, zones.clients) != self._published
            if changed:
                self._write(zones)
            status = self._ensure()
            if changed or status["sequence"] != self._sequence:
                status = _command(self._run_dir, "load")
            if "failed" in status:
                raise ResolverError(f"The resolver could not load its zones: {status['failed']}.")
            self._published = zones.networks, zones.clients
            for part, error in status.get("failed_parts", {}).items():
                note_failure(part, ResolverError(f"{error} (see {self._log_file})"))
            errors: dict[str, str] = status["errors"]
            return errors

    def stop(self) -> None:
        """End the resolver: this node is in no network any more."""
        with self._lock:
            self._unwatch()
            self._published = None
            if not (self._run_dir / resolver.CONTROL_SOCKET).exists():
                return
            with contextlib.suppress(ResolverError):
                _command(self._run_dir, "stop")
            for child in self._children:
                with contextlib.suppress(subprocess.TimeoutExpired):
                    child.wait(_ANSWER_TIMEOUT_S)
            self._reap()
            for name in (resolver.ZONES_FILE, resolver.CONTROL_SOCKET, resolver.PID_FILE):
                (self._run_dir / name).unlink(missing_ok=True)

    def close(self) -> None:
        """Stop watching the resolver. It keeps running."""
        self._closed.set()
        with self._lock:
            self._unwatch()

    # -- its files

    def _write(self, zones: Zones) -> None:
        self._run_dir.mkdir(parents=True, exist_ok=True)
        path = self._run_dir / resolver.ZONES_FILE
        self._published, self._sequence = None, self._sequence + 1
        try:
            write_private(path, zones.encode(self._sequence).encode(), durable=False)
        except OSError as error:
            raise ResolverError(f"The zones file {path} could not be written: {error.strerror}.") from error

    # -- the process

    def _ensure(self) -> dict[str, Any]:
        """Start or replace the resolver unless one of this version runs, and watch it; return its status."""
        self._reap()
        status = self._status_or_none()
        if status is None or (self._watch is None and status["version"] != resolver.version()):  # it reads all modules
            self._unwatch()
            status = self._start()
        if self._watch is None and not self._closed.is_set():
            self._watch = _connect(self._run_dir)
            self._watch.settimeout(None)
            start_thread(_PART, partial(self._watched, self._watch))
        return status

    def _status_or_none(self) -> dict[str, Any] | None:
        with contextlib.suppress(ResolverError):
            return _command(self._run_dir, "status")
        return None

    def _start(self) -> dict[str, Any]:
        """Start a resolver; it takes over from the one that runs now."""
        self._started_at = time.monotonic()
        command = [sys.executable, "-P", "-m", "swarm_worker.net.dns", *self._arguments]
        try:
            with open_log(self._log_file) as log:
                child = subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd="/", start_new_session=True
                )
        except OSError as error:
            raise ResolverError(f"The resolver could not be started: {error}.") from error
        self._children.append(child)
        status = self._wait_until_serving(child)
        self._reap()  # the one it replaced
        return status

    def _wait_until_serving(self, child: subprocess.Popen[bytes]) -> dict[str, Any]:
        deadline = time.monotonic() + _START_TIMEOUT_S
        while time.monotonic() < deadline:
            if child.poll() is not None:
                raise ResolverError(f"The resolver ended at once; its log {self._log_file} says why.")
            status = self._status_or_none()
            if status is not None and status["pid"] == child.pid:
                return status
            time.sleep(_POLL_INTERVAL_S)
        raise ResolverError(f"The resolver did not start within {_START_TIMEOUT_S:.0f} s; see {self._log_file}.")

    def _watched(self, connection: socket.socket) -> None:
        """Runs on a thread: waits until the resolver dies, then starts another one."""
        with contextlib.suppress(OSError):
            connection.recv(1)
        first_s = 0.0 if time.monotonic() - self._started_at > _STABLE_AFTER_S else _RESTART_DELAY_S
        for delay_s in itertools.chain([first_s], itertools.repeat(_RESTART_DELAY_S)):
            if self._closed.wait(delay_s):
                return
            with self._lock:
                if self._watch is not connection:
                    return  # it was stopped or replaced on purpose
                self._unwatch()
                with contained(_PART):
                    self._ensure()
                    return
                self._watch = connection  # not restarted yet: the next round tries again

    def _unwatch(self) -> None:
        if self._watch is not None:
            with contextlib.suppress(OSError):
                self._watch.shutdown(socket.SHUT_RDWR)  # wakes the thread that reads it
            self._watch.close()
            self._watch = None

    def _reap(self) -> None:
        """Collect the children that have ended."""
        self._children = [child for child in self._children if child.poll() is None]


def given_addresses(run_dir: Path) -> dict[str, list[str]]:
    """Return the virtual IPs that each task was given, by its address. Without a resolver there are none."""
    with contextlib.suppress(ResolverError):
        return dict(_command(run_dir, "given").get("given", {}))
    return {}


def _connect(run_dir: Path) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    try:
        connection.settimeout(_ANSWER_TIMEOUT_S)
        connection.connect(str(run_dir / resolver.CONTROL_SOCKET))
    except OSError as error:
        connection.close()
        raise ResolverError(f"The resolver does not answer: {error}.") from error
    return connection


def _command(run_dir: Path, operation: str) -> dict[str, Any]:
    with _connect(run_dir) as connection, connection.makefile("rb") as answers:
        try:
            connection.sendall(json.dumps({"op": operation}).encode() + b"\n")
            status: dict[str, Any] = json.loads(answers.readline())
        except (OSError, ValueError) as error:
            raise ResolverError(f"The resolver does not answer: {error}.") from error
    return status

"""The resolver: a process of its own that answers the DNS queries of the node's containers.

Why a process: without a resolver a container waits five seconds for each lookup, so the resolver keeps running while
the worker is restarted or upgraded.  It holds no state of its own: the zones are in one file, which the worker replaces
atomically before it sends `load` over the control socket; every lookup after the reply sees them.

    zones file      <run>/resolver.json     written by the worker (process.py)
    control socket  <run>/resolver.sock     one JSON document on each line: {"op": "load" | "status" | "given" | "stop"}
    pid file        <run>/resolver.pid      locked while the process lives: at most one resolver for a run directory

Replacement: a new resolver loads the zones and binds the same addresses (SO_REUSEPORT) while the old one still answers,
then tells the old one to stop, waits for its lock and takes over the name of its socket.  No query is lost.  A resolver
that hangs is killed instead.

Sockets are bound with IP_FREEBIND, because a bridge may disappear and come back while they are open.
"""

import asyncio
import contextlib
import fcntl
import json
import logging
import os
import signal
import sys
import zlib
from pathlib import Path
from typing import Any

from swarm_api.runtime._restarts import keep_running, recent_failures
from swarm_api.runtime.background_tasks import connection_handler

from swarm_worker.net.dns.listeners import Datagrams, Listener
from swarm_worker.net.dns.responder import Responder
from swarm_worker.net.dns.upstream import Upstream
from swarm_worker.net.dns.zones import Zones, ZonesParser

ZONES_FILE, CONTROL_SOCKET, PID_FILE = "resolver.json", "resolver.sock", "resolver.pid"

_PORT = 53
_REPLACE_TIMEOUT_S = 3.0
_BIND_RETRY_INTERVAL_S = 5.0

log = logging.getLogger("resolver")


def version() -> str:
    """Identifies the code that a resolver runs: a checksum of its modules. (hashlib would load OpenSSL.)"""
    checksum = 0
    for module in sorted(Path(__file__).parent.glob("*.py")):
        checksum = zlib.crc32(module.read_bytes(), checksum)
    return f"{checksum:08x}"


class Resolver:
    """All listeners, kept equal to the zones file."""

    def __init__(self, run_dir: Path, resolv_conf: Path, port: int) -> None:
        self._zones_file = run_dir / ZONES_FILE
        self._responder = Responder(Upstream(resolv_conf))
        self._datagrams = Datagrams(self._responder)
        self._port = port
        self._listeners: dict[str, Listener] = {}
        self._errors: dict[str, str] = {}
        self._sequence = 0
        self._parser = ZonesParser()
        self._version = version()  # of the running code, even if the files change later

    async def load(self) -> None:
        """Serve the zones file. Raises OSError or ValueError when it cannot be read, and keeps the old zones then."""
        document = self._parser.parse(self._zones_file.read_text())
        zones = Zones.from_json(document)
        self._responder.load(zones)
        self._sequence = int(document["sequence"])
        await self.bind()

    async def bind(self) -> None:
        """Listen on exactly the gateways of the zones; addresses that cannot be bound are retried later."""
        wanted = self._responder.zones.gateways
        for gateway in set(self._listeners) - wanted:
            self._listeners.pop(gateway).close()
        known, self._errors = self._errors, {}
        for gateway in sorted(wanted - set(self._listeners)):
            listener = Listener(self._responder, self._datagrams, gateway, self._port)
            try:
                await listener.open()
                self._listeners[gateway] = listener
            except OSError as error:
                self._errors[gateway] = error.strerror or str(error)
                if known.get(gateway) != self._errors[gateway]:  # log it once, not at every retry
                    log.warning("cannot listen on %s:%d: %s", gateway, self._port, self._errors[gateway])

    async def retry_binds(self) -> None:
        while True:
            await asyncio.sleep(_BIND_RETRY_INTERVAL_S)
            if self._errors:
                await self.bind()

    def status(self) -> dict[str, Any]:
        return {
            "version": self._version,
            "pid": os.getpid(),
            "sequence": self._sequence,
            "errors": self._errors,
            "failed_parts": recent_failures(),
        }

    def given_addresses(self) -> dict[str, list[str]]:
        """Return the virtual IPs that each of the node's tasks was given, by its address."""
        return {client: sorted(given) for client, given in self._responder.given.items()}


class Control:
    """The control socket."""

    def __init__(self, resolver: Resolver, stopped: asyncio.Event) -> None:
        self._resolver = resolver
        self._stopped = stopped

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            while line := await reader.readline():
                writer.write(json.dumps(await self._do(line)).encode() + b"\n")
                await writer.drain()
        writer.close()

    async def _do(self, line: bytes) -> dict[str, Any]:
        try:
            operation = json.loads(line)["op"]
            if operation == "load":
                await self._resolver.load()
            elif operation == "stop":
                self._stopped.set()
            elif operation == "given":
                return {**self._resolver.status(), "given": self._resolver.given_addresses()}
        except (OSError, ValueError, KeyError, TypeError) as error:
            return {**self._resolver.status(), "failed": str(error)}
        return self._resolver.status()


class PidFile:
    """The lock that the one resolver of a run directory holds for as long as it lives."""

    def __init__(self, run_dir: Path) -> None:
        self._run_dir = run_dir
        self._file = os.open(run_dir / PID_FILE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)

    async def take(self) -> None:
        """Take the lock; another resolver that holds it is asked to stop, and killed if it does not."""
        if not self._try_lock():
            with contextlib.suppress(OSError, TimeoutError):
                async with asyncio.timeout(_REPLACE_TIMEOUT_S):
                    reader, writer = await asyncio.open_unix_connection(self._run_dir / CONTROL_SOCKET)
                    writer.write(b'{"op": "stop"}\n')
                    await reader.readline()
                    writer.close()
                    await self._wait_for_lock()
            if not self._try_lock():
                self._kill_holder()
                async with asyncio.timeout(_REPLACE_TIMEOUT_S):
                    await self._wait_for_lock()
        os.ftruncate(self._file, 0)
        os.pwrite(self._file, str(os.getpid()).encode(), 0)

    def _try_lock(self) -> bool:
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return True

    async def _wait_for_lock(self) -> None:
        while not self._try_lock():  # noqa: ASYNC110 - a lock of another process: there is no event to wait for
            await asyncio.sleep(0.01)

    def _kill_holder(self) -> None:
        pid = os.pread(self._file, 32, 0).decode()
        if pid.isdigit():
            log.warning("the resolver with pid %s does not stop: killing it", pid)
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)


async def serve(run_dir: Path, resolv_conf: Path, port: int) -> None:
    """Serve until told to stop."""
    stopped = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stopped.set)
    resolver = Resolver(run_dir, resolv_conf, port)
    try:
        await resolver.load()
    except (OSError, ValueError, KeyError, TypeError) as error:
        log.warning("no zones yet: %s", error)  # the worker sends `load` once it has written them
    pid_file = PidFile(run_dir)
    await pid_file.take()
    control = await _control_server(run_dir, Control(resolver, stopped))
    binds = asyncio.create_task(keep_running("DNS sockets", resolver.retry_binds))
    log.info("serving, version %s", version())
    await stopped.wait()
    binds.cancel()
    control.close()


async def _control_server(run_dir: Path, control: Control) -> asyncio.Server:
    """Bind a temporary name and rename it: a client always finds a resolver, the old one or this one."""
    own = run_dir / f"{CONTROL_SOCKET}.{os.getpid()}"
    own.unlink(missing_ok=True)
    server = await asyncio.start_unix_server(connection_handler(control.serve), own)
    own.chmod(0o600)
    own.rename(run_dir / CONTROL_SOCKET)
    return server


def main() -> None:
    """The process: arguments are the run directory, the path of resolv.conf and optionally the port."""
    run_dir, resolv_conf = Path(sys.argv[1]), Path(sys.argv[2])
    port = int(sys.argv[3]) if len(sys.argv) > 3 else _PORT
    logging.basicConfig(level=logging.INFO, format="%(asctime)s resolver[%(process)d] %(levelname)s %(message)s")
    asyncio.run(serve(run_dir, resolv_conf, port))

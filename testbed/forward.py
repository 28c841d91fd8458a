"""Forwards a port of this machine's loopback to a port of hosts, whose switch leads nowhere.

A forward is this file, run as a process outside all hosts, so it outlasts their faults. For each connection a thread
enters a host's network namespace and connects from there. It ends when its testbed is taken down.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import socket
import sys
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

from testbed.host import Host
from testbed.layout import CHECKOUT, Layout
from testbed.process import ProcessRef, spawn_detached, wait_until
from testbed.switch import Switch

LOOPBACK = "127.0.0.1"
_CLONE_NEWNET = 0x40000000
_POLL_INTERVAL_S = 0.5
_CHUNK_BYTES = 2**16


def start(layout: Layout, hosts: Sequence[str], port: int, local_port: int) -> int:
    """Start a forward unless it runs already, and return its port on loopback."""
    folder = layout.forwards / "-".join([*hosts, str(port)])
    process = ProcessRef.load(folder / "process")
    if process is None or not process.alive():
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "port").unlink(missing_ok=True)
        words = [layout.name, str(layout.root), str(folder), str(local_port), str(port), *hosts]
        environment = os.environ | {"PYTHONPATH": str(CHECKOUT)}
        pid = spawn_detached([sys.executable, "-m", __name__, *words], folder / "log", environment)
        if process := ProcessRef.of(pid):
            process.save(folder / "process")
    wait_until((folder / "port").exists, f"the start of a forward to port {port} (see {folder}/log)", timeout_s=60)
    return int((folder / "port").read_text())


def end_all(layout: Layout) -> None:
    """End the forwards of a testbed."""
    processes = [process for file in layout.forwards.glob("*/process") if (process := ProcessRef.load(file))]
    for process in processes:
        process.kill()
    wait_until(lambda: not any(process.alive() for process in processes), "the end of the forwards", timeout_s=20)


def socket_in(host: Host, family: socket.AddressFamily) -> socket.socket:
    """Return a new TCP socket that belongs to a host's network, whichever thread uses it."""

    def enter_and_open() -> socket.socket:
        if (init := host.init()) is None:
            raise OSError(f"{host.name} is not powered on")
        _enter_network(init)
        return socket.socket(family)

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(enter_and_open).result()


def _enter_network(init: ProcessRef) -> None:
    with open(f"/proc/{init.pid}/ns/net") as namespace:
        if ctypes.CDLL(None).setns(namespace.fileno(), _CLONE_NEWNET) != 0:
            raise OSError(f"cannot enter {namespace.name}")


def _listen(preferred_port: int) -> socket.socket:
    try:
        return socket.create_server((LOOPBACK, preferred_port))
    except OSError:
        return socket.create_server((LOOPBACK, 0))


def _connect(hosts: Sequence[Host], port: int) -> tuple[socket.socket, ProcessRef] | None:
    """Connect to the first host that accepts, and also return its init. The calling thread stays in its network."""
    for host in hosts:
        if (init := host.init()) is None or host.cgroup.frozen():
            continue
        with contextlib.suppress(OSError):
            _enter_network(init)
            return socket.create_connection((host.address, port)), init
    return None


def _copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while chunk := source.recv(_CHUNK_BYTES):
            target.sendall(chunk)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def _serve(client: socket.socket, hosts: Sequence[Host], port: int) -> None:
    if (connected := _connect(hosts, port)) is None:
        client.close()
        return
    server, init = connected
    with client, server, ThreadPoolExecutor(2) as pool:
        copies = [pool.submit(_copy, client, server), pool.submit(_copy, server, client)]
        while init.alive():
            if not wait(copies, timeout=_POLL_INTERVAL_S).not_done:
                return
        # A host that loses its power closes nothing, and a browser would go on using its idle connections.
        for connection in (client, server):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


def _main(name: str, root: str, folder: str, local_port: str, port: str, *host_names: str) -> None:
    layout = Layout.of(name, Path(root))
    hosts = [Host(layout, Switch(layout), host_name) for host_name in host_names]
    listener = _listen(int(local_port))
    partial = Path(folder, "port.partial")
    partial.write_text(str(listener.getsockname()[1]))
    partial.rename(partial.with_name("port"))
    while True:
        threading.Thread(target=_serve, args=(listener.accept()[0], hosts, int(port))).start()


if __name__ == "__main__":
    _main(*sys.argv[1:])

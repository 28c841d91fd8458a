"""The process behind `swarm-cli cluster simulate`: three real managers and four simulated nodes on loopback.

It prints one line of JSON when all nodes are connected, and one for each order that it reads: `ACTION NODE`. When its
input ends, it removes the cluster. So nothing stays, however the command has ended.
"""

import asyncio
import contextlib
import json
import os
import random
import signal
import socket
import sys
import tempfile
from collections.abc import Callable
from itertools import zip_longest
from pathlib import Path

from swarm_api.runtime import logs

from swarm_worker.errors import NodeStateError, WorkerError
from swarm_worker.simulation.machine import HOST, Machine

_NODES = 4
_MANAGERS = 3
# Each cluster takes eight: one as its claim, two for each manager, and the page's. Linux hands out lower ones itself.
_PORTS = range(61000, 65000, 8)
_START_S = 180.0
_POLL_INTERVAL_S = 0.02


class _Cluster:
    """The machines, and the orders for them."""

    def __init__(self, folder: Path, port: int) -> None:
        self._managers = tuple(f"{HOST}:{port + 1 + 2 * index}" for index in range(_MANAGERS))
        self._web_port = port + _PORTS.step - 1  # one manager has it, and another takes it when that one is killed
        names = (f"n{number + 1}" for number in range(_NODES))
        self.machines = {
            name: Machine(folder / name, address) for name, address in zip_longest(names, self._managers, fillvalue="")
        }

    async def run(self, orders: "asyncio.Queue[str]") -> None:
        """Form the cluster, and carry out orders until cancelled."""
        try:
            await self._form()
            _say(socket=str(self.machines["n1"].paths.manager_socket))
            while True:
                await self._obey(*(await orders.get()).split())
        except (WorkerError, OSError) as error:
            _say(error=str(error) or f"Its managers did not start within {_START_S:.0f} s.")

    async def _form(self) -> None:
        first, *others = self.machines.values()
        tokens = first.init(self._web_port)
        first.start(self._managers)
        await self._until(lambda: _is_connected(first))
        for machine in others:
            await machine.join(tokens.manager_token if machine.is_manager else tokens.worker_token, first.address)
            machine.start(self._managers)
        await self._until(lambda: all(map(_is_connected, others)) and all(map(_listens, self._managers)))

    async def _until(self, holds: Callable[[], bool]) -> None:
        async with asyncio.timeout(_START_S):
            while not holds():
                for machine in self.machines.values():
                    machine.check_manager()
                await asyncio.sleep(_POLL_INTERVAL_S)

    async def _obey(self, action: str, name: str) -> None:
        machine = self.machines.get(name)
        if machine is None:
            _say(error=f"There is no node {name!r}; name one of {', '.join(self.machines)}, or 'leader'.")
            return
        if action == "start":
            machine.start(self._managers)
        elif action == "kill":
            await machine.kill()
        elif machine.is_manager:
            machine.kill_manager()
        else:
            _say(error=f"{name} has no manager; use 'kill {name}'.")
            return
        _say(node=name)


def _is_connected(machine: Machine) -> bool:
    return machine.session is not None and machine.session.connected.is_set()


def _listens(address: str) -> bool:
    host, _, port = address.partition(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


def _say(**fields: str) -> None:
    with contextlib.suppress(BrokenPipeError):
        os.write(sys.stdout.fileno(), f"{json.dumps(fields)}\n".encode())


def _reserve_ports() -> socket.socket:
    """Find a block of free ports. Its first stays bound, so that no other cluster takes the block."""
    for port in random.sample(_PORTS, 100):
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            trials = [stack.enter_context(socket.socket()) for _ in range(_PORTS.step)]
            for offset, trial in enumerate(trials):
                trial.bind((HOST, port + offset))
            return trials[0].dup()
    raise NodeStateError(f"No ports from {_PORTS.start} on are free at {HOST}.")


async def _serve(folder: Path, port: int) -> None:
    loop = asyncio.get_running_loop()
    lines = asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    cluster = _Cluster(folder, port)
    orders: asyncio.Queue[str] = asyncio.Queue()
    running = asyncio.create_task(cluster.run(orders))
    running.add_done_callback(lambda _: lines.feed_eof())
    loop.add_signal_handler(signal.SIGTERM, lines.feed_eof)
    try:
        async for line in lines:
            orders.put_nowait(line.decode())
    finally:
        running.cancel()
        for machine in cluster.machines.values():
            await machine.kill()


def _main() -> None:
    logs.configure("error", "console")
    try:
        with _reserve_ports() as claim, tempfile.TemporaryDirectory(prefix="raftswarm-") as folder:
            asyncio.run(_serve(Path(folder), claim.getsockname()[1]))
    except (WorkerError, OSError) as error:
        _say(error=str(error))


if __name__ == "__main__":
    _main()

"""How much memory a manager keeps after calls that it denies: large requests of a worker that may not send them.

Ours       a manager on loopback; a worker calls CreateConfig with 4 MB, CALLERS calls at a time, on one connection
Floor      the same number of calls without a body, before them on the same manager
Rows       resident memory that is added, and the manager's CPU time for one call
"""

from __future__ import annotations

import asyncio
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

import grpc
from swarm_api.client.manager_channel import channel_options, tls_credentials

from bench.arena import parser
from bench.figures import Check, Figure, Limit, Report
from testbed.process import cpu_seconds
from tests.integration.manager.processes import FakeWorker, ManagerProcess, api_ports

CALLERS = 40
SIZE_BYTES = 4 * 1000 * 1000
_PATH = "/swarm.v1.Control/CreateConfig"


def main(argv: Sequence[str] | None = None) -> int:
    options_of = parser(__doc__, rounds=1)
    options_of.add_argument("--calls", type=int, default=10_000, help="default: 10000")
    options = options_of.parse_args(argv)
    report = Report("denied")
    added_mb: dict[int, list[float]] = {0: [], SIZE_BYTES: []}
    cpu_ms: dict[int, list[float]] = {0: [], SIZE_BYTES: []}
    denied = 0
    for _ in range(options.rounds):
        with tempfile.TemporaryDirectory() as folder:
            manager = ManagerProcess(Path(folder) / "m1", api_ports(1)[0])
            manager.init()
            manager.start()
            try:
                manager.wait_until_serving()
                worker = FakeWorker(manager, manager.tokens()["worker"])
                for size in added_mb:
                    memory, cpu = _memory_mb(manager), cpu_seconds(_pid(manager))
                    denied += asyncio.run(_call(manager, worker, bytes(size), options.calls))
                    added_mb[size].append(_memory_mb(manager) - memory)
                    cpu_ms[size].append((cpu_seconds(_pid(manager)) - cpu) / options.calls * 1000)
            finally:
                manager.stop()
    what = f"{options.calls} denied calls of {SIZE_BYTES // 10**6} MB"
    report.figures += [
        Figure(f"memory after {what}", "MB", added_mb[SIZE_BYTES], added_mb[0], "empty", [Limit("worst", 20.0)]),
        Figure("manager's CPU time for one", "ms", cpu_ms[SIZE_BYTES], cpu_ms[0], "empty"),
    ]
    expected = 2 * options.rounds * options.calls
    report.checks.append(Check("every call was denied", denied == expected, f"{denied} of {expected}"))
    report.print()
    return 1 if report.failed else 0


async def _call(manager: ManagerProcess, worker: FakeWorker, body: bytes, calls: int) -> int:
    """How many calls were denied."""
    left = iter(range(calls))
    denied = 0

    async def caller(channel: grpc.aio.Channel) -> None:
        nonlocal denied
        for _ in left:
            try:
                await channel.unary_unary(_PATH, None, None)(body, timeout=60)
            except grpc.aio.AioRpcError as error:
                denied += error.code() is grpc.StatusCode.PERMISSION_DENIED

    credentials = tls_credentials(worker.credentials)
    async with grpc.aio.secure_channel(manager.address, credentials, channel_options()) as channel:
        await asyncio.gather(*(caller(channel) for _ in range(CALLERS)))
    return denied


def _pid(manager: ManagerProcess) -> int:
    assert manager.process is not None
    return manager.process.pid


def _memory_mb(manager: ManagerProcess) -> float:
    status = Path(f"/proc/{_pid(manager)}/status").read_text()
    return int(status.split("VmRSS:")[1].split()[0]) / 1024


if __name__ == "__main__":
    sys.exit(main())

"""Dumps to a target that stalls, for bench/backups.py: a worker in this process, a real engine and real restic."""

import asyncio
import fcntl
import random
import signal
import subprocess
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple, cast

import structlog
from swarm_api.ids import new_id
from swarm_api.node_backups_pb2 import StoreSnapshotRequest, TaskCommand
from swarm_api.node_paths import NodePaths
from swarm_api.types_pb2 import TASK_STATE_RUNNING
from swarm_worker.rpc.service import container_service
from swarm_worker.tasks.runtime import EngineError

from testbed.host import Host
from tests.integration.worker.test_engine import Worker, at_work, docker, task
from tests.snapshots import completed, new_repository

SAME, DIFFERENT = "the same", "different"
_TASKS = 8
_MAX_BYTES = 16_000_000
_WINDOW_BYTES = (2_400_000, 3_000_000)  # such a dump ends just as the buffers on its way are full
_MAX_STALL_S = 8


class _Dump(NamedTuple):
    size_bytes: int
    stall_s: float


async def outcomes(host: Host, count: int, seed: int) -> Counter[str]:
    """Take so many dumps, and count how they end: SAME, DIFFERENT, or with an error's text."""
    structlog.configure(logger_factory=structlog.ReturnLoggerFactory())  # the worker's log would bury the report
    chance = random.Random(seed)
    rows = host.folder / "rows"
    rows.write_bytes(chance.randbytes(_MAX_BYTES))
    dumps = _random_dumps(chance, count)
    async with at_work(host, host.folder, new_id()) as worker:
        tasks = [task("sleep", "1d") for _ in range(_TASKS)]
        worker.assign(*tasks)
        for number, database in enumerate(tasks):
            container = (await worker.reaches(database, TASK_STATE_RUNNING)).container.container_id
            await asyncio.to_thread(docker, host, "cp", str(rows), f"{container}:/rows")
            if number % 2:
                await asyncio.to_thread(docker, host, "exec", container, "rm", "/bin/sh")
        counts = await asyncio.gather(*(_take(host, worker, database.id, dumps) for database in tasks))
    return sum(counts, Counter())


def _random_dumps(chance: random.Random, count: int) -> Iterator[_Dump]:
    for number in range(count):
        size_bytes = chance.randint(*_WINDOW_BYTES) if number % 2 else 1 + int((_MAX_BYTES - 1) * chance.random() ** 4)
        yield _Dump(size_bytes, chance.triangular(0, _MAX_STALL_S, _MAX_STALL_S))


async def _take(host: Host, worker: Worker, task_id: str, dumps: Iterator[_Dump]) -> Counter[str]:
    folder, unused = host.folder / task_id, cast("Any", None)
    service = container_service(f"unix://{host.engine.socket}", worker.agent, NodePaths(folder, folder), unused, unused)
    repository = await asyncio.to_thread(new_repository, folder / "target")
    rows = (host.folder / "rows").read_bytes()
    counts: Counter[str] = Counter()
    for dump in dumps:
        words = ["dd", "if=/rows", "bs=64k", "iflag=count_bytes", f"count={dump.size_bytes}"]
        request = StoreSnapshotRequest(
            id=new_id(), repository=repository, dump=TaskCommand(task_id=task_id, command=words)
        )
        stall = asyncio.create_task(_stall(folder / "target/config", dump.stall_s))
        try:
            snapshot = await completed(service.StoreSnapshot(request))
        except EngineError as error:
            counts[str(error)] += 1
        else:
            plain = ["restic", "--no-cache", "--no-lock", "-q", "-r", repository.folder, "dump", snapshot.id, "/dump"]
            stored = await asyncio.to_thread(subprocess.check_output, plain, input=repository.password.encode())
            counts[SAME if stored == rows[: dump.size_bytes] else DIFFERENT] += 1
        await stall
    await service._engine.close()
    return counts


async def _stall(path: Path, seconds: float) -> None:
    """Let anyone who opens the file wait, as for a disk that spins up."""
    with path.open() as file:
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # the default, SIGIO, would end this process
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        await asyncio.sleep(seconds)

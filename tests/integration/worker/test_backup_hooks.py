"""Dumps, hooks and pauses of a backup, on a real engine."""

import asyncio
import hashlib
import io
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, cast

import pytest
from swarm_api.ids import new_id
from swarm_api.node_backups_pb2 import RestoreSnapshotRequest, StoreSnapshotRequest, TaskCommand
from swarm_api.node_paths import NodePaths
from swarm_api.restic.repository import Restic
from swarm_api.types_pb2 import TASK_STATE_RUNNING
from swarm_worker.engine.calls import containers
from swarm_worker.rpc.service import container_service
from swarm_worker.tasks.runtime import RefusedError

from testbed.host import Host
from tests.integration.worker.test_engine import FOREVER, Worker, at_work, host, task  # noqa: F401 - a fixture
from tests.snapshots import completed, needs_restic, new_repository

pytestmark = [pytest.mark.soak, needs_restic]


class Database:
    """A running task, its node's service, and a repository."""

    def __init__(self, socket: Path, worker: Worker, folder: Path) -> None:
        self.task, self.paths, unused = task(*FOREVER), NodePaths(folder / "state", folder), cast("Any", None)
        self.service = container_service(f"unix://{socket}", worker.agent, self.paths, unused, unused)
        self.repository = new_repository(folder / "target")

    def command(self, script: str, timeout_s: int = 0) -> TaskCommand:
        return TaskCommand(task_id=self.task.id, command=["sh", "-c", script], timeout_seconds=timeout_s)

    def request(self, **fields: Any) -> StoreSnapshotRequest:
        after = [self.command("echo after >>/log")]
        return StoreSnapshotRequest(id=new_id(), repository=self.repository, volume="data", after=after, **fields)

    async def output(self, script: str) -> str:
        return b"".join([data async for data in self.service._output("It", self.command(script))]).decode()

    async def is_paused(self) -> bool:
        return (await containers.inspect(self.service._engine, self.service._running(self.task.id).id)).is_paused


@pytest.fixture
async def db(host: Host, tmp_path: Path) -> AsyncIterator[Database]:  # noqa: F811
    async with at_work(host, tmp_path, new_id()) as worker:
        made = Database(host.engine.socket, worker, tmp_path)
        worker.assign(made.task)
        await worker.reaches(made.task, TASK_STATE_RUNNING)
        yield made
        await made.service._background.cancel()
        await made.service._engine.close()


async def test_a_dump_is_loaded_whole_and_once(db: Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # This process does not see the folder of the host's engine.
    monkeypatch.setattr("swarm_worker.rpc.backups.on_machine", lambda _: tmp_path)
    dump = db.command("head -c 30000000 /dev/urandom | tee /rows; echo noise >&2")
    snapshot = await completed(db.service.StoreSnapshot(db.request(dump=dump)))
    restore = RestoreSnapshotRequest(id="r", repository=db.repository, snapshot=snapshot, load=db.command("cat >>/new"))
    for _ in range(2):
        await completed(db.service.RestoreSnapshot(restore))
    restore.id = "cut"
    restore.snapshot.size_bytes += 1
    with pytest.raises(RefusedError, match="damaged"):
        await completed(db.service.RestoreSnapshot(restore))
    stored = hashlib.sha256(await Restic(db.repository).load(snapshot.id, "dump")).hexdigest()
    assert (await db.output("sha256sum /rows /new")).split()[::2] == [stored, stored]
    restore.snapshot.CopyFrom(snapshot)
    restore.load.CopyFrom(db.command("echo no such role >&2; exit 2"))
    with pytest.raises(RefusedError, match="exit code 2: no such role"):
        await completed(db.service.RestoreSnapshot(restore))


async def test_after_any_failure_the_task_runs_and_nothing_is_stored(db: Database) -> None:
    failures = {
        "exit code 3: no table": db.request(dump=db.command("seq 900000; echo no table >&2; exit 3")),
        "it was killed": db.request(dump=db.command("echo half; kill -9 $$")),
        "exit code 1: cat": db.request(dump=db.command("cat /missing | gzip")),
        "printed nothing": db.request(dump=db.command("true")),
        "pg_dump: not found": db.request(dump=TaskCommand(task_id=db.task.id, command=["pg_dump"])),
        "before the backup did not end": db.request(before=[db.command("sleep 60", 1)]),
        "is paused": db.request(dump=db.command("echo"), pause_task_ids=[db.task.id]),
    }
    for why, request in failures.items():
        with pytest.raises(RefusedError, match=why):
            await completed(db.service.StoreSnapshot(request))
    assert await db.output("cat /log") == "after\n" * len(failures)
    assert await Restic(db.repository).snapshots() == []


@pytest.mark.parametrize("way", ["exec", "dump"])
async def test_a_slow_reader_gets_all_output_of_a_command_that_ends_on_full_buffers(db: Database, way: str) -> None:
    await db.output("head -c 40000000 /dev/zero >/rows")
    command = db.command("dd if=/rows bs=4096 & sleep 2; grep pos: /proc/$!/fdinfo/0 >/read; kill $!; wait")
    sizes: list[int] = []

    async def take(data: bytes) -> None:
        await asyncio.sleep(0 if sizes else 7)
        sizes.append(len(data))

    if way == "dump":
        await db.service._dump(command, take)
    else:
        async for data in db.service._output("It", command):
            await take(data)
    assert sum(sizes) >= int(await db.output("cut -f2 /read")) - 4096


async def test_a_slow_load_gets_all_its_input(db: Database) -> None:
    for size in (100_000, 3_000_000):  # the buffers take all of the first, and its end
        await db.service._run("It", db.command("sleep 4; cat | wc -c >/count"), stdin=io.BytesIO(bytes(size)))
        assert int(await db.output("cat /count")) == size


async def test_a_pause_ends_with_its_call_or_by_the_next_worker(db: Database) -> None:
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(None) as call, db.service._at_rest(db.request(pause_task_ids=[db.task.id])):
            assert await db.is_paused()
            (note,) = db.paths.backup_notes_dir.iterdir()
            noted = note.read_bytes()
            call.reschedule(0)
            await asyncio.Future()
    assert not await db.is_paused()
    note.write_bytes(noted)
    await containers.set_paused(db.service._engine, db.service._running(db.task.id).id, paused=True)
    await db.service.resume_noted(note)
    assert await db.output("cat /log") == "after\n" * 2
    assert not note.exists()

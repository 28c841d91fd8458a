"""A node's backups with the real restic and real files."""

import asyncio
import os
import shutil
import signal
from collections.abc import AsyncIterator
from contextlib import aclosing
from pathlib import Path
from typing import Any

import pytest
from swarm_api.ids import new_id
from swarm_api.node_backups_pb2 import (
    ResticRepository,
    RestoreSnapshotRequest,
    StoredSnapshot,
    StoreSnapshotRequest,
    VerifySnapshotRequest,
)
from swarm_api.node_restores_pb2 import StageRestoreRequest, SwapRestoredRequest
from swarm_api.restic.errors import ResticError
from swarm_api.restic.repository import Restic, commit
from swarm_worker.tasks.runtime import EngineError
from swarm_worker.volumes.identity import identify_folder
from swarm_worker.volumes.prefetch import _SERIAL_VERSION, MIN_BYTES, fetching
from swarm_worker.volumes.upload_records import Uploaded, read_record, write_record

from tests.snapshots import completed, needs_restic, new_repository
from tests.unit.nodes_with_volumes import Node
from tests.volume_files import described, fill

pytestmark = [pytest.mark.long, needs_restic, pytest.mark.rest]


@pytest.fixture(scope="module")
def empty(tmp_path_factory: pytest.TempPathFactory) -> ResticRepository:
    return new_repository(tmp_path_factory.mktemp("target"))


async def restore(node, request, *, swaps=True):
    async with aclosing(node.service.StageRestore(request)) as answers:
        async for progress in answers:
            if progress.is_staged and not swaps:
                return
            if progress.is_staged:
                await node.service.SwapRestored(SwapRestoredRequest(id=request.id))


class Backups:
    """A node with the volume `data`, and a repository."""

    def __init__(self, folder: Path, empty: ResticRepository) -> None:
        self.node = Node("n1", folder / "n")
        self.data = self.node.create("data")
        fill(self.data)
        self.target = Path(shutil.copytree(empty.folder, folder / "target"))
        self.repository = ResticRepository(folder=str(self.target), password=empty.password)
        self.restic = Restic(self.repository)

    async def store(self, volume: object = "data", **fields: Any) -> StoredSnapshot:
        request = StoreSnapshotRequest(id="run", repository=self.repository, volume=str(volume), **fields)
        return await completed(self.node.service.StoreSnapshot(request))

    async def restore(self, snapshot: StoredSnapshot, volume: object, **fields: Any) -> None:
        request = StageRestoreRequest(id=new_id())
        request.parts.add(repository=self.repository, snapshot=snapshot, volume=str(volume), **fields)
        await restore(self.node, request)

    async def verify(self, snapshot: StoredSnapshot) -> None:
        request = VerifySnapshotRequest(repository=self.repository, snapshot=snapshot)
        await completed(self.node.service.VerifySnapshot(request))


@pytest.fixture
async def backups(tmp_path_factory: pytest.TempPathFactory, empty: ResticRepository) -> AsyncIterator[Backups]:
    made = Backups(tmp_path_factory.mktemp("b"), empty)
    await made.node.start()
    yield made
    await made.node.stop()


async def test_every_kind_of_file_comes_back_and_only_once(backups: Backups) -> None:
    snapshot, copy = await backups.store(), backups.node.data("copy")
    await backups.restore(snapshot, "copy", id="first")
    assert described(copy) == described(backups.data)
    (copy / "newer").touch()
    await backups.restore(snapshot, "copy", id="first", replace=True)
    with pytest.raises(EngineError, match="not empty"):
        await backups.restore(snapshot, "copy", id="second")
    snapshot.size_bytes += 512
    with pytest.raises(EngineError, match="damaged"):
        await backups.restore(snapshot, "copy", id="third", replace=True)
    assert (copy / "newer").exists()
    assert list(copy.parent.iterdir()) == [copy]


async def test_a_large_snapshot_is_fetched_whole_or_not_at_all(backups: Backups, tmp_path: Path) -> None:
    async def fetched() -> bytes:
        async with fetching(request, tmp_path / "data", tmp_path / "notes") as restic:
            return await restic.finish()

    rows = os.urandom(MIN_BYTES)
    request = RestoreSnapshotRequest(repository=backups.repository, snapshot=await backups.restic.store("dump", rows))
    is_prefetched = _SERIAL_VERSION.match(await backups.restic.run("version"))  # a newer restic streams it
    with pytest.raises(ResticError, match="not the file" if is_prefetched else "not found in snapshot"):
        await fetched()
    request.snapshot.is_dump = True
    assert await fetched() == rows
    pack = max(backups.target.glob("data/*/*"), key=lambda file: file.stat().st_size)
    pack.chmod(0o600)
    with pack.open("r+b") as file:
        file.write(b"damage")
    with pytest.raises(ResticError, match="damaged"):
        await fetched()
    request.snapshot.id = "12345678"
    with pytest.raises(ResticError, match="no longer in the target"):
        await fetched()
    assert not await asyncio.to_thread(lambda: list(tmp_path.rglob("fetching.*")))


async def test_a_restic_that_uploads_is_waited_for(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = tmp_path / "restic"
    program.write_text("#!/bin/sh\nfor i in $(seq 25); do printf %200000s >/dev/null; sleep 0.1; done\necho done")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert await Restic(ResticRepository(folder=str(tmp_path), password="p"), patience_s=2).run() == b"done\n"


async def test_other_data_than_the_clusters_are_refused(backups: Backups, tmp_path: Path) -> None:
    for replaced in ("data", tmp_path / "missing"):
        with pytest.raises(EngineError, match="deleted or replaced"):
            await backups.store(replaced, data_id="another", cluster_id="c")
    (tmp_path / "link").symlink_to(tmp_path)
    (tmp_path / "file").touch()
    refused = {backups.node.folder: "own keys", tmp_path / "link": "symbolic link", tmp_path / "file": "not a folder"}
    for path, why in refused.items():
        with pytest.raises(EngineError, match=why):
            await backups.restore(StoredSnapshot(), path, replace=True)


async def test_a_snapshot_says_when_it_is_of_another_folder(backups: Backups, tmp_path: Path) -> None:
    folder = backups.data.rename(tmp_path / "folder")
    stored = await backups.store(folder, data_id="that of a disk", cluster_id="c")
    assert stored.other_folder.id == identify_folder(str(folder)).id


@pytest.mark.soak
async def test_a_data_folder_comes_back(backups: Backups, tmp_path: Path) -> None:
    old, new = backups.data.rename(tmp_path / "old"), tmp_path / "srv" / "new"
    snapshot, before = await backups.store(old), described(old)
    (old / "program").unlink()
    await backups.restore(snapshot, new)
    await backups.restore(snapshot, old, replace=True)
    assert described(old) == described(new) == before


@pytest.mark.soak
async def test_a_failure_names_its_cause_and_restores_nothing(backups: Backups) -> None:
    snapshot = await backups.store()
    await backups.verify(snapshot)
    with pytest.raises(EngineError, match="no longer in the target"):
        await backups.verify(StoredSnapshot(id="12345678"))
    pack = max(backups.target.glob("data/*/*"), key=lambda file: file.stat().st_size)
    pack.chmod(0o600)
    with pack.open("r+b") as file:
        file.seek(2**20)
        file.write(b"damage")
    with pytest.raises(EngineError, match="damaged"):
        await backups.restore(snapshot, "copy")
    assert "copy" not in backups.node.volumes
    backups.repository.password = "wrong"
    with pytest.raises(EngineError, match="passphrase does not open"):
        await backups.store()
    backups.repository.path = "elsewhere"
    with pytest.raises(EngineError, match="no such repository"):
        await backups.store()


@pytest.mark.soak
async def test_a_cut_stream_or_a_killed_restic_leaves_no_snapshot(backups: Backups) -> None:
    async with backups.restic.storing("dump") as process:
        await process.on_thread(process.write, os.urandom(2**22))
    async with backups.restic.storing("dump") as process:
        await process.on_thread(process.write, os.urandom(2**22))
        process._child.send_signal(signal.SIGKILL)
        with pytest.raises(ResticError, match="was killed"):
            await commit(process)
    assert await backups.restic.snapshots() == []
    with pytest.raises(ResticError, match="locked"):
        await backups.restic.prune()
    await backups.restic.unlock(remove_all=True)
    await backups.restic.prune()


@pytest.mark.soak
async def test_a_restic_that_hangs_is_ended(backups: Backups) -> None:
    async with Restic(backups.repository, patience_s=0.2).storing("dump") as process:
        process._child.send_signal(signal.SIGSTOP)
        with pytest.raises(ResticError, match="no answer"):
            await process.on_thread(process.write, bytes(2**22))
    assert process._child.returncode == -signal.SIGKILL


@pytest.mark.soak
async def test_a_second_call_takes_over(backups: Backups) -> None:
    first, second = await asyncio.gather(backups.store(), backups.store(), return_exceptions=True)
    assert "taken over" in str(first)
    assert isinstance(second, StoredSnapshot)
    assert [snapshot.id for snapshot in await backups.restic.snapshots()] == [second.id]


@pytest.mark.parametrize("of_one_moment", [False, True])
async def test_the_record_of_uploads_comes_back_next_to_the_files(backups: Backups, of_one_moment: bool) -> None:
    record = Uploaded(["www"], {"www/page": "1 2"})
    write_record(backups.data, {}, record)
    await backups.restore(await backups.store(live=True, of_one_moment=of_one_moment), "copy")
    assert described(backups.node.data("copy")) == described(backups.data)
    assert read_record(backups.node.data("copy"), {}) == record


async def test_the_volumes_of_one_moment_each_get_their_snapshot(backups: Backups) -> None:
    (backups.node.create("other") / "file").write_text("text")
    other = StoreSnapshotRequest(id="other", repository=backups.repository, volume="other", live=True)
    snapshot = await backups.store(live=True, of_one_moment=True, together=[other])
    for name, stored in (("data", snapshot), ("other", snapshot.together[0])):
        await backups.restore(stored, f"{name}2")
        assert described(backups.node.data(f"{name}2")) == described(backups.node.data(name))

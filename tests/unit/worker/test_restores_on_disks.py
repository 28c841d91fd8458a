"""Restores into folders that cannot be renamed, and where old files are kept."""

import errno
import itertools
import os
import shutil
import subprocess
from contextlib import suppress

import pytest
from swarm_api.node_restores_pb2 import StageRestoreRequest
from swarm_api.objects_pb2 import Task
from swarm_api.volumes_pb2 import VolumeChunk
from swarm_worker.rpc import restores
from swarm_worker.tasks.runtime import EngineError
from swarm_worker.tasks.whole_folders import require_whole_folders
from swarm_worker.volumes import swap
from swarm_worker.volumes.identity import identify_folder
from swarm_worker.volumes.reader import read_folder
from swarm_worker.volumes.staging import Staging, clear_noted

from tests.snapshots import needs_restic
from tests.unit.worker.test_snapshots import backups as backups
from tests.unit.worker.test_snapshots import empty as empty
from tests.unit.worker.test_snapshots import restore

pytestmark = pytest.mark.long

OLD = (0o750, {"both": "old", "old": "old"})
NEW = (0o700, {"both": "new", "new": "new"})


@pytest.fixture
def disk(tmp_path):
    folder = tmp_path / "mnt" / "disk"
    folder.mkdir(parents=True)
    if subprocess.run(["mount", "-t", "tmpfs", "disk", folder], check=False).returncode:
        pytest.skip("only root mounts file systems")
    (folder / "lost+found").mkdir()
    yield folder
    subprocess.run(["umount", folder], check=True)


def put(folder, content):
    folder.mkdir(parents=True, exist_ok=True)
    folder.chmod(content[0])
    for name, text in content[1].items():
        (folder / name).write_text(text)


def content_of(folder):
    return folder.stat().st_mode & 0o777, {file.name: file.read_text() for file in folder.iterdir() if file.is_file()}


def names_in(folder):
    return sorted(entry.name for entry in folder.iterdir())


async def restore_into(backups, snapshot, name, restore_id="r", **fields):
    request = StageRestoreRequest(id=restore_id)
    request.parts.add(id=restore_id, repository=backups.repository, snapshot=snapshot, volume=str(name), **fields)
    await restore(backups.node, request)


@needs_restic
async def test_a_mount_point_is_restored_in_place_and_on_a_new_disk(backups, disk):
    put(disk, NEW)
    snapshot = await backups.store(disk)
    assert not snapshot.warnings
    for name in NEW[1]:
        (disk / name).unlink()
    await restore_into(backups, snapshot, disk)
    assert content_of(disk) == NEW

    put(disk, OLD)
    (disk / "lost+found" / "#12").touch()
    await restore_into(backups, snapshot, disk, "second", replace=True)
    assert content_of(disk) == NEW
    assert names_in(disk) == ["both", "lost+found", "new"]
    assert names_in(disk / "lost+found") == ["#12"]


@needs_restic
async def test_the_backup_of_a_folder_around_a_mount_point_warns(backups, disk):
    snapshot = await backups.store(disk.parent)
    (warning,) = snapshot.warnings
    assert str(disk) in warning
    with pytest.raises(EngineError, match="unmount"):
        await restore_into(backups, snapshot, disk.parent, replace=True)


@needs_restic
async def test_kept_files_outlive_their_volume(backups, monkeypatch):
    monkeypatch.setattr(restores._Restore, "unusable", {"db"})
    put(folder := backups.node.create("db"), OLD)
    await restore_into(backups, await backups.store(), "db", replace=True)
    shutil.rmtree(folder.parent)
    assert [content_of(kept) for kept in backups.node.folder.glob("before-restore.*/files")] == [OLD]


@needs_restic
async def test_a_file_system_need_not_exchange_folders(backups, tmp_path, monkeypatch):
    def unsupported(_):
        raise OSError(errno.EINVAL, "Invalid argument")

    monkeypatch.setattr(Staging, "exchange", unsupported)
    put(folder := tmp_path / "shared", NEW)
    snapshot = await backups.store(folder)
    put(folder, OLD)
    await restore_into(backups, snapshot, folder, replace=True)
    assert content_of(folder) == NEW
    assert (names_in(tmp_path), names_in(folder)) == (["shared"], ["both", "new"])


def staged(data):
    staging = Staging.inside(data, "restoring")
    staging.write(VolumeChunk())
    put(staging.files, NEW)
    return staging


def test_scratch_files_are_no_data(tmp_path):
    before = identify_folder(str(tmp_path))
    staged(tmp_path)
    assert identify_folder(str(tmp_path)) == before
    assert [part.path for chunk in read_folder(tmp_path) for part in chunk.parts] == [b""]


class Killed(BaseException):
    pass


def survives(steps, work, *arguments):
    """Let only so many changes reach the disk, and say whether those were all."""
    count = itertools.count()

    def mortal(change):
        def call(*values, **options):
            if next(count) >= steps:
                raise Killed
            return change(*values, **options)

        return call

    with pytest.MonkeyPatch.context() as patch, suppress(Killed):
        patch.setattr(os, "fsync", lambda _: None)
        for name in ("rename", "mkdir", "rmdir", "chown", "chmod", "unlink"):
            patch.setattr(os, name, mortal(getattr(os, name)))
        work(*arguments)
        return True
    return False


def swap_and_mark(staging, root):
    with swap.swapped([staging], root / "swaps" / "1.json", [root / "mark"]):
        (root / "mark").touch()


def test_a_kill_at_any_step_of_a_swap_or_its_undoing_leaves_the_old_files(tmp_path):
    for steps in itertools.count():
        for undo_steps in itertools.count():
            root = tmp_path / f"{steps}.{undo_steps}"
            put(data := root / "data", OLD)
            staging = staged(data)
            if survives(steps, swap_and_mark, staging, root):
                assert (content_of(data), content_of(staging.old_files)) == (NEW, OLD)
                return
            was_undone = survives(undo_steps, swap.undo_swaps, root / "swaps")
            task = Task(spec={"container": {"mounts": [{"type": "TYPE_BIND", "source": str(data)}]}})
            if content_of(data) not in (OLD, NEW):
                with pytest.raises(EngineError, match="restore it again"):
                    require_whole_folders(task)
            assert survives(1000, swap.undo_swaps, root / "swaps")
            assert content_of(data) == OLD
            require_whole_folders(task)
            assert not (root / "mark").exists()
            if was_undone:
                break


@needs_restic
async def test_half_a_swap_without_its_journal_keeps_the_old_files_for_the_next_restore(backups, disk, tmp_path):
    put(disk, OLD)
    snapshot, staging = await backups.store(disk), staged(disk)
    staging.note_as(tmp_path / "note")
    steps = itertools.count()
    while not (disk / "new").exists():
        swap.undo_swaps(tmp_path / "swaps")
        assert not survives(next(steps), swap_and_mark, staging, tmp_path)
    clear_noted(tmp_path / "note")
    with pytest.raises(EngineError, match="broke off"):
        await backups.store(disk)
    with pytest.raises(EngineError, match="not empty"):
        await restore_into(backups, snapshot, disk)
    assert content_of(disk) == OLD

"""The readings before and after a task, on real files."""

import asyncio
import math
import mmap
import os
import time
from dataclasses import replace

import pytest
from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import Mount
from swarm_worker.tasks.comparisons import Comparisons
from swarm_worker.volumes.baseline import take_baseline
from swarm_worker.volumes.file_systems import has_own_change_times
from swarm_worker.volumes.reader import CLOCK_OF_FILES


def await_next_tick():
    written_ns = time.time_ns()
    while time.clock_gettime_ns(CLOCK_OF_FILES) <= written_ns:
        time.sleep(0.001)


@pytest.fixture
def folder(tmp_path):
    root = tmp_path / "data"
    (root / "deep/empty").mkdir(parents=True)
    (root / "deep/rows").write_text("one")
    (root / "top").write_text("two")
    (root / "link").symlink_to(tmp_path)
    await_next_tick()
    return root


def write_and_hide(path):
    before = path.stat()
    path.write_text("six")
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def write_through_memory(path):
    with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
        memory[0] = 0


def replace_root(root):
    root.rename(root.with_name("old"))
    root.mkdir()


CHANGES = {
    "write": lambda root: (root / "deep/rows").write_text("six"),
    "write with the old size and time": lambda root: write_and_hide(root / "deep/rows"),
    "write through memory": lambda root: write_through_memory(root / "deep/rows"),
    "new file": lambda root: (root / "new").touch(),
    "new folder": lambda root: (root / "deep/empty/new").mkdir(),
    "deleted file": lambda root: (root / "top").unlink(),
    "deleted folder": lambda root: (root / "deep/empty").rmdir(),
    "rename": lambda root: (root / "deep").rename(root / "other"),
    "mode of a file": lambda root: (root / "top").chmod(0o600),
    "mode of the root": lambda root: root.chmod(0o701),
    "another root": replace_root,
}


@pytest.mark.parametrize("mount_points", [[], ["cache/inner", "deep/key"]], ids=["plain", "with mount points"])
@pytest.mark.parametrize("change", CHANGES)
def test_a_change_shows_even_in_the_same_instant(folder, change, mount_points):
    baseline = take_baseline(str(folder), mount_points)
    assert baseline.is_unchanged(math.inf)
    CHANGES[change](folder)
    assert not baseline.is_unchanged(math.inf)


def test_reading_and_what_lies_behind_a_link_are_no_change(folder):
    baseline = take_baseline(str(folder))
    (folder / "deep/rows").read_text()
    (folder / "link/outside").touch()
    assert baseline.is_unchanged(math.inf)


def test_a_single_file(folder):
    baseline = take_baseline(str(folder / "top"))
    assert baseline.is_unchanged(math.inf)
    (folder / "top").write_text("six")
    assert not baseline.is_unchanged(math.inf)


def test_in_doubt_it_has_changed(folder):
    baseline = take_baseline(str(folder))
    assert not baseline.is_unchanged(deadline_s=0)
    before_the_clock_was_set_back = replace(baseline, booted_ns=baseline.booted_ns + 10**9)
    assert not before_the_clock_was_set_back.is_unchanged(math.inf)
    assert take_baseline(str(folder / "missing")) is None


@pytest.mark.parametrize(
    ("path", "can_tell"), [("/srv/a", True), ("/srv", False), ("/srv/nas/a", False), ("/host", False)]
)
def test_only_this_machines_file_systems_can_tell(path, can_tell):
    table = "sda / ext4 rw 0 0\nnas:/ /srv/nas nfs4 rw 0 0\nshare /host virtiofs rw 0 0\n"
    assert has_own_change_times(path, table) is can_tell


@pytest.mark.parametrize(("written", "unchanged"), [("", ("/data",)), ("cache/beside", ()), ("key", ())])
def test_the_mount_points_that_the_engine_makes_are_no_change(folder, written, unchanged):
    task = Task(id="t1")
    mounts = task.spec.container.mounts
    mounts.add(type=Mount.TYPE_VOLUME, source="data", target="/data/")
    mounts.add(type=Mount.TYPE_VOLUME, source="of-a-plugin", target="/data/cache/inner")
    mounts.add(type=Mount.TYPE_BIND, source=str(folder / "top"), target="/data/key", read_only=True)
    comparisons = Comparisons({"data": str(folder), "of-a-plugin": ""}.__getitem__)
    comparisons.begin(task)
    (folder / "cache/inner").mkdir(parents=True)
    (folder / "key").touch()
    if written:
        (folder / written).write_text("rows")
    await_next_tick()
    comparisons.begin(task)  # a repeated start
    assert asyncio.run(comparisons.unchanged_mounts("t1")) == unchanged
    comparisons.close()

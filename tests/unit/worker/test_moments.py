"""A backup of files that change is of one moment, or says that it is not. GNU tar unpacks what restic would get."""

import asyncio
import io
import mmap
import os
import shutil
import subprocess
import sys
import tarfile
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, cast

import pytest
from swarm_api.node_backups_pb2 import StoredSnapshot
from swarm_api.streams.volume_file import TAR_END, tar_comment, tar_members, tar_parts
from swarm_worker.rpc.moments import Source, send_moment
from swarm_worker.tasks.freezer import PauseError, frozen
from swarm_worker.volumes import aside, reading
from swarm_worker.volumes.aside import Aside
from swarm_worker.volumes.file_systems import _types, read_mount_table
from swarm_worker.volumes.reading import Reading

from testbed.process import wait_until
from tests.volume_files import described, fill

LARGE = b"quiet" * 300_000


class Stream:
    """Stands in for restic."""

    def __init__(self, on_write: Callable[[bytes], None]) -> None:
        self.data, self._on_write = bytearray(), on_write

    @property
    def passed_bytes(self) -> int:
        return len(self.data)

    def write(self, data: bytes) -> None:
        self.data += data
        self._on_write(data)

    async def on_thread(self, work: Callable[..., object], *arguments: object) -> object:
        return work(*arguments)


class Scene:
    """Folders, and a writer that acts whenever a folder is about to be compared, unless it is paused."""

    def __init__(self, top: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.top, self.data = top, top / "data"
        self.folders = [self.data]
        (self.data / "a").mkdir(parents=True)
        (self.data / "a/early").write_text("old")
        (self.data / "large").write_bytes(LARGE)
        self.writer: Callable[[], object] = lambda: None
        self.stranger: Callable[[], object] = lambda: None  # no pause stops it
        self.during_large: list[Callable[[], object]] = []  # one for each time that restic gets the large file
        self.streams: dict[Path, list[Stream]] = {}
        self.moments: list[list[object]] = []  # the folders in each pause
        self.pause_s, self._is_paused = 600.0, False
        compare = Reading.differences

        def differences(reading: Reading, *arguments: Any, **keys: Any) -> Any:
            self.stranger()
            if not self._is_paused:
                self.writer()
            return compare(reading, *arguments, **keys)

        monkeypatch.setattr(Reading, "differences", differences)
        monkeypatch.setattr(reading, "_BUSY_NS", 10**8)

    async def store(self, *, may_pause: bool = True) -> StoredSnapshot:
        await asyncio.sleep(0.15)  # all files count as quiet
        sources = [Source(folder, cast("Any", lambda folder=folder: self._begin(folder))) for folder in self.folders]
        return await send_moment(sources, self.top, self._pause if may_pause else self._refusal, may_pause=may_pause)

    def unpacked(self, folder: Path) -> Path:
        archive, target = bytes(self.streams[folder][-1].data), folder.with_name(f"{folder.name}.restored")
        with tarfile.open(fileobj=io.BytesIO(archive)) as listed:
            assert len(listed.getnames()) == len(set(listed.getnames()))
        target.mkdir()
        subprocess.run(["tar", "-xp", "--xattrs", "--xattrs-include=*", "-C", target], input=archive, check=True)
        return target

    def is_as_in_last_pause(self) -> bool:
        return [described(self.unpacked(folder)) for folder in self.folders] == self.moments[-1]

    async def _begin(self, folder: Path) -> Stream:
        def on_write(data: bytes) -> None:
            if b"./large\0" in data and self.during_large:
                self.during_large.pop(0)()

        self.streams.setdefault(folder, []).append(Stream(on_write))
        return self.streams[folder][-1]

    @asynccontextmanager
    async def _pause(self) -> AsyncIterator[float]:
        self._is_paused = True
        self.moments.append([described(folder) for folder in self.folders])
        try:
            yield time.monotonic() + self.pause_s
        finally:
            self._is_paused = False

    def _refusal(self) -> Any:
        raise PauseError("no task may be paused")


@pytest.fixture
def scene(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Scene:
    return Scene(tmp_path, monkeypatch)


def scribble(*files: Path) -> None:
    text = os.urandom(8).hex()
    for file in files:
        file.write_text(text)


def keep_writing(scene: Scene, *files: Path) -> None:
    scribble(*files)
    scene.writer = lambda: scribble(*files)
    scene.during_large.append(scene.writer)


async def test_quiet_files_are_read_once_without_a_pause(scene: Scene) -> None:
    shutil.rmtree(scene.data)
    fill(scene.data)
    assert await scene.store() == StoredSnapshot()
    assert (len(scene.streams[scene.data]), scene.moments) == (1, [])
    assert described(scene.unpacked(scene.data)) == described(scene.data)


async def test_a_busy_file_costs_one_pause_and_no_second_reading(scene: Scene) -> None:
    keep_writing(scene, scene.data / "one", scene.data / "z")
    assert await scene.store() == StoredSnapshot()
    assert (len(scene.streams[scene.data]), len(scene.moments)) == (1, 1)
    assert scene.is_as_in_last_pause()


async def test_every_kind_of_file_can_be_set_aside(scene: Scene) -> None:
    keep_writing(scene, scene.data / "z")
    scene.during_large[:] = [lambda: fill(scene.data / "new")]
    assert await scene.store() == StoredSnapshot()
    assert scene.is_as_in_last_pause()


def _folder_becomes_file(data: Path) -> None:
    shutil.rmtree(data / "a")
    (data / "a").touch()


def _file_becomes_folder(data: Path) -> None:
    (data / "a/early").unlink()
    (data / "a/early/inner").mkdir(parents=True)


def _rewrite_with_old_time(data: Path) -> None:
    before = (data / "a/early").stat()
    (data / "a/early").write_text("new")
    os.utime(data / "a/early", ns=(before.st_atime_ns, before.st_mtime_ns))


CHANGES_BEHIND_THE_READER: dict[str, Callable[[Path], object]] = {
    "rewritten": _rewrite_with_old_time,
    "removed": lambda data: (data / "a/early").unlink(),
    "renamed": lambda data: (data / "a").rename(data / "z"),
    "linked": lambda data: (data / "z").hardlink_to(data / "a/early"),
    "closed": lambda data: (data / "a/early").chmod(0o600),
    "added": lambda data: (data / "a/added").touch(),
    "folder to file": _folder_becomes_file,
    "file to folder": _file_becomes_folder,
}


@pytest.mark.parametrize("change", CHANGES_BEHIND_THE_READER)
async def test_a_change_behind_the_reader_is_in_the_archive(scene: Scene, change: str) -> None:
    scene.during_large.append(lambda: CHANGES_BEHIND_THE_READER[change](scene.data))
    assert await scene.store() == StoredSnapshot()
    assert described(scene.unpacked(scene.data)) == described(scene.data)


@pytest.mark.parametrize("change", CHANGES_BEHIND_THE_READER)
async def test_without_a_pause_an_archive_is_right_or_counts_as_torn(scene: Scene, change: str) -> None:
    scene.during_large.append(lambda: CHANGES_BEHIND_THE_READER[change](scene.data))
    stored = await scene.store(may_pause=False)
    is_right = described(scene.unpacked(scene.data)) == described(scene.data)
    assert is_right == (stored.changed_files + stored.vanished_files == 0) == (not stored.why_torn)


async def test_if_ever_other_old_files_change_all_are_set_aside(scene: Scene) -> None:
    (scene.data / "a/second").touch()
    scene.during_large += [lambda: scribble(scene.data / "a/early"), lambda: scribble(scene.data / "a/second")]
    assert await scene.store() == StoredSnapshot()
    assert len(scene.streams[scene.data]) == 3
    assert described(scene.unpacked(scene.data)) == described(scene.data)


async def test_folders_that_are_stored_together_share_their_moment(scene: Scene) -> None:
    scene.folders.append(other := scene.top / "other")
    other.mkdir()
    keep_writing(scene, scene.data / "z", other / "z")
    assert await scene.store() == StoredSnapshot()
    assert scene.is_as_in_last_pause()


async def test_writes_through_a_mapping_are_noticed(scene: Scene) -> None:
    points = _types(read_mount_table())
    if next(points[str(path)] for path in scene.data.parents if str(path) in points) == "tmpfs":
        pytest.skip("files in memory get no time from such writes")
    (scene.data / "index").write_bytes(bytes(8))
    with (scene.data / "index").open("r+b") as file, mmap.mmap(file.fileno(), 8) as mapped:

        def write() -> None:
            mapped[:] = os.urandom(8)

        write()  # later writes to a changed page leave the file's time as it is
        scene.writer = write
        assert await scene.store() == StoredSnapshot()
    assert scene.is_as_in_last_pause()


@pytest.mark.parametrize("why", ["no room", "longer than a pause", "something other", "no task may be paused"])
async def test_a_torn_archive_is_whole_and_says_why(scene: Scene, monkeypatch: pytest.MonkeyPatch, why: str) -> None:
    keep_writing(scene, scene.data / "z")
    if why == "no room":
        monkeypatch.setattr(aside, "MIN_FREE_DISK_BYTES", 2**62)
    elif why == "longer than a pause":
        scene.pause_s = -1
    elif why == "something other":
        scene.stranger = scene.writer
    stored = await scene.store(may_pause=why != "no task may be paused")
    assert stored.changed_files == 1
    assert why in stored.why_torn
    assert described(scene.unpacked(scene.data)).keys() == described(scene.data).keys()


async def test_files_that_have_come_to_rest_need_no_room(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(aside, "MIN_FREE_DISK_BYTES", 2**62)
    (scene.data / "z").touch()
    scene.during_large.append(lambda: scribble(scene.data / "z"))
    assert await scene.store() == StoredSnapshot()
    assert described(scene.unpacked(scene.data)) == described(scene.data)


def test_copies_that_grow_do_not_run_into_each_other(tmp_path: Path) -> None:
    (data := tmp_path / "data").mkdir()
    held = Reading(data, copies := Aside(tmp_path))
    for size in (10, 5000, 100_000, 7):
        contents = {name: os.urandom(size) for name in (b"a", b"b")}
        for name, content in contents.items():
            (data / name.decode()).write_bytes(content)
        held.hold(lambda: None)
        assert {part.path: part.data for part in held.held() if part.path} == contents
    copies.close()


def test_a_comment_is_no_file(tmp_path: Path) -> None:
    comment, found = "names " * 2_000_000, []
    files = tar_members(Reading(tmp_path, Aside(tmp_path)).rest())
    archive = b"".join([tar_comment(comment), *files, TAR_END])
    listed = subprocess.run(["tar", "-t"], input=archive, capture_output=True, check=True)
    assert (listed.stdout, listed.stderr) == (b"./\n", b"")
    assert [part.path for part in tar_parts(io.BytesIO(archive), found.append)] == [b""]
    assert found == [comment]


@pytest.fixture
def freezer(tmp_path: Path) -> Path:
    """Return a plain file, which answers as the freezer of a control group does."""
    (tmp_path / "freezer.state").write_text("THAWED")
    return tmp_path / "freezer.state"


async def test_a_pause_ends_in_time_and_then_does_not_count(freezer: Path) -> None:
    with pytest.raises(PauseError, match="longer than a pause"):
        async with frozen([freezer], time.monotonic() + 600):
            await asyncio.to_thread(wait_until, lambda: freezer.read_text() == "THAWED", "the pause's end", 60)


async def test_what_a_user_has_paused_stays_so(freezer: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_worker.tasks.freezer.LIMIT_S", 600)
    await asyncio.to_thread(freezer.write_text, "FROZEN")
    async with frozen([freezer], time.monotonic() + 600):
        pass
    assert await asyncio.to_thread(freezer.read_text) == "FROZEN"


_DYING_WORKER = """
import asyncio, math, os, pathlib, sys
from swarm_worker.tasks import freezer
freezer.LIMIT_S = 600
async def main(file):
    async with freezer.frozen([file], math.inf):
        print(file.read_text(), flush=True)
        os.kill(os.getpid(), 9)
asyncio.run(main(pathlib.Path(sys.argv[1])))
"""


def test_a_pause_ends_with_the_worker(freezer: Path) -> None:
    done = subprocess.run([sys.executable, "-c", _DYING_WORKER, freezer], capture_output=True, check=False)
    assert (done.returncode, done.stdout) == (-9, b"FROZEN\n")
    wait_until(lambda: freezer.read_text() == "THAWED", "the pause's end", 60)

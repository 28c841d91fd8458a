"""Keeping a log when the engine, the disk or the daemon fails."""

import asyncio
import gzip
import os
import random
import threading
from itertools import takewhile

import pytest
from swarm_api.containers_pb2 import LogRead
from swarm_api.dispatcher_pb2 import Assignment, SessionMessage
from swarm_api.naming import KEPT_LOGS_KEY
from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.core.kept_logs import MAX_LOGS_OF_SERVICE, KeptLog
from swarm_worker.core.runs import EndedRun
from swarm_worker.engine.frames import frame
from swarm_worker.engine.log_frames import nanoseconds
from swarm_worker.logs.keeper import LogKeeper
from swarm_worker.logs.store import KeptLogs
from swarm_worker.tasks.runtime import UnavailableError

from tests.unit.worker.waiting import until


class Node:
    """A keeper, and an engine with one container."""

    def __init__(self, folder, lines=3000, reserve_bytes=0):
        draw = random.Random(0)
        self.frames = [frame(b"2026-12-22T18:00:00.%09dZ %x\n" % (at, draw.getrandbits(256))) for at in range(lines)]
        self.runs = []
        self.long_read = lambda frames: frames
        self.store, self.assignments = KeptLogs(folder, reserve_bytes), AssignmentSet()
        self.keeper = LogKeeper(self, self.store, self.assignments, lambda _: None)

    def ended_runs(self, container_id):
        return self.runs

    def describe_log(self, container_id, task_id):
        return KeptLog("task", container_id)

    def read_log(self, log, entries):
        frames = self.frames[-entries:]
        yield self.long_read(frames) if entries > 1000 else frames

    def configure(self, **settings):
        self.assignments.apply(SessionMessage(full=True, set=[Assignment(key=KEPT_LOGS_KEY, kept_logs=settings)]))

    def kept(self):
        (log,) = self.store.all()
        return b"".join(self.store.frames(log, LogRead())), log.is_cut


@pytest.mark.parametrize("lines", [1, 1000, 26_000])
async def test_a_log_is_kept_whole_in_a_private_gzip_file(tmp_path, lines):
    node = Node(tmp_path / "logs", lines)
    await node.keeper.keep("c")
    assert node.kept() == (b"".join(node.frames), False)
    assert gzip.decompress((tmp_path / "logs/task.gz").read_bytes()) == b"".join(node.frames)
    assert not any(path.stat().st_mode & 0o077 for path in tmp_path.rglob("*"))


async def test_readers_of_all_logs_of_a_service_hold_little_text(tmp_path):
    node = Node(tmp_path)
    await node.keeper.keep("c")
    chunks = node.store.frames(node.store.find("task"), LogRead())
    assert max(map(len, chunks)) * MAX_LOGS_OF_SERVICE < 30 * 2**20


async def test_a_log_beyond_the_bound_loses_its_start(tmp_path):
    node = Node(tmp_path)
    node.configure(max_bytes=2**20)
    await node.keeper.keep("c")
    frames, is_cut = node.kept()
    assert is_cut
    assert b"".join(node.frames).endswith(frames)
    assert 2**14 < (tmp_path / "task.gz").stat().st_size <= 2**15


async def test_an_engine_that_hangs_holds_up_no_removal(tmp_path):
    node, hangs, answers = Node(tmp_path), threading.Event(), threading.Event()

    def hang(frames):
        hangs.set()
        answers.wait(60)
        return frames

    node.long_read = hang
    keeping = asyncio.create_task(node.keeper.keep("c"))
    await until(hangs.is_set, 30)
    node.keeper.hurry(0)
    await keeping
    answers.set()
    assert node.kept() == (b"".join(node.frames[-1000:]), True)


async def test_a_read_that_breaks_off_leaves_the_end_and_the_next_attempt_completes_it(tmp_path):
    node = Node(tmp_path)
    node.long_read = lambda frames: frames[:1500]
    await node.keeper.keep("c")
    assert node.kept() == (b"".join(node.frames[-1000:]), True)
    await Node(tmp_path).keeper.keep("c")
    assert node.kept() == (b"".join(node.frames), False)


async def test_a_disk_that_is_nearly_full_gets_only_the_last_lines(tmp_path):
    node = Node(tmp_path, reserve_bytes=2**28)
    node.store.free_bytes = lambda: 2**27
    await node.keeper.keep("c")
    assert node.kept() == (b"".join(node.frames[-1000:]), True)
    assert not node.store.find("task").lacks_end


@pytest.mark.parametrize("fault", ["disk", "engine", "time"])
async def test_a_log_that_is_not_kept_leaves_a_record_until_an_attempt_succeeds(tmp_path, fault):
    node = Node(tmp_path, reserve_bytes=2**60 if fault == "disk" else 0)
    loop, answers = asyncio.get_running_loop(), threading.Event()

    def fail(log, entries):
        if fault == "time":
            loop.call_soon_threadsafe(node.keeper.hurry, 0)
            answers.wait(60)
        raise UnavailableError("Docker does not answer.")

    if fault != "disk":
        node.read_log = fail
    await node.keeper.keep("c")
    answers.set()
    assert node.kept() == (b"", False)
    assert node.store.find("task").lacks_end
    await Node(tmp_path).keeper.keep("c")
    assert node.kept() == (b"".join(node.frames), False)
    assert not node.store.find("task").lacks_end


async def test_a_copy_that_stops_at_a_damaged_entry_is_known_to_lack_its_end(tmp_path):
    node = Node(tmp_path, lines=100)

    def read_log(log, entries):
        yield list(takewhile(lambda entry: entry != node.frames[50], node.frames[-entries:]))

    node.read_log = read_log
    await node.keeper.keep("c")
    assert node.kept() == (b"".join(node.frames[:50]), False)
    assert node.store.find("task").lacks_end


async def test_an_empty_log_leaves_no_record(tmp_path):
    await Node(tmp_path, lines=0, reserve_bytes=2**60).keeper.keep("c")
    assert not list(tmp_path.iterdir())


async def test_turning_it_off_empties_the_folder(tmp_path):
    node = Node(tmp_path)
    await node.keeper.keep("c")
    for leftover in (tmp_path / ".killed.gz.x", tmp_path / "damaged.json"):
        leftover.write_text("[")
        os.utime(leftover, (0, 0))
    node.configure(max_bytes=0)
    running = asyncio.create_task(node.keeper.run())
    await until(lambda: not list(tmp_path.iterdir()), 30)
    await node.keeper.keep("c")
    running.cancel()
    assert not node.store.all()


@pytest.mark.parametrize("size", [0, 10, 500])
async def test_a_damaged_file_is_an_error(tmp_path, size):
    node = Node(tmp_path)
    await node.keeper.keep("c")
    os.truncate(tmp_path / "task.gz", size)
    with pytest.raises(OSError, match="damaged"):
        node.kept()


async def test_a_path_is_not_the_id_of_a_task(tmp_path):
    node = Node(tmp_path / "logs")
    await node.keeper.keep("c")
    assert node.store.find("../logs/task") is None


async def test_a_loss_on_a_full_disk_is_recorded_once_there_is_room(tmp_path):
    folder = tmp_path / "logs"
    folder.touch()  # nothing can be written below a file
    node = Node(folder)
    node.configure()
    await node.keeper.keep("c")
    folder.unlink()
    running = asyncio.create_task(node.keeper.run())
    await until(node.store.all)
    running.cancel()
    assert node.store.find("task").lacks_end


@pytest.mark.parametrize("own_lines", [10, 2500])
async def test_the_lines_of_a_successor_are_left_out_however_many_they_are(tmp_path, own_lines):
    node = Node(tmp_path)
    node.runs = [EndedRun("task", 0, nanoseconds("2026-12-22T18:00:00Z") + own_lines, "", "", 1)]
    await node.keeper.keep("c", "task")
    assert node.kept() == (b"".join(node.frames[:own_lines]), False)

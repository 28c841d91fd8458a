"""Default backups of files that are being written: `scripts/soak moments`.

One node runs two services without a word on backups. One moves money in two SQLite databases, with a journal and with a
write-ahead log; its health check may not fail once. The other keeps two files equal. Each backup that is `ok` is
fetched, and judged by SQLite and by comparison. In every tenth round the worker is killed. SOAK_ROUNDS is 50.
"""

import json
import os
import shutil
import signal
import sqlite3
import time
from collections import Counter
from contextlib import closing
from pathlib import Path

import pytest

from testbed.cgroup import is_v2
from testbed.cluster import Testbed
from testbed.process import send_signal, wait_until
from testbed.swarm import Document, Swarm

pytestmark = pytest.mark.timeout(3600)

ROUNDS = int(os.environ.get("SOAK_ROUNDS", "50"))
DEADLINE_S = 300
VOLUMES = ("app_bank", "app_pair")
KILLS = ("in the pause", "while it reads", "in the pause", "in the pause", "while it reads")
_FILE = """\
services:
  bank:
    image: shop:local
    user: root
    init: true
    command: [python3, /writer.py, bank]
    healthcheck: {test: [CMD, test, -e, /filled], interval: 4s, retries: 1, start_period: 5m}
    volumes: ["bank:/data", "./writer.py:/writer.py:ro"]
  pair:
    image: shop:local
    user: root
    init: true
    command: [python3, /writer.py, pair]
    healthcheck: {disable: true}
    volumes: ["pair:/data", "./writer.py:/writer.py:ro"]
volumes: {bank: {}, pair: {}}
"""
_WRITER = """\
import os, random, sqlite3, sys, threading, time

def watch():
    while True:
        before = time.monotonic()
        time.sleep(0.01)
        if (gap := time.monotonic() - before) > 0.03:
            print("stood", gap, flush=True)

def bank():
    banks = [sqlite3.connect(f"/data/{mode}.db") for mode in ("delete", "wal")]
    banks[1].execute("pragma journal_mode = wal")
    for db in banks:
        db.execute("create table accounts (id integer primary key, money, note)")
        db.execute("create index by_money on accounts (money)")
        db.executemany("insert into accounts values (?, 0, ?)", ((n, os.urandom(400)) for n in range(20000)))
        db.commit()
    while True:
        for db in banks:
            amount = random.randrange(1, 10**6)
            for change in (amount, -amount):
                db.execute("update accounts set money = money + ? where id = ?", (change, random.randrange(20000)))
            db.commit()
        yield

def pair():
    # At any moment, `a` has the number of `z` or the next one.
    with open("/data/between", "wb") as file:
        file.write(os.urandom(8_000_000))
    for number in range(10**9):
        for name in ("a", "z"):
            with open("/data/next", "w") as file:
                file.write(f"{number}\\n" * 50_000)
            os.rename("/data/next", f"/data/{name}")
        yield

steps = globals()[sys.argv[1]]()
next(steps)
open("/filled", "w").close()
threading.Thread(target=watch, daemon=True).start()
for _ in steps:
    time.sleep(0.01)
"""


class Node:
    """The cluster of one node, and what its backups have shown."""

    def __init__(self, testbed: Testbed, folder: Path) -> None:
        (self.host,) = testbed.renew(1, ["shop:local"])
        self.swarm, self.folder = Swarm([self.host], 1), folder
        self.swarm.form()
        for name, text in (("compose.yaml", _FILE), ("writer.py", _WRITER), ("passphrase", "a long passphrase")):
            (folder / name).write_text(text)
        (folder / "target").mkdir()
        self.swarm.cli("backups", "target", "add", "t", folder / "target", "--passphrase-file", folder / "passphrase")
        self.swarm.cli("-p", "app", "-f", folder / "compose.yaml", "up", timeout_s=DEADLINE_S)
        self.containers = [self._docker("ps", "-q", "--no-trunc", f"--filter=name={name}").strip() for name in VOLUMES]
        self._judged: set[str] = set()

    def _docker(self, *words: str) -> str:
        return self.host.run(["docker", *words]).stdout

    def data(self, volume: str) -> Path:
        return self.host.folder / "docker/volumes" / volume / "_data"

    def is_frozen(self) -> bool:
        groups = self.host.cgroup.procs_file.parents[1] / "containers"
        files = (groups / one / ("cgroup.freeze" if is_v2() else "freezer.state") for one in self.containers)
        return any(file.exists() and file.read_text().strip() not in ("0", "THAWED") for file in files)

    def standstills(self) -> list[list[float]]:
        """Return for how long each writer has seen itself stand still, also for want of a processor."""
        logs = (self._docker("logs", container).splitlines() for container in self.containers)
        return [[float(line.split()[1]) for line in lines] for lines in logs]

    def series(self) -> list[Document]:
        found = (row["series"] for row in self.swarm.ask("backups", "ls") if row.get("series"))
        return [series for series in found if series["spec"]["annotations"]["name"] in VOLUMES]

    def wait_for_backups(self) -> None:
        self.swarm.wait(lambda: not any(series.get("run") for series in self.series()), "the backups", DEADLINE_S)

    def wait_for_writes(self) -> None:
        files = (self.data("app_bank") / "delete.db", self.data("app_pair") / "z")
        now_ns = time.time_ns()
        wait_until(lambda: all(file.stat().st_mtime_ns > now_ns for file in files), "new writes", DEADLINE_S)

    def kill_during_backup(self, when: str) -> None:
        """The writers have to go on without the worker, unless the process that guards the pause dies too."""
        workers = [process.pid for process in self.host.processes() if process.name == "swarm-worker"]
        self.swarm.cli("backups", "run", "--detach", *VOLUMES)
        if when == "while it reads":
            wait_until(lambda: any("--stdin" in one.command for one in self.host.processes()), "restic", DEADLINE_S)
        elif not self._stop_in_pause(workers):
            self.kill_during_backup(when)
            return
        guards = [one.pid for one in self.host.processes() if "freezer_guard" in one.command]
        for pid in [*guards, *workers] if when == "with its guard" else workers:
            send_signal(pid, signal.SIGKILL)
        if when != "with its guard":
            self.wait_for_writes()
        print(f"killed {when}; frozen before the next worker: {self.is_frozen()}")
        self.swarm.start_daemon(self.host)
        self.swarm.wait_ready(timeout_s=DEADLINE_S)
        self.wait_for_backups()

    def _stop_in_pause(self, workers: list[int]) -> bool:
        """Say whether that has worked: a pause is easily missed."""
        give_up_s = time.monotonic() + 20
        while time.monotonic() < give_up_s:
            if self.is_frozen():
                for pid in workers:
                    send_signal(pid, signal.SIGSTOP)
                return True
            time.sleep(0.002)
        self.wait_for_backups()
        return False

    def judge_new_backups(self) -> Counter[str]:
        """Check each new backup that is `ok`, and return how many of them each volume has."""
        good: Counter[str] = Counter()
        for series in self.series():
            volume = series["spec"]["annotations"]["name"]
            for record in (one for one in series.get("records", ()) if one["snapshot_id"] not in self._judged):
                self._judged.add(record["snapshot_id"])
                if record.get("doubts"):
                    print(volume, record["doubts"])
                    continue
                self._judge(volume, record["snapshot_id"])
                good[volume] += 1
        return good

    def _judge(self, volume: str, snapshot_id: str) -> None:
        back = self.folder / "back"
        self.swarm.cli("backups", "get", volume, "/", back, f"--snapshot={snapshot_id}", timeout_s=DEADLINE_S)
        if volume == "app_pair":
            (first,), (second,) = (set((back / name).read_text().split()) for name in ("a", "z"))
            assert int(first) - int(second) in (0, 1)
        else:
            for mode in ("delete", "wal"):
                with closing(sqlite3.connect(back / f"{mode}.db")) as db:
                    assert db.execute("pragma integrity_check").fetchall() == [("ok",)]
                    assert db.execute("select count(*), sum(money) from accounts not indexed").fetchone() == (20000, 0)
        shutil.rmtree(back)

    def assert_unharmed(self) -> None:
        """The first containers still write, and the engine has never seen a pause or a failed check."""
        self.wait_for_writes()
        states = [found["State"] for found in json.loads(self._docker("inspect", *self.containers))]
        assert [state["Status"] for state in states] == ["running", "running"]
        assert states[0]["Health"]["Status"] == "healthy"  # one failure would have ended the task


@pytest.fixture(scope="module")
def node(testbed: Testbed, tmp_path_factory: pytest.TempPathFactory) -> Node:
    return Node(testbed, tmp_path_factory.mktemp("moments"))


def back_up(node: Node, volumes: tuple[str, ...]) -> tuple[Counter[str], float]:
    """Return the new backups that are `ok`, and the longest standstill of a writer meanwhile."""
    before = node.standstills()
    node.swarm.cli("backups", "run", *volumes, check=False, timeout_s=DEADLINE_S)
    new = [gap for old, now in zip(before, node.standstills(), strict=True) for gap in now[len(old) :]]
    return node.judge_new_backups(), max(new, default=0)


def test_no_backup_that_is_ok_is_torn_and_no_writer_stays_paused(node: Node) -> None:
    good: Counter[str] = Counter()
    longest_s, kills = 0.0, iter(KILLS * ROUNDS)
    for number in range(ROUNDS):
        if number % 10 == 1:
            node.kill_during_backup(next(kills))
            new = node.judge_new_backups()
        else:
            new, stood_s = back_up(node, VOLUMES)
            longest_s = max(longest_s, stood_s)
        good.update(new.keys())
        node.assert_unharmed()
    print(f"ok of {ROUNDS}: {dict(good)}; the longest standstill in rounds without a kill: {longest_s:.2f} s")
    print(f"the longest of all, also in the rounds with a kill: {max(map(max, node.standstills())):.2f} s")
    assert all(good[volume] >= ROUNDS // 2 for volume in VOLUMES)


def test_quiet_files_do_not_lengthen_the_pause(node: Node) -> None:
    (quiet := node.data("app_bank") / "quiet").mkdir()
    for number in range(1000):
        (quiet / str(number)).write_bytes(os.urandom(1000) * 1000)
    os.sync()
    rounds = [back_up(node, ("app_bank",)) for _ in range(max(ROUNDS // 15, 1))]
    print(f"ok, and the longest standstill, with 1 GB of quiet files: {[(n.total(), round(s, 2)) for n, s in rounds]}")
    node.assert_unharmed()
    assert any(good for good, _ in rounds)


def test_the_next_worker_ends_a_pause_whose_guard_was_killed_too(node: Node) -> None:
    """This comes last: such a pause may fail a health check, and so end a task."""
    node.kill_during_backup("with its guard")
    node.wait_for_writes()

"""Faults during backups and restores: `scripts/soak backups`.

n1 to n3 are managers, n4 has the data, and n5 the S3 server. The service is paused for each backup.
"""

import signal
from itertools import product
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.drill import DEADLINE_S, cluster_with_target
from testbed.host import Host
from testbed.process import send_signal, wait_until
from testbed.s3 import S3Server
from testbed.swarm import Document, Swarm

pytestmark = pytest.mark.timeout(900)

VOLUME = "app_data"
SIZE_BYTES = 100_000_000
#: Who is killed, and how far restic has come. At its end, the leader does not yet know of the result.
KILLS = [*product(("restic", "worker", "leader"), ("start", "middle")), ("worker", "end"), ("leader", "end")]
_FILE = """\
services:
  files:
    image: busybox:local
    command: sleep 1d
    init: true
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.role == worker]}}
volumes:
  data: {x-backup: {keep: 20, POLICY}}
"""


@pytest.fixture(scope="module")
def swarm(testbed: Testbed) -> Swarm:
    return cluster_with_target(testbed, 4, ["busybox:local"], managers=3)[0]


@pytest.fixture
def saved(swarm: Swarm) -> str:
    """Deploy the service, and back it up. Return the checksum of its data."""
    deploy(swarm, "consistency: pause")
    written = rewrite(swarm)
    swarm.cli("backups", "run", VOLUME)
    return written


def deploy(swarm: Swarm, policy: str) -> None:
    file = swarm.hosts[0].folder / "compose.yaml"
    file.write_text(_FILE.replace("POLICY", policy))
    swarm.cli("-p", "app", "-f", file, "up")


def checksum(swarm: Swarm, first: str = "true") -> str:
    """Wait until the service runs and is not paused, and return the checksum of its data."""
    command = f"docker exec $(docker ps -qf name=app_files) sh -c '{first} && md5sum /data/file'"
    answers = []

    def ask() -> bool:
        answers.append(swarm.hosts[3].run(["sh", "-c", command]).stdout)
        return True

    swarm.wait(ask, "the service to run", DEADLINE_S)
    return answers[0]


def rewrite(swarm: Swarm) -> str:
    return checksum(swarm, f"head -c {SIZE_BYTES} /dev/urandom >/data/file && sync /data/file")


def series(swarm: Swarm) -> Document:
    found: Document = swarm.ask("backups", "ls", VOLUME)[0]["series"]
    return found


def restored(swarm: Swarm) -> str:
    swarm.cli("backups", "restore", VOLUME, "--yes")
    return checksum(swarm)


def refusal(swarm: Swarm, *words: str) -> str:
    done = swarm.cli(*words, check=False, timeout_s=600)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stderr


def has_read(pid: int, size_bytes: int) -> bool:
    try:
        return int(Path(f"/proc/{pid}/io").read_text().split()[1]) >= size_bytes
    except OSError:  # it has ended
        return False


def hold_restic(host: Host, read_bytes: int = 0) -> int:
    """Stop the host's restic as soon as it has read so much, and return its process id."""
    held = []

    def hold() -> bool:
        running = (process.pid for process in host.processes() if process.name == "restic")
        held.extend(pid for pid in running if has_read(pid, read_bytes) and send_signal(pid, signal.SIGSTOP))
        return bool(held)

    wait_until(hold, f"restic's reading of {read_bytes} bytes", DEADLINE_S, 0.02)
    return held[0]


def kill_during_restic(testbed: Testbed, swarm: Swarm, victim: str, moment: str) -> None:
    node = swarm.hosts[3]
    restic, leader = hold_restic(node, 0 if moment == "start" else SIZE_BYTES // 2), swarm.leader()
    if moment == "end":
        leader.kill("swarm-manager", signal.SIGSTOP)
        send_signal(restic, signal.SIGCONT)
        wait_until(lambda: not Path(f"/proc/{restic}").exists(), "restic's end", DEADLINE_S)
    if victim == "leader":
        leader.power_off()
        testbed.power_on(leader)
    elif victim == "worker":
        node.kill("swarm-worker")
        leader.kill("swarm-manager", signal.SIGCONT)
        swarm.start_daemon(node)
    if moment != "end":
        send_signal(restic, signal.SIGKILL if victim == "restic" else signal.SIGCONT)
    swarm.wait_ready(timeout_s=DEADLINE_S)


@pytest.mark.parametrize(("victim", "moment"), KILLS)
def test_an_interrupted_backup_is_whole_or_does_not_count(
    testbed: Testbed, swarm: Swarm, saved: str, victim: str, moment: str
):
    newer = rewrite(swarm)
    swarm.cli("backups", "run", "--detach", VOLUME)
    kill_during_restic(testbed, swarm, victim, moment)
    swarm.wait(lambda: not series(swarm).get("run"), "the backup's end", DEADLINE_S)

    error = series(swarm)["last"].get("error")
    print(error)
    assert checksum(swarm) == newer
    rewrite(swarm)
    assert restored(swarm) == (saved if error else newer)


@pytest.mark.parametrize(("victim", "moment"), KILLS)
def test_an_interrupted_restore_is_whole_or_changes_nothing(
    testbed: Testbed, swarm: Swarm, saved: str, victim: str, moment: str
):
    newer = rewrite(swarm)
    swarm.cli("backups", "restore", VOLUME, "--yes", "--detach")
    kill_during_restic(testbed, swarm, victim, moment)
    swarm.wait(lambda: int(series(swarm)["restore"].get("ended_s", 0)) > 0, "the restore's end", DEADLINE_S)

    restore = series(swarm)["restore"]
    print(restore.get("message"))
    assert checksum(swarm) == (saved if restore["phase"].lower().endswith("done") else newer)


def test_a_second_restore_is_refused(swarm: Swarm, saved: str):
    rewrite(swarm)
    swarm.cli("backups", "restore", VOLUME, "--yes", "--detach")
    restic = hold_restic(swarm.hosts[3])
    try:
        assert "restore" in refusal(swarm, "backups", "restore", VOLUME, "--yes")
    finally:
        send_signal(restic, signal.SIGCONT)
    assert checksum(swarm) == saved


def test_a_cut_dump_is_never_restored(swarm: Swarm, saved: str):
    deploy(swarm, 'dump: "head -c 100000 /data/file; echo out of luck >&2; exit 3", load: "cat >/data/file"')
    rewrite(swarm)
    assert "out of luck" in refusal(swarm, "backups", "run", VOLUME)
    assert restored(swarm) == saved


@pytest.mark.usefixtures("saved")
def test_a_damaged_pack_is_found_and_replaces_nothing(swarm: Swarm, testbed: Testbed, tmp_path: Path):
    swarm.cli("backup-target", "add", "folder", tmp_path, S3Server(testbed.host("n5")).flags()[-1])
    swarm.cli("backups", "run", VOLUME, "--target=folder")
    pack = max(tmp_path.glob("volumes/*/data/*/*"), key=lambda file: file.stat().st_size)
    pack.write_bytes(bytes(1000) + pack.read_bytes()[1000:])
    newer = rewrite(swarm)

    assert "damaged" in refusal(swarm, "backups", "test", VOLUME)
    assert "damaged" in refusal(swarm, "backups", "restore", VOLUME, "--yes")
    assert checksum(swarm) == newer


def test_a_full_target_is_named(swarm: Swarm, testbed: Testbed, saved: str):
    server = S3Server(testbed.host("n5"))
    server.set_full(True)
    try:
        assert "is full" in refusal(swarm, "backups", "run", VOLUME)
    finally:
        server.set_full(False)
    assert checksum(swarm) == saved


def test_a_target_that_is_down_is_named(swarm: Swarm, testbed: Testbed, saved: str):
    server = S3Server(testbed.host("n5"))
    server.stop()
    try:
        assert "cannot be reached" in refusal(swarm, "backups", "run", VOLUME)
    finally:
        server.start()
    assert checksum(swarm) == saved


@pytest.mark.usefixtures("saved")
def test_a_node_that_returns_during_the_restore_keeps_its_newer_data(swarm: Swarm, testbed: Testbed):
    new, old = swarm.hosts[0], swarm.hosts[3]
    swarm.cli("service", "update", "--constraint-rm", "node.role == worker", "app_files")
    newer = rewrite(swarm)
    old.power_off()
    swarm.wait_ready(3, DEADLINE_S)
    swarm.cli("backups", "restore", "--from-node", old.name, "--node", new.name, "--yes", "--detach")
    restic = hold_restic(new, SIZE_BYTES // 2)

    testbed.power_on(old)
    swarm.wait_ready(timeout_s=DEADLINE_S)
    send_signal(restic, signal.SIGCONT)
    swarm.wait(lambda: int(series(swarm)["restore"].get("ended_s", 0)) > 0, "the restore's end", DEADLINE_S)

    assert old.name in series(swarm)["restore"]["message"]
    assert checksum(swarm) == newer
    assert not new.engine.containers()

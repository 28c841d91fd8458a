"""Faults in each step of a volume's move, on real hosts: `scripts/soak volumes`.  It moves between n4 and n5."""

import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from swarm_api.defaults import API_PORT, STATE_DIR, TRANSFER_PORT
from swarm_api.node_volumes_pb2 import CopyCheckpoint

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.process import wait_until
from testbed.swarm import Swarm
from tests.e2e.volumes import Database, folder_of
from tests.volume_files import described

SIZE_MIB = 250
#: Asks for the volume with its node's certificate: the manager for a backup, and both for a transfer.
THIEF = f"""
import asyncio, pathlib, sys
from swarm_api import transfers_pb2, transfers_pb2_grpc, volumes_pb2, volumes_pb2_grpc
from swarm_api.security.identity import NodeCredentials
from swarm_worker.manager_link.channels import open_peer_channel, open_tunnel_channel

async def main(manager, source, source_id):
    own = NodeCredentials.load(pathlib.Path("{STATE_DIR}/node"))
    relay = open_tunnel_channel(manager + ":{API_PORT}", own)
    backup = volumes_pb2_grpc.VolumesStub(relay).BackupVolume(volumes_pb2.BackupVolumeRequest(volume="db"))
    print((await backup.code()).name)
    for channel in (relay, open_peer_channel(source + ":{TRANSFER_PORT}", source_id, own)):
        request = transfers_pb2.ReadTransferRequest(node_id=source_id, part="db")
        print((await transfers_pb2_grpc.TransfersStub(channel).ReadTransfer(request).code()).name)

asyncio.run(main(*sys.argv[1:]))
"""


@pytest.fixture(scope="module")
def db(swarm: Swarm) -> Database:
    return Database(swarm, "db", swarm.hosts[3], SIZE_MIB)


def ends(swarm: Swarm) -> tuple[Host, Host]:
    """The node with the data, and the other worker."""
    swarm.wait_ready()
    n4, n5 = swarm.hosts[3:]
    return (n4, n5) if folder_of(n4, "db").exists() else (n5, n4)


def checkpoint(host: Host) -> int:
    note = folder_of(host, "db").with_name("incoming.progress")
    return CopyCheckpoint.FromString(note.read_bytes()).copied_bytes if note.exists() else 0


def received_bytes(host: Host) -> int:
    return int(host.run(["cat", "/proc/net/dev"]).stdout.partition("eth0:")[2].split()[0])


@contextmanager
def moved_until(step: str, db: Database, source: Host, target: Host) -> Iterator[None]:
    """Start a move, and kill its client when the hosts show that it has reached the step."""
    host = db.swarm.hosts[0]
    signs = {
        "checking": lambda: True,
        "stopping": lambda: db.lines(source)[-1][-1] == "stop",
        "copying": lambda: checkpoint(target) > 0,
        "copied": (folder_of(target, "db") / "log").exists,
    }
    command = host.exec_argv(["swarm-cli", "volume", "move", "db", target.name])
    with subprocess.Popen(command, env=host.environment(), stderr=subprocess.PIPE, text=True) as client:
        assert client.stderr and client.stderr.readline().startswith("db: ")
        deadline = time.monotonic() + 120
        while not signs[step]():
            assert time.monotonic() < deadline
            time.sleep(0.002)
        try:
            yield
        finally:
            host.kill("swarm-cli")


@pytest.mark.parametrize("victim", ["leader", "source", "target"])
@pytest.mark.parametrize("step", ["copying", "copied", "stopping", "checking"])
def test_a_move_survives(testbed: Testbed, swarm: Swarm, db: Database, step: str, victim: str) -> None:
    (source, target), leader = ends(swarm), swarm.leader()
    host = {"leader": leader, "source": source, "target": target}[victim]
    before = 0 if host is target else received_bytes(target)  # a boot resets it
    with moved_until(step, db, source, target):
        if host is leader:
            assert host.kill("swarm-manager")
        else:
            host.power_off()
    if host is not leader:
        swarm.wait_ready(4)
        testbed.power_on(host)
    db.wait_only_on(target)
    share = (received_bytes(target) - before) / (SIZE_MIB * 2**20)
    assert share < (0.7 if host is target and step == "copying" else 1.3), "it did not resume"


def test_one_of_two_people_moves_it(swarm: Swarm, db: Database) -> None:
    source, target = ends(swarm)
    hosts = [target, swarm.hosts[2]]
    with source.engine.frozen(), ThreadPoolExecutor() as pool:  # so that the first move is not over too soon
        codes = list(
            pool.map(lambda to: swarm.cli("volume", "move", "-d", "db", to.name, check=False).returncode, hosts)
        )
    assert sorted(codes) == [0, 1]
    db.wait_only_on(hosts[codes.index(0)])
    swarm.cli("volume", "move", "db", target.name)


def test_a_write_behind_the_clusters_back_is_not_lost(swarm: Swarm, db: Database) -> None:
    source, target = ends(swarm)
    with moved_until("copying", db, source, target):
        (folder_of(source, "db") / "by hand").touch()
    db.wait_only_on(source)
    assert "Something wrote to db" in db.state()["move"]["message"]


def test_a_closed_port_has_a_manager_relay(swarm: Swarm, db: Database) -> None:
    source, target = ends(swarm)
    rule = ["INPUT", "-p", "tcp", "--dport", str(TRANSFER_PORT), "-j", "DROP"]
    source.run(["iptables", "-I", *rule])
    swarm.cli("volume", "move", "db", target.name)
    source.run(["iptables", "-D", *rule])
    db.wait_only_on(target)


def test_another_worker_gets_nothing_and_the_disk_fills_up(swarm: Swarm, db: Database) -> None:
    (source, thief), target = ends(swarm), swarm.hosts[2]
    target.run(["mount", "-t", "tmpfs", "-o", "size=500m", "small", "/var/lib/docker/volumes"])
    source.run(["tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "20mbit", "burst", "256k", "limit", "256k"])
    swarm.cli("volume", "move", "-d", "db", target.name)
    wait_until(lambda: int(db.state()["move"]["copied_bytes"]) > 0, "the copy to begin", 120)
    asked = [sys.executable, "-c", THIEF, swarm.hosts[0].address, source.address, db.state()["move"]["source_node_id"]]
    assert thief.run(asked).stdout.split() == ["PERMISSION_DENIED", "NOT_FOUND", "NOT_FOUND"]
    target.run(["dd", "if=/dev/zero", "of=/var/lib/docker/volumes/filler", "bs=1M"], check=False)
    source.run(["tc", "qdisc", "del", "dev", "eth0", "root"])
    db.wait_only_on(source)
    assert "make room" in db.state()["move"]["message"]
    assert target.run(["ls", "/var/lib/docker/volumes"]).stdout == "filler\n"
    target.run(["umount", "/var/lib/docker/volumes"])


def test_a_target_that_stays_away_gives_the_task_back(testbed: Testbed, swarm: Swarm, db: Database) -> None:
    source, target = ends(swarm)
    with moved_until("copying", db, source, target):
        target.power_off()
    wait_until(lambda: db.lines(source)[-1][-1] != "stop", "the task to run again", 180)
    testbed.power_on(target)
    db.wait_only_on(source)


@pytest.mark.parametrize("command", ["backup", "restore"])
def test_a_backup_or_a_restore_loses_the_leader(swarm: Swarm, db: Database, command: str) -> None:
    """The client talks to the leader, whose link is slow; the old file, or the old files, stay whole."""
    (_, target), leader = ends(swarm), swarm.leader()
    name, file = f"after_{command}", leader.folder / "home" / f"{command}.tar.gz"
    swarm.cli("volume", "backup", "--live", "db", file, host=leader, timeout_s=300)
    swarm.cli("volume", "restore", "--node", target.name, name, file, host=leader, timeout_s=300)
    (folder := folder_of(target, name)).joinpath("later").touch()
    before = (described(folder), file.stat().st_ino)
    slow, reader = (target, leader) if command == "backup" else (leader, target)
    slow.run(["tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "80mbit", "burst", "256k", "limit", "256k"])
    words, enough = ("volume", command, "--force", name, file), received_bytes(reader) + 20 * 2**20
    try:
        with ThreadPoolExecutor() as pool:
            running = pool.submit(swarm.cli, *words, host=leader, check=False, timeout_s=300)
            wait_until(lambda: received_bytes(reader) > enough, "the first files", 120)
            assert leader.kill("swarm-manager")
    finally:
        slow.run(["tc", "qdisc", "del", "dev", "eth0", "root"])
    assert running.result().returncode and "Unexpected" not in running.result().stderr
    wait_until(lambda: not list(folder.parent.glob("restoring*")), "the removal of the partial files", 120)
    assert (described(folder), file.stat().st_ino) == before
    swarm.wait(lambda: not swarm.cli(*words, host=leader, timeout_s=300).returncode, "another attempt", 300)
    assert described(folder / "files") == db.files
    assert (folder / "later").exists() == (command == "backup")
    swarm.cli("volume", "rm", name)

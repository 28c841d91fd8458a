"""A cluster across providers: `scripts/soak distance`.

Two managers are 30 ms apart, and the third is 160 ms from both. A worker has a home line of 5 Mbit/s upwards, which its
owner keeps full. Every path loses 1 % of its packets, and the overlays are encrypted.

`SOAK_SEED` chooses the week, and `SOAK_MINUTES` is the length of the quiet time.
"""

import contextlib
import hashlib
import json
import os
import time

import pytest

from testbed.distance import Line, make_far
from testbed.process import ProcessRef, kill_tree
from testbed.swarm import Swarm
from tests.e2e.week.plan import steps_of
from tests.e2e.week.play import Week
from tests.e2e.week.premises import DEADLINE_S, Premises

SEED = int(os.environ.get("SOAK_SEED") or 1)
QUIET_S = 60 * float(os.environ.get("SOAK_MINUTES") or 30)
LOSS = 0.5  # of each line, and a path has two
PROVIDERS = {
    "n1": Line(15, 1, LOSS),
    "n2": Line(15, 1, LOSS),
    "n3": Line(145, 4, LOSS),
    "n4": Line(15, 2, LOSS, upload_mbit=5),
}
#: The manual promises the first of these round trips between all nodes.
ROUND_TRIPS_MS = (300, 500, 700, 1000)
WATCH_S = 60
STEADY = """
name: steady
services:
  web: {image: "busybox:local", pull_policy: never, init: true, command: [httpd, -f], deploy: {replicas: 8}}
"""
WITH_FILES = """
name: files
services:
  web:
    image: busybox:local
    pull_policy: never
    init: true
    command: [httpd, -f]
    volumes: ["./site:/site:ro"]
    deploy: {placement: {constraints: [node.role == worker]}}
"""
SINK = "import socket; c = socket.create_server(('', 9999)).accept()[0]\nwhile c.recv(65536): pass"
UPLOAD = "import socket, sys; c = socket.create_connection((sys.argv[1], 9999))\nwhile True: c.sendall(bytes(65536))"


class FarPremises(Premises):
    init_flags = ("--overlay-encryption", "on")

    def _new_hosts(self, nodes, images):
        hosts = super()._new_hosts(nodes, images)
        for name, line in PROVIDERS.items():
            make_far(self.testbed.layout, name, line)
        return hosts


@contextlib.contextmanager
def full_uplink(home, outside):
    """Meanwhile someone at home uploads as fast as the line takes it, also after a reboot."""
    log = outside.folder / "uplink.log"
    again = ["timeout", "7200", "sh", "-c", 'while sleep 1; do python3 -c "$0" "$1"; done']
    sender = [*again, UPLOAD, outside.address]
    started = [ProcessRef.of(outside.spawn([*again, SINK, ""], log)), ProcessRef.of(home.spawn(sender, log))]
    home.at_boot(sender)
    try:
        yield
    finally:
        for process in started:
            if process.alive():
                kill_tree(process.pid)


@pytest.mark.timeout(3600)
def test_the_week_holds(testbed, tmp_path):
    premises = FarPremises(testbed, tmp_path, nodes=4)
    with full_uplink(premises.hosts[3], premises.outside):
        Week(premises).play(steps_of(SEED), SEED)


@pytest.fixture(scope="module")
def steady(testbed, tmp_path_factory):
    """A cluster with default settings, and a service on all its nodes."""
    swarm = Swarm(testbed.renew(4, ["busybox:local"]))
    swarm.form("--overlay-encryption", "on")
    file = tmp_path_factory.mktemp("steady") / "compose.yaml"
    file.write_text(STEADY)
    swarm.cli("up", "-f", file)
    return swarm


def move_apart(testbed, swarm, round_trip_ms):
    """The managers start again, because a connection remembers its shortest round trip for minutes."""
    for host in swarm.hosts:
        make_far(testbed.layout, host.name, Line(round_trip_ms / 2, round_trip_ms / 80, LOSS))
    for manager in swarm.managers:
        manager.kill("swarm-manager")
    swarm.wait(swarm.leader, "a leader", DEADLINE_S)


def election(swarm):
    """Return the highest term that a manager has seen, whether or not one leads."""
    answers = (swarm.cli("info", "--format", "json", host=host, check=False).stdout for host in swarm.managers)
    return max(int(json.loads(answer)["term"]) for answer in answers if answer)


def containers(swarm):
    return {listed["Id"] for host in swarm.hosts for listed in host.engine.containers()}


def watch(swarm, seconds):
    """Return how many elections and new containers there are in this time."""
    time.sleep(10)  # making the lines has cut them for a moment
    first, before = election(swarm), containers(swarm)
    seen = set(before)
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        time.sleep(2)
        seen |= containers(swarm)
    return election(swarm) - first, len(seen - before)


@pytest.mark.timeout(QUIET_S + 600)
def test_nothing_happens_in_a_quiet_time(testbed, steady):
    move_apart(testbed, steady, 160)
    elections, replaced = watch(steady, QUIET_S)
    print(f"In {QUIET_S / 60:g} minutes at 160 ms: {elections} elections, {replaced} tasks replaced.")
    assert elections == 0
    assert replaced == 0


@pytest.mark.timeout(1800)
def test_the_cluster_works_up_to_the_bound_of_the_manual(testbed, steady):
    works = {}
    for round_trip_ms in ROUND_TRIPS_MS:
        move_apart(testbed, steady, round_trip_ms)
        elections, replaced = watch(steady, WATCH_S)
        findings = steady.cli("doctor", check=False, timeout_s=DEADLINE_S).stdout
        warns = "A round trip to the manager" in findings
        began = time.monotonic()
        scaled = steady.cli("service", "scale", "--timeout", "60s", f"steady_web={9 + len(works)}", check=False)
        scaled_s = time.monotonic() - began
        works[round_trip_ms] = scaled.returncode == 0 and not replaced
        print(
            f"{round_trip_ms} ms: {elections} elections and {replaced} tasks replaced in {WATCH_S} s; scale exits with "
            f"{scaled.returncode} after {scaled_s:.0f} s; doctor {'warns' if warns else 'does not warn'}.",
            flush=True,
        )
        assert warns
        assert "let ICMP pass" not in findings or round_trip_ms > 700
    assert works[ROUND_TRIPS_MS[0]]


def project_with_files(folder):
    """Write a project that mounts 18 MB, and return its compose file."""
    (folder / "site").mkdir()
    for number in range(40):
        (folder / "site" / f"{number:02}.jpg").write_bytes(os.urandom(450_000))
    (folder / "compose.yaml").write_text(WITH_FILES)
    return folder / "compose.yaml"


def assert_has_the_files(swarm, folder):
    sent = b"".join(file.read_bytes() for file in sorted(folder.glob("site/*")))
    mounted = swarm.cli("exec", "files_web", "sh", "-c", "cat /site/* | sha256sum").stdout
    assert mounted.split()[0] == hashlib.sha256(sent).hexdigest()


@pytest.mark.timeout(900)
def test_a_worker_that_restarts_behind_a_slow_line_keeps_its_task(testbed, tmp_path):
    """Its daemon has to fetch the mounted files again, which takes half a minute."""
    swarm = Swarm(testbed.renew(2, ["busybox:local"]), managers=1)
    swarm.form()
    manager, worker = swarm.hosts
    swarm.cli("up", "-f", project_with_files(tmp_path))
    make_far(testbed.layout, manager.name, Line(30, upload_mbit=5))
    time.sleep(10)
    before = containers(swarm)
    worker.kill("swarm-worker")
    swarm.start_daemon(worker)
    time.sleep(60)
    assert_has_the_files(swarm, tmp_path)
    assert containers(swarm) == before


@pytest.mark.timeout(900)
def test_far_managers_store_a_large_deploy(testbed, tmp_path):
    """That takes longer than any one call may."""
    swarm = Swarm(testbed.renew(4, ["busybox:local"]))
    swarm.form()
    file = project_with_files(tmp_path)
    move_apart(testbed, swarm, 160)
    time.sleep(10)
    term = election(swarm)
    deployed = swarm.cli("up", "-f", file, timeout_s=600)
    print(deployed.stderr)
    assert election(swarm) == term
    assert_has_the_files(swarm, tmp_path)

"""Faults while images travel, and Docker's other image store: `scripts/soak images`.

With TESTBED_ENGINE=26 or 28, n3 and n4 have the containerd store.
"""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from testbed import faults
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import load
from testbed.images.random_layers import make_image
from testbed.registry import Registry
from testbed.swarm import Swarm
from tests.e2e.spreading import configure, logged, outcome, run_on, status_of

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def hosts(testbed: Testbed) -> list[Host]:
    """Five for the cluster, and the user's machine."""
    hosts = testbed.renew(6, ["busybox:local"])
    for host in hosts[2:4] if os.environ.get("TESTBED_ENGINE") else ():
        host.engine.use_containerd_store()
        load([host], ["busybox:local"])
    return hosts[:5]


def sender_of(swarm: Swarm, service: str) -> Host:
    """The node that a task's progress names, as soon as a megabyte has come."""
    found: list[str] = []

    def is_under_way() -> bool:
        found.extend(re.findall(r" [1-9]\d* of \d+ MB from (n\d)", status_of(swarm, service).get("message", "")))
        return bool(found)

    swarm.wait(is_under_way, "progress", 90)
    return next(host for host in swarm.hosts if host.name == found[0])


def test_a_push_from_elsewhere_sends_only_missing_layers(testbed: Testbed, swarm: Swarm) -> None:
    own = testbed.host("n6")
    push = ["env", f"DOCKER_HOST=unix://{own.engine.socket}", "swarm-cli", "image", "push", "mine:1"]
    for size_mb, base in ((5, "busybox:local"), (1, "mine:1")):
        make_image(own, "mine:1", size_mb, base=base)
        assert f"sent {size_mb} MB to n1" in swarm.hosts[0].run(push).stderr
    assert [len(logged(host, "layer received")) for host in swarm.hosts] == [0, 2, 2, 2, 2]
    assert [len(one["nodes"]) for one in swarm.ask("image", "ls", "mine")["images"]] == [5]


def test_images_go_between_the_stores(swarm: Swarm) -> None:
    make_image(swarm.hosts[3], "stores:1", 1, 1)
    swarm.cli("service", "create", "--name", "stores", "--mode", "global", "--init", "stores:1", "sleep", "3600")
    make_image(swarm.hosts[2], "stores:1", 1)
    swarm.cli("image", "push", "stores:1", host=swarm.hosts[2])
    for host in swarm.hosts:
        assert host.run(["docker", "run", "--rm", "stores:1", "cat", "/name"]).stdout == "stores:1 of n3"
    swarm.cli("service", "rm", "stores")


def test_a_registry_sends_an_image_once_and_beats_a_workers_copy(
    testbed: Testbed, swarm: Swarm, tmp_path: Path
) -> None:
    own = testbed.host("n6")
    registry = Registry(own, 5000, tmp_path)
    registry.start(tls=True)
    registry.be_trusted_by(testbed.hosts)
    once, forged = f"{registry.address}/once:1", f"{registry.address}/forged:1"
    for name in (once, forged):
        make_image(own, name, 10)
        own.run(["docker", "push", name])
    before = own.sent_bytes()
    swarm.cli("service", "create", "--name", "once", "--mode", "global", "--init", once, "sleep", "3600")
    assert 10e6 < own.sent_bytes() - before < 20e6
    swarm.cli("service", "rm", "once")
    make_image(swarm.hosts[4], forged, 1)
    forged_id = swarm.ask("image", "ls", forged)["images"][0]["id"]  # the managers learn of it
    run_on(swarm, swarm.hosts[1], "forged", forged)
    assert outcome(swarm, "forged") == "running"
    assert swarm.cli("exec", "forged", "cat", "/name").stdout == f"{forged} of n6"
    assert forged_id not in swarm.hosts[1].run(["docker", "images", "-aq", "--no-trunc"]).stdout


def test_a_slow_registry_shows_its_progress_and_may_stall(testbed: Testbed, swarm: Swarm, tmp_path: Path) -> None:
    own = testbed.host("n6")
    registry = Registry(own, 5001, tmp_path)
    registry.start(tls=True)
    registry.be_trusted_by(testbed.hosts)
    make_image(own, name := f"{registry.address}/slow:1", 20)
    own.run(["docker", "push", name])
    own.run(["tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "8mbit", "burst", "100k", "limit", "200k"])
    try:
        run_on(swarm, swarm.hosts[3], "slow", name)
        progress = re.compile(r" [1-9]\d* of 2\d MB from its registry")
        swarm.wait(lambda: bool(progress.search(status_of(swarm, "slow").get("message", ""))), "progress", 60)
        own.cgroup.freeze()
        run_on(swarm, swarm.hosts[3], "meanwhile", "busybox:local")
        assert outcome(swarm, "meanwhile") == "running"
    finally:
        own.cgroup.thaw()
        own.run(["tc", "qdisc", "del", "dev", "eth0", "root"])
    assert outcome(swarm, "slow") == "running"


def test_a_push_that_loses_the_leader_is_completed_by_the_next(swarm: Swarm) -> None:
    leader = swarm.leader()
    first = next(host for host in swarm.managers if host.name != leader.name)
    make_image(first, "pushed:1", 10)
    configure(swarm, first, transfer_rate="4m")
    argv = first.exec_argv(["swarm-cli", "image", "push", "pushed:1"])
    with subprocess.Popen(argv, env=first.environment(), text=True, stderr=subprocess.PIPE) as pushing:
        assert pushing.stderr is not None
        assert any(" MB from " in line for line in pushing.stderr)
        leader.kill("swarm-manager")
        said = pushing.stderr.read()
    assert "Traceback" not in said and "Unexpected" not in said
    configure(swarm, first)
    if pushing.returncode:
        swarm.cli("image", "push", "pushed:1", host=first)
    assert all("pushed:1" in host.engine.images() for host in swarm.hosts)


def test_a_holder_that_is_down_confirms_or_contradicts_the_others(testbed: Testbed, swarm: Swarm) -> None:
    *_, reader, origin, other = swarm.hosts
    for host, name in ((origin, "agreed:1"), (origin, "disputed:1"), (other, "disputed:1")):
        make_image(host, name, 0)
    run_on(swarm, other, "copy", "agreed:1")
    assert outcome(swarm, "copy") == "running"
    swarm.cli("image", "ls")  # else the nodes report these images within a minute
    origin.power_off()
    try:
        for name in ("agreed", "disputed"):
            run_on(swarm, reader, name, f"{name}:1")
        assert outcome(swarm, "agreed") == "running"
        assert "n4, n5 have different images" in outcome(swarm, "disputed")
    finally:
        testbed.power_on(origin)
        swarm.wait_ready()


def test_a_damaged_layer_is_refused(swarm: Swarm) -> None:
    holder, reader = swarm.hosts[4], swarm.hosts[1]
    make_image(holder, "damaged:1", 1)
    folder = holder.engine.request("GET", "/images/damaged:1/json")["GraphDriver"]["Data"]["UpperDir"]
    holder.run(["sed", "-i", "s/d/D/", f"{folder}/name"])
    run_on(swarm, reader, "damaged", "damaged:1")
    assert "does not match its digest" in outcome(swarm, "damaged")
    assert "damaged:1" not in reader.engine.images()


def test_garbage_goes_and_a_workers_word_can_be_refused(swarm: Swarm) -> None:
    first, _, _, host, worker = swarm.hosts
    for name in ("junk:1", "junk:2"):
        make_image(first, name, 1)
    swarm.cli("image", "push", "junk:1", "junk:2")
    swarm.cli("service", "create", "--name", "junk", "--replicas", "0", "junk:1")
    swarm.cli("service", "update", "--image", "busybox:local", "junk")
    make_image(host, "junk:own", 1)
    configure(swarm, host, unused_images_age="2s", image_names_from="managers")
    swarm.wait(lambda: "junk:2" not in host.engine.images(), "the removal", 60)
    make_image(worker, "doubtful:1", 0)
    run_on(swarm, host, "doubtful", "doubtful:1")
    assert "it is on n5, but no manager or registry confirms" in outcome(swarm, "doubtful")
    assert {"junk:1", "junk:own"} <= host.engine.images()


def test_an_image_that_was_pulled_for_each_task_is_garbage_too(testbed: Testbed, swarm: Swarm, tmp_path: Path) -> None:
    own, host = testbed.host("n6"), swarm.hosts[4]
    registry = Registry(own, 5002, tmp_path)
    registry.start(tls=True)
    registry.be_trusted_by([own, host])  # not by the managers, so the service is not pinned
    make_image(own, name := f"{registry.address}/always:1", 1)
    own.run(["docker", "push", name])
    where = {"placement": {"constraints": [f"node.hostname=={host.name}"]}}
    web = {"image": name, "pull_policy": "always", "command": "sleep 3600", "init": True, "deploy": where}
    (tmp_path / "compose.yaml").write_text(json.dumps({"services": {"web": web}}))
    configure(swarm, host, unused_images_age="2s")
    swarm.cli("stack", "deploy", "-c", tmp_path / "compose.yaml", "always")
    assert name in host.engine.images()
    swarm.cli("stack", "rm", "always")
    swarm.wait(lambda: name not in host.engine.images(), "the removal", 90)
    configure(swarm, host)


def test_a_few_digits_of_an_id_name_no_image(swarm: Swarm) -> None:
    holder = swarm.hosts[0]
    make_image(holder, "private:1", 0)
    guess = holder.engine.request("GET", "/images/private:1/json")["Id"][:12]
    for host in (holder, swarm.hosts[4]):
        run_on(swarm, host, f"guess-{host.name}", guess)
        assert "could not be pulled" in outcome(swarm, f"guess-{host.name}")


@pytest.mark.parametrize("lost", ["sender", "receiver", "leader"])
def test_a_download_resumes(testbed: Testbed, swarm: Swarm, lost: str) -> None:
    holders, name = swarm.hosts[3:], f"{lost}:1"
    reader = next(host for host in swarm.managers if host.name != swarm.leader().name)
    make_image(holders[1], name, 20)
    holders[1].run(["sh", "-c", f"docker save {name} | docker -H unix://{holders[0].engine.socket} load"])
    for host in holders:
        configure(swarm, host, transfer_rate="1m")
    run_on(swarm, reader, lost, name)
    victim = {"leader": swarm.leader(), "receiver": reader, "sender": sender_of(swarm, lost)}[lost]
    victim.power_off()
    try:
        if lost == "receiver":
            testbed.power_on(victim)
            swarm.wait_ready()
            run_on(swarm, reader, lost := "again", name)
        assert outcome(swarm, lost) == "running"
        last = logged(reader, "layer received")[-1]
        assert last["size_bytes"] > 20e6 and last["node"] != victim.name
        assert last["resumed_at"] or lost == "leader"  # whose offers may outlast the download
    finally:
        if not victim.powered():
            testbed.power_on(victim)
        swarm.wait_ready()


def test_a_disk_without_room_refuses_before_the_first_byte(testbed: Testbed, swarm: Swarm) -> None:
    host = swarm.hosts[4]
    host.power_off()
    faults.limit_disk(host, 64)
    testbed.power_on(host)
    swarm.wait_ready()
    make_image(swarm.hosts[0], "large:1", 1)
    run_on(swarm, host, "large", "large:1")
    assert "MB are needed" in outcome(swarm, "large")
    assert not host.run(["find", "/var/lib/raftswarm/worker/images/incoming", "-type", "f"]).stdout

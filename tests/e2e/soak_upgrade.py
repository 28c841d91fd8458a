"""The long form of test_upgrade.py, for `scripts/soak upgrade`: three managers and two workers, and clients that wait
no longer than by default. Each round prints its figures. The tests build on each other.
"""

import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from functools import cache

import pytest
from swarm_api.client.channel import CALL_BUDGET_S
from swarm_api.defaults import MAX_LAG_S
from swarm_api.releases import RELEASE

from testbed import releases
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import TEST_IMAGES
from testbed.releases import Build
from testbed.swarm import Swarm
from tests.e2e.upgrading import UNKNOWN_SCHEMA, Upgrading

pytestmark = pytest.mark.timeout(600)

REQUESTS_A_SECOND = 20  # to each node
PATCHED, NEXT, TOO_NEW = f"{RELEASE}.99", f"{RELEASE.next}.0", f"{RELEASE.next.next}.0"

SHOP = """
services:
  app:
    image: busybox:local
    command: sh -c 'echo begun; exec sleep 9999'
    init: true
    environment: {A: b}
    volumes: [data:/data]
    deploy: {mode: global}
volumes: {data: {}}
"""

Builder = Callable[[str], Build]


@pytest.fixture(scope="module")
def hosts(testbed: Testbed) -> list[Host]:
    """The last one is not a node."""
    return testbed.renew(6, TEST_IMAGES)


@pytest.fixture(scope="module")
def cluster(hosts: list[Host], old: Build) -> Iterator[Upgrading]:
    formed = Upgrading(hosts[:-1], old)
    with formed.client:
        yield formed


@pytest.fixture(scope="module")
def build(tmp_path_factory: pytest.TempPathFactory) -> Builder:
    return cache(lambda version: releases.relabelled(version, tmp_path_factory.mktemp("build")))


def restore(cluster: Upgrading, spare: Host, build: Build, name: str) -> subprocess.CompletedProcess[str]:
    """Make a backup, restore it on the spare host with this build, and list its services there."""
    backup, passphrase = spare.folder / name, spare.folder / "passphrase"
    passphrase.write_text("correct horse battery staple")
    cluster.swarm.cli("backup", backup, "--passphrase-file", passphrase)
    flags = ("--passphrase-file", str(passphrase), "--advertise-addr", spare.address)
    return as_node(spare, build, "restore", str(backup), *flags)


def as_node(spare: Host, build: Build, *words: str) -> subprocess.CompletedProcess[str]:
    """Make the spare host a manager for a moment; the failure of that, or its list of services."""
    build.install(spare)
    done = spare.run(["swarm-cli", *words], check=False)
    if done.returncode == 0:
        alone = Swarm([spare])
        alone.wait(lambda: alone.ask("version")["manager"] == build.version, "its own manager", 60)
        done = spare.run(["swarm-cli", "service", "ls"])
        spare.run(["swarm-cli", "leave", "--yes" if "join" in words else "--force"])
    print(done.stderr)
    spare.power_off()  # ends the daemon that a failed attempt has started
    spare.power_on()
    return done


def use_both_command_lines(cluster: Upgrading) -> None:
    """Each deploys the same file, which the second finds unchanged, and reaches the tasks on all nodes."""
    file = cluster.swarm.hosts[0].folder / "shop.yaml"
    file.write_text(SHOP)
    containers = []
    for cli in (cluster.old_cli, cluster.new_cli):
        listings = (f"{kind} ls" for kind in ("node", "service", "network", "volume", "stack"))
        for line in (f"stack deploy -c {file} shop", "stack ps shop", "info", "exec shop_app true", *listings):
            done = cli(*line.split())
            assert done.returncode == 0, (line, done.stderr)
        assert cli("service", "logs", "shop_app").stdout.count("begun") == len(cluster.swarm.hosts)
        containers.append(cluster.containers())
    assert containers[0] == containers[1]
    cluster.new_cli("stack", "rm", "shop").check_returncode()
    cluster.swarm.wait(lambda: len(cluster.containers()) == len(cluster.swarm.hosts), "the end of the stack", 60)


def test_floor_without_an_upgrade(cluster: Upgrading) -> None:
    with cluster.load(CALL_BUDGET_S, REQUESTS_A_SECOND):
        time.sleep(10)


@pytest.mark.parametrize("target", ["new", "old"])
def test_all_nodes_go_to(cluster: Upgrading, target: str, request: pytest.FixtureRequest) -> None:
    wanted, before = request.getfixturevalue(target), cluster.containers()
    with cluster.load(CALL_BUDGET_S, REQUESTS_A_SECOND):
        cluster.roll(wanted)
    assert cluster.containers() == before
    assert {cluster.swarm.ask("version", host=host)["manager"] for host in cluster.swarm.managers} == {wanted.version}


def test_a_new_manager_joins_old_ones(cluster: Upgrading, hosts: list[Host], new: Build) -> None:
    token = cluster.swarm.cli("join-token", "-q", "manager").stdout.strip()
    assert "web" in as_node(hosts[-1], new, "join", "--token", token, f"{hosts[0].address}:2377").stdout
    cluster.swarm.cli("node", "rm", "--force", hosts[-1].name)


def test_a_manager_that_outlives_its_daemon_is_upgraded_too(cluster: Upgrading, new: Build) -> None:
    swarm, host = cluster.swarm, cluster.swarm.managers[-1]
    cluster.restart(host, new, signal.SIGKILL)
    swarm.wait(lambda: swarm.ask("version", host=host)["manager"] == new.version, "the new manager", 60)
    cluster.client.upgrade.wait_for(host.name, new.version, 60)


def test_half_upgraded(cluster: Upgrading, old: Build, new: Build) -> None:
    """First with an old leader, then with new managers and old workers."""
    use_both_command_lines(cluster)
    for host in cluster.swarm.managers[:-1]:
        cluster.move(host, new)
    use_both_command_lines(cluster)
    cluster.roll(old)


def test_a_service_update_continues_through_the_upgrade(cluster: Upgrading, new: Build) -> None:
    with cluster.load(CALL_BUDGET_S, REQUESTS_A_SECOND), cluster.service_update(delay="2s"):
        cluster.roll(new)


def test_the_old_release_restores_backups_until_finalize(cluster: Upgrading, hosts: list[Host], old: Build) -> None:
    assert "web" in restore(cluster, hosts[-1], old, "before").stdout
    with cluster.load(CALL_BUDGET_S, REQUESTS_A_SECOND):
        cluster.swarm.cli("cluster", "finalize", "--yes")
    assert "restore it with that version or a newer one" in restore(cluster, hosts[-1], old, "after").stderr


def test_a_task_serves_until_a_slow_restart_of_another_node_is_over(cluster: Upgrading, new: Build) -> None:
    cluster.roll(new)  # for a run of this test alone
    swarm, (*others, away) = cluster.swarm, cluster.swarm.hosts
    drained = next(host for host in others if host.engine.containers())
    with cluster.load(CALL_BUDGET_S, REQUESTS_A_SECOND):
        cluster.stop_daemon(away)
        swarm.cli("node", "update", "--availability", "drain", drained.name)
        time.sleep(MAX_LAG_S + 5)
        assert drained.engine.containers()
        swarm.start_daemon(away)
        swarm.wait(lambda: not drained.engine.containers(), "the end of the drain", 60)
    swarm.cli("node", "activate", drained.name)


def test_a_patch_release_during_a_service_update(cluster: Upgrading, build: Builder) -> None:
    patched = build(PATCHED)
    with cluster.load(CALL_BUDGET_S, REQUESTS_A_SECOND), cluster.service_update(delay="2s"):
        cluster.roll(patched)


def test_managers_of_other_versions_join(cluster: Upgrading, hosts: list[Host], old: Build, build: Builder) -> None:
    token = cluster.swarm.cli("join-token", "-q", "manager").stdout.strip()
    follower = next(host for host in cluster.swarm.managers if host is not cluster.swarm.leader())
    join = ("join", "--token", token, f"{follower.address}:2377")
    assert "too old for this cluster" in as_node(hosts[-1], old, *join).stderr
    assert "too new for this cluster" in as_node(hosts[-1], build(TOO_NEW), *join).stderr
    assert len(cluster.swarm.nodes()) == len(cluster.swarm.hosts)
    assert "web" in as_node(hosts[-1], build(NEXT), *join).stdout


def test_a_manager_that_was_refused_comes_back(cluster: Upgrading, old: Build, new: Build, build: Builder) -> None:
    host = cluster.swarm.managers[-1]
    for wrong, sentence in ((old, UNKNOWN_SCHEMA), (build(TOO_NEW), "too new for this cluster")):
        cluster.restart(host, wrong)
        print(cluster.wait_for_log(host, sentence))
    cluster.move(host, new)

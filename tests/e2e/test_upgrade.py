"""From the previous release to this one, on three managers and a worker. `scripts/soak upgrade` is the long form."""

from collections.abc import Iterator

import pytest
from swarm_api.releases import VERSION

from testbed import releases
from testbed.host import Host
from testbed.releases import Build
from testbed.swarm import Swarm
from tests.e2e.upgrading import Upgrading

pytestmark = [
    pytest.mark.timeout(600),
    pytest.mark.skipif(not releases.has_previous(), reason="this checkout lacks the previous release's commit"),
]


@pytest.fixture(scope="module")
def cluster(hosts: list[Host], old: Build) -> Iterator[Upgrading]:
    formed = Upgrading(hosts[:4], old)
    with formed.client:
        formed.new_cli("cluster", "update", "--node-down-after", "1m").check_returncode()
        yield formed


@pytest.fixture
def swarm(cluster: Upgrading) -> Swarm:
    return cluster.swarm


def test_a_new_client_asks_old_managers_for_nothing_that_they_would_ignore(cluster: Upgrading, swarm: Swarm) -> None:
    assert swarm.ask("version")["manager"] == releases.PREVIOUS_VERSION
    for words in (("cluster", "update", "--restart-grace", "1m"), ("exec", "-d", "web", "true")):
        assert "needs cluster version" in cluster.new_cli(*words).stderr


def test_managers_go_up_and_back_unnoticed(cluster: Upgrading, swarm: Swarm, old: Build, new: Build) -> None:
    before = cluster.containers()
    with cluster.load(budget_s=25, requests_a_second=5):
        cluster.roll(new, count=3)
        assert swarm.ask("version")["manager"] == VERSION
        assert "upgrade n4" in cluster.new_cli("cluster", "finalize", "--yes").stderr
        leader = swarm.leader()
        cluster.move(leader, old)
        swarm.wait(lambda: bool(swarm.ask("service", "ls", "--stale", host=leader)["services"]), "its state", 60)
    assert cluster.containers() == before


@pytest.mark.usefixtures("swarm")
def test_a_service_update_continues_through_the_upgrade(cluster: Upgrading, new: Build) -> None:
    with cluster.service_update(delay="0s"):
        cluster.roll(new)


def test_after_finalize_there_is_no_way_back(cluster: Upgrading, swarm: Swarm, old: Build) -> None:
    swarm.cli("cluster", "finalize", "--yes")
    swarm.cli("cluster", "update", "--restart-grace", "77s")
    cluster.old_cli("cluster", "update", "--task-history-limit", "7").check_returncode()
    assert swarm.ask("cluster", "inspect")["spec"]["restart_grace"] == "77s", "an old client keeps unknown fields"
    assert "n4" in cluster.old_cli("node", "ls").stdout
    manager, worker = swarm.hosts[2:]
    for host in (manager, worker):
        cluster.restart(host, old)
    cluster.wait_for_log(manager, "schema version 3")
    swarm.wait(lambda: "0.1.0 is too old" in swarm.ask("info", host=worker)["last_error"], "the refusal", 60)

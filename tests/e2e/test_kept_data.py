"""Two of three managers go back in time, and demote the third: it keeps its data, and both ways out work."""

import shutil
import signal

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.process import wait_until
from testbed.swarm import API_PORT, STATE_DIR, Swarm
from tests.e2e.conftest import formed
from tests.e2e.test_membership import all_vote

pytestmark = pytest.mark.soak

LOST_WRITES = 40  # more than the two commit before they have demoted the third
WAIT_S = 120
KEPT = "keeps its data"
DATA = STATE_DIR / "manager"


def halt(host: Host) -> None:
    host.kill("swarm-worker", signal.SIGTERM)
    wait_until(lambda: not any(one.name.startswith("swarm-") for one in host.processes()), "the daemon's end", WAIT_S)


def said(swarm: Swarm, host: Host, *words: str) -> str:
    done = swarm.cli(*words, host=host, check=False)
    return " ".join((done.stdout + done.stderr).split())


def has_data(host: Host) -> bool:
    return host.run(["test", "-e", DATA], check=False).returncode == 0


@pytest.fixture
def swarm(testbed: Testbed) -> Swarm:
    """n1 and n2 run on old data, and have demoted n3, which alone has the config `precious`."""
    swarm = formed(testbed.renew(4))
    n1, n2, n3, _ = swarm.hosts
    swarm.wait(lambda: all_vote(swarm, "n1", "n2", "n3"), "three voters", WAIT_S)
    for host in (n1, n2):
        host.cgroup.freeze()
        shutil.copytree(host.folder / "raftswarm/manager", host.folder / "old-manager")
        host.cgroup.thaw()
    for number in range(LOST_WRITES):
        swarm.cli("node", "update", "--label-add", f"write={number}", "n4")
    swarm.cli("config", "create", "precious", "/etc/hostname", host=n3)
    halt(n3)
    for host in (n1, n2):
        host.power_off()
    for host in (n1, n2):
        shutil.rmtree(host.folder / "raftswarm/manager")
        (host.folder / "old-manager").rename(host.folder / "raftswarm/manager")
        testbed.power_on(host)
    swarm.wait(lambda: bool(swarm.leader()), "a leader", WAIT_S)
    swarm.cli("node", "demote", "--yes", "n3")
    swarm.wait(lambda: all_vote(swarm, "n1", "n2"), "two voters", WAIT_S)
    swarm.start_daemon(n3)
    swarm.wait(lambda: KEPT in str(swarm.nodes()), "the cause in the node's description", WAIT_S)
    return swarm


def test_the_cluster_goes_on_from_the_kept_data(swarm: Swarm) -> None:
    n1, n2, n3, n4 = swarm.hosts
    assert "precious" not in said(swarm, n1, "config", "ls")
    for host in (n3, n1):
        assert KEPT in said(swarm, host, "status")
        assert KEPT in said(swarm, host, "doctor")
    swarm.cli("recover", "--force-new-cluster", "--even-with-quorum", "--yes", host=n3)
    for host in (n1, n2, n4):
        swarm.cli("rejoin", f"{n3.address}:{API_PORT}", host=host)
    recovered = Swarm([n3, n1, n2, n4], managers=1)
    recovered.wait_ready(timeout_s=WAIT_S)
    recovered.wait(lambda: not has_data(n1) and not has_data(n2), "the old data to go", WAIT_S)
    recovered.cli("node", "promote", "n1", "n2")
    recovered.wait(lambda: all_vote(recovered, "n1", "n2", "n3"), "three voters", WAIT_S)
    recovered.wait(lambda: "precious" in said(swarm, n1, "config", "ls"), "the lost write", WAIT_S)
    assert KEPT not in said(swarm, n3, "status")


def test_the_kept_data_are_given_up(swarm: Swarm) -> None:
    n1, _, n3, _ = swarm.hosts
    n3.run(["rm", "-r", DATA])
    swarm.wait(lambda: swarm.ask("info", host=n3).get("role") == "worker", "n3 to be a worker", WAIT_S)
    assert not has_data(n3)
    swarm.wait(lambda: KEPT not in said(swarm, n1, "status"), "the problem to end", WAIT_S)
    swarm.cli("node", "promote", "n3")
    swarm.wait(lambda: all_vote(swarm, "n1", "n2", "n3"), "three voters", WAIT_S)

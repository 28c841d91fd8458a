"""The example has a route, and still runs where no proxy can serve it."""

import pytest

from testbed.cluster import Testbed
from testbed.demo import COMPOSE, PORT, STACK
from testbed.images.catalogue import TEST_IMAGES
from testbed.swarm import Swarm

pytestmark = pytest.mark.soak


@pytest.fixture
def swarm(testbed: Testbed) -> Swarm:
    """Port 80 of n1 is taken, and n2 has no HAProxy."""
    taken, lacking = hosts = testbed.renew(2, TEST_IMAGES)
    taken.spawn(["python3", "-m", "http.server", "80"], taken.folder / "server.log")
    lacking.run(["sh", "-c", "mount --bind /dev/null $(command -v haproxy)"])
    cluster = Swarm(hosts, managers=1)
    cluster.wait(lambda: bool(taken.run(["curl", "-f", taken.address])), "the other server", 60)
    cluster.form()
    return cluster


def test_the_published_port_answers_and_the_route_says_what_it_lacks(swarm: Swarm) -> None:
    def names_both_problems() -> bool:
        warnings = swarm.cli("route", "ls").stderr
        return "n1: Another program listens on port 80" in warnings and "n2: HAProxy is not installed" in warnings

    swarm.cli("stack", "deploy", "-c", COMPOSE, STACK)
    for host in swarm.hosts:
        curl = ["curl", "-fsS", "--retry", "6", "--retry-all-errors", f"{host.address}:{PORT}"]
        assert '"visits"' in host.run(curl).stdout
    swarm.wait(names_both_problems, "the reports of both nodes", 60)

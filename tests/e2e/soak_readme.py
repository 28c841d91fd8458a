"""The README's lines as printed, by a user with sudo, on fresh systems. Run it with `scripts/soak readme`.

It tests the last commit, not the working tree.
"""

import json
import re

import pytest

from tests.e2e.installing import documented
from tests.e2e.newcomer import docker_ce
from tests.e2e.newcomer.workstation import workstation

pytestmark = pytest.mark.timeout(3600)

# In a network namespace, because the workstation has this machine's network.
START_OWN_DOCKER = """set -e
dpkg --install /opt/docker/*.deb
setsid unshare --net dockerd --iptables=false --bridge=none --cgroup-parent="/raftswarm-testbed/$TESTBED_NAME/n50" \
    >/var/log/dockerd.log 2>&1 &
timeout 120 sh -c 'until docker version; do sleep 1; done' >/dev/null 2>&1
tar -ch /bin/sleep $(ldd /bin/sleep | grep -o '/[^ ]*') | docker import - mine
docker run --detach --network=none --name=mine mine /bin/sleep infinity
"""
OWN_DOCKER = "cat /run/docker.pid; docker ps -aq; docker images -q; docker inspect -f '{{json .State}}' mine"


def packages(station):
    status = (station.root / "var/lib/dpkg/status").read_text()
    return set(re.findall(r"(?m)^Package: (.+)\n(?:.+\n)*?Status: install ok installed", status))


def enabled_units(station):
    return {link.name for link in station.root.glob("etc/systemd/system/*.wants/*")}


@pytest.mark.parametrize("has_docker", [False, True], ids=["bare", "docker_ce"])
@pytest.mark.parametrize("release", ["bookworm", "trixie"])
def test_the_lines_work_in_their_order_and_harm_nothing(release, has_docker):
    demo, tests = documented("Raftswarm", "README.md").splitlines()
    with workstation(release) as station:
        if has_docker:
            docker_ce.build_working_packages(station.root / "opt/docker")
            station.run(START_OWN_DOCKER, user="root")
            own_docker = station.run(OWN_DOCKER, user="root")
        packages_before = packages(station)
        units_before = enabled_units(station)

        advice = station.run(demo)
        assert "test: passed" in station.run(tests)
        visit = re.search(r".* curl -s http://.*", advice)[0]
        assert json.loads(station.run(visit))["visits"] > 0
        station.run("sudo scripts/demo down")

        assert packages_before < packages(station)
        assert enabled_units(station) == units_before
        assert station.run("find ~ ! -user admin") == ""
        if has_docker:
            assert station.run(OWN_DOCKER, user="root") == own_docker

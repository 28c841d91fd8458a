"""The README's lines as printed, by a user with sudo, on fresh systems. Run it with `scripts/soak readme`.

It tests the last commit, not the working tree.
"""

import json
import re
import shutil

import pytest
from uv import find_uv_bin

from testbed import clients
from tests.e2e.installing import documented, load_example_base
from tests.e2e.newcomer import docker_ce
from tests.e2e.newcomer.workstation import workstation

pytestmark = pytest.mark.timeout(3600)

# In a network namespace, because the workstation has this machine's network.
START_OWN_DOCKER = """set -e
dpkg --install /opt/docker/*.deb
setsid unshare --net dockerd --iptables=false --bridge=none --cgroup-parent="$SPARE_CGROUP" \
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


def deploy_on_three_machines(station, testbed, release, folder):
    """Run the README's second block, and return the example's answer."""
    install, cluster_up, up = re.findall(r"(?m)^[^#\n]+", documented("Install and run", "README.md"))
    shutil.copy(find_uv_bin(), station.root / "usr/local/bin")
    if not (station.root / "usr/bin/python3.13").exists():  # uv would fetch it from GitHub, which may be out of reach
        shutil.copytree(clients.python_3_13().parents[1], station.root / "opt/python", symlinks=True)
        (station.root / "usr/local/bin/python3.13").symlink_to("/opt/python/bin/python3.13")
    station.run(install)

    machines = testbed.renew_machines([release] * 3)
    laptop = testbed.add_laptop()
    shutil.copy(testbed.layout.ssh_key, station.root / "opt/key")
    station.run("chown admin /opt/key", user="root")

    def reach(places):
        hosts = "".join(f"Host {name}\nHostName {address}\nPort {port}\n" for name, address, port in places)
        (station.root / "etc/ssh/ssh_config").write_text(f"IdentityFile /opt/key\n{hosts}")

    # No network here has both PyPI and the machines, so `--print` does the downloads first.
    reach((machine.name, "127.0.0.1", testbed.forward([machine], 22)) for machine in machines)
    station.run(f"{cluster_up} --print >/dev/null")
    reach((machine.name, machine.address, 22) for machine in machines)
    station.run(cluster_up, network=laptop)
    load_example_base(machines, folder)
    station.run(f"cd examples/rnn && {up}", network=laptop)
    answer = station.run(f"curl -s http://{machines[0].address}:8080/", network=laptop)
    testbed.down()
    return answer


@pytest.mark.parametrize("has_docker", [False, True], ids=["bare", "docker_ce"])
@pytest.mark.parametrize("release", ["bookworm", "trixie"])
def test_the_lines_work_in_their_order_and_harm_nothing(testbed, tmp_path, release, has_docker):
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
        if not has_docker:  # the client uses no engine of its computer
            answer = deploy_on_three_machines(station, testbed, release, tmp_path)
            assert json.loads(answer)["visits"] > 0

        assert packages_before < packages(station)
        assert enabled_units(station) == units_before
        assert station.run("find ~ ! -user admin") == ""
        if has_docker:
            assert station.run(OWN_DOCKER, user="root") == own_docker


def test_the_simulated_demo_and_its_example_need_no_root():
    with workstation("bookworm") as station:
        station.run("scripts/setup python")  # a bare Debian lacks python3-venv, which only root can install
        station.run("rm -r /usr/bin/sudo .venv", user="root")

        assert "has survived" in station.run("scripts/demo --simulated")
        station.run(documented("In tests", "examples/grpc/README.md"))


def test_a_copied_clone_runs_its_own_code():
    with workstation("bookworm") as station:
        station.run("scripts/setup python")
        station.run("cp -al . ../copy && ../copy/scripts/setup python")
        assert "/copy/cli/" in station.run("../copy/.venv/bin/python -c 'import swarm_cli; print(swarm_cli)'")

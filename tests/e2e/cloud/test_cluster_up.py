"""`cluster up` and `add` on machines in a cloud: behind one-to-one NAT, a firewall and a narrow path.

All three are on the switch, where no machine can see them. The tests are one story. Traffic between containers is the
oracle for what the commands say.
"""

import re
import shutil

import pytest

from testbed import artifacts, faults, roots
from testbed.cluster import Testbed
from testbed.images import catalogue
from testbed.machine import Machine
from testbed.process import wait_until
from tests.e2e.checkup import IMAGE, SIZE_BYTES, fetched
from tests.e2e.laptop import Laptop

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1200)]  # the first test may have to build the package
READY = "The cluster is ready"
UP = "up admin@n1 admin@n2 --overlay-encryption off"
TOO_LARGE = "ip length > 1300"


@pytest.fixture(scope="module")
def machines(testbed: Testbed) -> list[Machine]:
    machines = testbed.renew_machines(["bookworm"] * 3, roots.ENGINE_AND_DEPENDENCIES)
    for machine in machines:
        machine.shell("ip link set eth0 gso_max_segs 1")  # packets are cut as on a wire
    catalogue.load(machines, [IMAGE])
    return machines


@pytest.fixture(scope="module")
def laptop(testbed: Testbed, machines: list[Machine], tmp_path_factory: pytest.TempPathFactory) -> Laptop:
    folder = tmp_path_factory.mktemp("laptop")
    shutil.copy(artifacts.deb(), folder)
    return Laptop(testbed.add_laptop(), folder)


def serve(laptop: Laptop) -> None:
    server = f"mkdir -p /w; head -c {SIZE_BYTES} /dev/zero >/w/index.html; exec httpd -f -p 80 -h /w"
    laptop.run("swarm-cli cluster update --node-down-after 60s && swarm-cli network create web")
    laptop.run(f"swarm-cli service create --name web --network web --mode global --init {IMAGE} sh -c '{server}'")


def wait_for_traffic(machines: list[Machine]) -> None:
    def flows() -> bool:
        return all(fetched(machine, "web") == len(machines) for machine in machines)

    wait_until(flows, "traffic between all containers", 120, 1)


def test_dropped_udp_is_named_until_it_passes(testbed: Testbed, laptop: Laptop, machines: list[Machine]) -> None:
    n1, n2, _ = machines
    n1.shell("nft 'table inet own { chain c { type filter hook input priority 0; tcp dport 8377 drop; }; }'")
    faults.drop_between(testbed.switch, machines, "meta l4proto udp")
    done = laptop.run(f"swarm-cli cluster {UP}", code=1)
    assert re.search(f"admin@n1: 479[02]/udp on {n1.address} is not reachable from n2", done.stderr)
    assert re.search(f"admin@n2: 479[02]/udp on {n2.address} is not reachable from n1", done.stderr)
    assert "Warning: admin@n1: The firewall (nftables) drops 8377/tcp" in done.stderr
    assert READY not in done.stdout
    serve(laptop)
    assert fetched(n1, "web") == 1

    faults.heal(testbed.switch)
    assert READY in laptop.run(f"swarm-cli cluster {UP}").stdout
    wait_for_traffic([n1, n2])


def test_a_narrow_path_that_stops_a_join_is_named(testbed: Testbed, laptop: Laptop, machines: list[Machine]) -> None:
    n1, _, n3 = machines
    faults.drop_between(testbed.switch, [n1, n3], TOO_LARGE)
    error = laptop.errors("add admin@n3")["n3"]
    assert "Cannot join" in error
    assert "carries packets of 1300 bytes, but loses those of 1500" in error


def test_a_narrow_path_that_tcp_survives_is_named(testbed: Testbed, laptop: Laptop, machines: list[Machine]) -> None:
    faults.drop_between(testbed.switch, machines, f"ip protocol != tcp {TOO_LARGE}")  # as where routers clamp TCP
    errors = laptop.errors(UP)
    for machine in machines[:2]:
        assert "carries packets of 1300 bytes, but loses those of 1500" in errors[machine.name]
        machine.shell(errors[machine.name].split("`")[1])
    assert READY in laptop.run(f"swarm-cli cluster {UP}").stdout
    wait_for_traffic(machines[:2])


def test_a_closed_port_of_raft_is_named(testbed: Testbed, laptop: Laptop, machines: list[Machine]) -> None:
    faults.drop_between(testbed.switch, machines, "tcp dport 2378")
    said = laptop.run("swarm-cli cluster add admin@n3 --role manager --timeout 5", code=4).stderr
    assert f"2378/tcp on {machines[0].address} is not reachable from n3" in said


def test_containers_reach_each_other_through_nat(testbed: Testbed, laptop: Laptop, machines: list[Machine]) -> None:
    faults.heal(testbed.switch)
    laptop.run("! swarm-cli context ls | grep -q default || swarm-cli cluster down --yes")  # it also runs alone
    for number, machine in enumerate(machines, 1):
        private = f"192.168.{number}"
        machine.shell(f"ip address flush dev eth0; ip address add {private}.1/24 dev eth0")
        machine.shell(f"ip route replace default via {private}.254")
        testbed.switch.translate(machine.name, f"{private}.1", machine.address)
    laptop.run("ip neighbour flush all")
    assert "--advertise-address HOST=PUBLIC_IP" in laptop.errors(UP)["n2"]
    laptop.run("swarm-cli cluster down --yes")

    first, second, third = (f"--advertise-address {machine.name}={machine.address}" for machine in machines)
    assert READY in laptop.run(f"swarm-cli cluster {UP} {first} {second}").stdout
    assert READY in laptop.run(f"swarm-cli cluster add admin@n3 --role manager {third}").stderr
    assert READY in laptop.run(f"swarm-cli cluster {UP} admin@n3 --managers 3 {first} {second} {third}").stdout
    assert laptop.nodes() == ["n1 manager", "n2 manager", "n3 manager"]
    serve(laptop)
    wait_for_traffic(machines)


def test_tunnels_cross_nat_and_their_port_is_named(testbed: Testbed, laptop: Laptop, machines: list[Machine]) -> None:
    for machine in machines:
        machine.shell("apt-get install -qq wireguard-go && systemctl restart raftswarm")  # the kernel may lack it
    testbed.switch.nft("table ip cloud { chain c { type filter hook forward priority 0; udp dport 4792 drop; }; }")
    encrypt = ["swarm-cli", "cluster", "update", "--overlay-encryption", "on"]
    wait_until(lambda: laptop.host.run(encrypt, check=False).returncode == 0, "WireGuard on all nodes", 120, 1)
    up = "up admin@n1 admin@n2"
    assert f"4792/udp on {machines[0].address} is not reachable from n2 and n3" in laptop.errors(up)["n1"]

    testbed.switch.nft("delete table ip cloud")
    assert READY in laptop.run(f"swarm-cli cluster {up}").stdout
    wait_for_traffic(machines)

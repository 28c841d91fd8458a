"""`doctor` finds what is really wrong, its remedies repair it, and `init` and `join` refuse with its sentences."""

import re

import pytest
from swarm_api.doctor_pb2 import Check
from swarm_api.text.enums import choices

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.process import wait_until
from testbed.swarm import Swarm
from tests import manual
from tests.e2e.checkup import IMAGE, doctor, failures, refusal, serve, sh, wait_for_port, wait_for_traffic
from tests.nemesis.managers import CLOCK

pytestmark = pytest.mark.soak

PAGE = manual.read("start/troubleshooting.md#check-machines")
CLOSED = """
nft add table inet mine
nft add chain inet mine in '{ type filter hook input priority 0; policy drop; }'
nft add rule inet mine in ct state established,related accept
nft add rule inet mine in iif lo accept
nft add rule inet mine in ip protocol icmp accept
"""


@pytest.fixture(scope="module")
def hosts(testbed: Testbed) -> list[Host]:
    return testbed.renew(3, [IMAGE])


@pytest.fixture(scope="module")
def swarm(hosts: list[Host]) -> Swarm:
    """n3 stays outside."""
    cluster = Swarm(hosts[:2], managers=1)
    # Sessions survive a narrow path, as where routers clamp TCP; packets are cut as on a wire.
    for host in cluster.hosts:
        sh(host, "ip route replace $(ip route show dev eth0) dev eth0 advmss 1360; ip link set eth0 gso_max_segs 1")
    cluster.form()
    return cluster


@pytest.fixture(scope="module")
def token(swarm: Swarm) -> str:
    return swarm.cli("join-token", "-q", "manager").stdout.strip()


def test_the_documented_commands_pass_every_check(hosts: list[Host], token: str) -> None:
    lines = re.findall(r"^swarm-cli doctor.*", PAGE, re.MULTILINE)
    everyone, one, joiner = (sh(hosts[2 if "--before" in line else 0], f"TOKEN={token}; {line}") for line in lines)
    subjects = [name for name in choices(Check.Subject) if name != "unspecified"]
    assert list(dict.fromkeys(re.findall(r"^  (\w+) ", one, re.MULTILINE))) == subjects
    assert re.findall(r"^\| `(\w+)`", PAGE, re.MULTILINE) == subjects
    assert "2377/tcp and 4790/udp arrive from n2" in everyone and "from n2" not in one
    assert "2377/tcp, 2378/tcp and 4790/udp arrive from the manager" in joiner


@pytest.mark.parametrize(("offset", "words"), [("+61m", r"6\d minutes ahead of"), ("-2h", "behind")])
def test_a_wrong_clock(hosts: list[Host], token: str, offset: str, words: str) -> None:
    clock = f"FAKETIME={offset} FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_FORCE_MONOTONIC_FIX=0 LD_PRELOAD={CLOCK}"
    host = hosts[2]
    host.spawn(["env", *clock.split(), "swarm-worker"], log := host.folder / f"daemon{offset}.log")
    try:
        wait_until(lambda: '"ready"' in log.read_text(), "the daemon", 60, 0.1)
        said = refusal(host, f"swarm-cli join --token {token} n1")
    finally:
        host.kill("swarm-worker")
        wait_until(lambda: all(one.name != "swarm-worker" for one in host.processes()), "the daemon's end", 60)
    assert re.search(f"clock is {words}", said), said


def test_a_taken_port_a_firewall_and_a_subnet_keep_a_machine_out(swarm: Swarm, hosts: list[Host], token: str) -> None:
    host = hosts[2]
    host.spawn(["python3", "-m", "http.server", "-d", "/run/lock", "2378"], host.folder / "squatter.log")
    wait_until(lambda: "2378" in sh(host, "ss -ltn"), "the port to be taken", 60, 0.1)
    swarm.cli("network", "create", "--subnet", "192.168.7.0/24", "clash")
    sh(host, f"{CLOSED}\nip address add 192.168.7.3/24 dev eth0")
    said = refusal(host, f"swarm-cli join --token {token} --data-path-addr 192.168.7.3 n1")
    assert "network 192.168.7.0/24 overlaps" in said
    found = failures(doctor(host))
    assert found.keys() == {"n3 ports", "n3 firewall"}
    assert "2378/tcp is taken by python3" in found["n3 ports"]["finding"]
    assert all(check["finding"] in said and check["remedy"] in said for check in found.values()), said
    said = refusal(host, "swarm-cli init --advertise-addr eth0 --overlay-encryption off --ignore-check firewall")
    assert found["n3 ports"]["finding"] in said and "firewall" not in said
    assert len(swarm.nodes()) == 2
    for check in found.values():
        sh(host, check["remedy"])
    assert not failures(doctor(host, f"--before-join n1 --token {token}"))


def test_a_narrow_path_is_measured_without_a_token(testbed: Testbed, swarm: Swarm, hosts: list[Host]) -> None:
    testbed.switch.set_mtu("n3", 1400)
    assert failures(doctor(hosts[2], "--before-join n1"))["n3 mtu"]["remedy"].endswith(" mtu 1400")


def test_a_narrow_path_and_a_port_that_is_closed_on_the_way(testbed: Testbed, swarm: Swarm) -> None:
    serve(swarm, "web", service_flags="--publish 8080:80")
    testbed.switch.set_mtu("n2", 1400)
    testbed.switch.nft(
        "table bridge cloud { chain c { type filter hook forward priority 0; oifname n2 udp dport 4790 drop; }; }"
    )
    found = failures(doctor(swarm.hosts[0]))
    testbed.switch.nft("delete table bridge cloud")
    assert found.keys() == {"n1 mtu", "n2 mtu", "n2 reachable"}
    assert f"4790/udp on {swarm.hosts[1].address} is not reachable from n1" in found["n2 reachable"]["finding"]
    for host in swarm.hosts:
        sh(host, found[f"{host.name} mtu"]["remedy"])
    assert not failures(doctor(swarm.hosts[0]))
    wait_for_traffic(swarm, "web")
    wait_for_port(swarm, swarm.hosts[0], "n2:8080")

    # One packet of the containers' full size: bridges pass the larger ones of TCP whatever their MTU.
    n1, n2 = swarm.hosts
    address = sh(n2, "docker exec $(docker ps -q) ip -o -4 address | grep -o '10[.0-9]*/20' | cut -d/ -f1")
    ping = f"docker exec $(docker ps -q) ping -c 1 -W 1 -s 1422 {address}"
    swarm.wait(lambda: bool(sh(n1, ping)), "an answer to a large ping", 60)
    sh(n1, "ip link set eth0 mtu 1400; for one in $(ls /sys/class/net | grep swx); do ip link set $one mtu 1350; done")
    lowered = failures(doctor(n1, "--node n1"))["n1 mtu"]
    assert "raise it by 100" in lowered["finding"]
    sh(n1, lowered["remedy"])
    swarm.wait(lambda: bool(sh(n1, ping)), "an answer to a large ping", 60)
    assert not failures(doctor(n1, "--node n1"))


def test_a_broken_node_is_checked_on_its_machine(swarm: Swarm) -> None:
    manager, worker = swarm.hosts
    worker.kill("swarm-worker")
    worker.kill("dockerd")
    sh(worker, "sysctl -w net.ipv4.ip_forward=0; cp /bin/sleep /run/k3s-agent; /run/k3s-agent 600 >/dev/null 2>&1 &")
    sh(worker, "echo nameserver 127.0.0.9 >/etc/resolv.conf")
    checks = doctor(worker)
    assert failures(checks).keys() == {"n2 node", "n2 engine", "n2 sysctls"}
    warnings = failures(checks, "warning")
    assert "k3s-agent" in warnings["n2 orchestrators"]["remedy"] and "127.0.0.9" in warnings["n2 dns"]["finding"]
    swarm.wait_ready(1)
    assert failures(doctor(manager, "--node n2")).keys() == {"n2 node"}

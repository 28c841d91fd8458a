"""Clusters on the kinds of network that docs/operate/node-network.md describes, formed by its commands."""

import re
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.process import run
from testbed.swarm import Swarm
from tests.e2e.checkup import IMAGE, doctor, failures, join_line, refusal, serve, sh, wait_for_port, wait_for_traffic

pytestmark = pytest.mark.soak

PAGE = Path(__file__).parents[2] / "docs/operate/node-network.md"


@pytest.fixture
def hosts(testbed: Testbed) -> list[Host]:
    return testbed.renew(3, [IMAGE])


@pytest.fixture
def swarm(hosts: list[Host]) -> Swarm:
    """Not formed yet; n3 stays outside."""
    return Swarm(hosts[:2], managers=1)


def commands(heading: str) -> list[str]:
    section = PAGE.read_text().split(f"## {heading}\n")[1].partition("\n## ")[0]
    return re.findall(r"^swarm-cli [^#\n]*", section, re.MULTILINE)


def form(swarm: Swarm, heading: str, role: str) -> None:
    init, join, *_ = commands(heading)
    sh(swarm.hosts[0], f"{init} --overlay-encryption off")
    sh(swarm.hosts[1], f"TOKEN={swarm.cli('join-token', '-q', role).stdout.strip()}; {join}")
    swarm.wait_ready()


def cable(one: Host, other: Host, subnet: str) -> None:
    """Connect two hosts by a second interface, eth1."""
    ends = [f"name eth1 netns {host.init().pid}".split() for host in (one, other)]
    run(["ip", "link", "add", *ends[0], "type", "veth", "peer", *ends[1]])
    for host in (one, other):
        sh(host, f"ip address add {subnet}.{host.index}/24 dev eth1; ip link set eth1 up")


def test_nodes_with_only_ipv6(swarm: Swarm, hosts: list[Host]) -> None:
    n1, _, dual = hosts
    for host in hosts:
        sh(host, f"ip address add fd00:7::{host.index}/64 dev eth0 nodad")
    for host in swarm.hosts:
        sh(host, "ip -4 address flush dev eth0")
    form(swarm, "IPv6", "manager")
    swarm.wait(lambda: all(node["manager_address"] for node in swarm.nodes()), "two managers", 60)
    assert "uses IPv6" in refusal(dual, f"{join_line(n1)} --data-path-addr eth0 fd00:7::1")
    serve(swarm, "web", service_flags="--publish 8080:80")
    serve(swarm, "vault", "--opt encrypted")
    wait_for_traffic(swarm, "web")
    wait_for_traffic(swarm, "vault")
    wait_for_port(swarm, dual, "[fd00:7::2]:8080")
    checks = doctor(n1)
    assert not failures(checks)
    assert "2377/tcp, 2378/tcp, 4790/udp and 4792/udp" in failures(checks, "ok")["n2 reachable"]["finding"]
    mtus = sh(n1, "for one in $(docker ps -q); do docker exec $one sh -c 'cat /sys/class/net/eth*/mtu'; done")
    assert set(mtus.split()) == {"1430", "1370"}

    # A stranger's packet is counted before the guard, and not after it.
    for name, priority in (("before", -20), ("after", 0)):
        sh(
            n1,
            f"nft 'table ip6 t {{ chain {name} {{ type filter hook input priority {priority}; "
            "ip6 saddr fd00:7::3 udp dport 4790 counter; }; }'",
        )
    dual.run(["bash", "-c", "printf %064d 0 >/dev/udp/fd00:7::1/4790"])
    swarm.wait(lambda: "packets 1 " in sh(n1, "nft list chain ip6 t before"), "the packet", 60)
    assert "packets 0 " in sh(n1, "nft list chain ip6 t after")


def test_host_names_and_a_second_interface_for_overlay_traffic(testbed: Testbed, swarm: Swarm) -> None:
    n1, n2 = swarm.hosts
    cable(n1, n2, "192.168.9")
    testbed.switch.nft("table bridge t { chain c { type filter hook forward priority 0; meta l4proto udp drop; }; }")
    form(swarm, "Two interfaces", "worker")
    serve(swarm, "web", service_flags="--publish 8080:80")
    wait_for_traffic(swarm, "web")
    wait_for_port(swarm, n1, "n2:8080")

    sh(n2, f"ip address add 192.168.9.22/24 dev eth1; {commands('Two interfaces')[2]}")
    swarm.wait(lambda: "192.168.9.22" in sh(n1, "bridge fdb"), "the new address", 60)
    wait_for_traffic(swarm, "web")
    assert not failures(doctor(n1))


def test_a_worker_behind_nat_on_a_path_with_an_mtu_of_1400(swarm: Swarm, hosts: list[Host]) -> None:
    n1, n2, router = hosts
    cable(n2, router, "192.168.1")
    sh(n2, "ip link set eth0 down; ip route add default via 192.168.1.3")
    sh(router, "iptables -P FORWARD ACCEPT; iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE --random")
    sh(router, f"ip route add {n1.address} dev eth0 mtu lock 1400; ip route add 192.168.1.2 dev eth1 mtu lock 1400")
    swarm.form()
    serve(swarm, "web", service_flags="--publish 8080:80")
    found = failures(doctor(n1))
    assert found.keys() == {"n1 reachable", "n2 reachable"}
    assert [found["n1 reachable"]["remedy"]] == commands("Behind NAT")
    sh(n1, found["n1 reachable"]["remedy"])
    wait_for_traffic(swarm, "web")
    wait_for_port(swarm, router, "n1:8080")
    assert not failures(doctor(n1))

    # n1 configures its tunnel again, and no packet from n2 can correct the address.
    sh(router, "iptables -I FORWARD -p udp -j DROP")
    serve(swarm, "more")
    assert router.address in sh(n1, "wg show sw-wireguard endpoints")

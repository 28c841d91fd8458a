"""Encrypted networks: what others on the wire see, and what changes without cutting a connection."""

from __future__ import annotations

import sys
from base64 import b64encode
from dataclasses import replace
from pathlib import Path

import pytest
from swarm_api.naming import vxlan_name
from swarm_api.tunnel_addresses import tunnel_address
from swarm_worker.net.encryption.keys import ROTATE_AFTER_S
from swarm_worker.net.encryption.support import kernel_has_wireguard

from testbed.process import wait_until
from tests.integration.net.sniffer import sniffing
from tests.integration.net.world import Cluster, Endpoint, Net

pytestmark = pytest.mark.integration

RED = Net("red0000000000000000000000", "10.128.1", 5001, encrypted=True)
TEXT = "a-letter-to-the-other-container"
PID = "docker inspect -f '{{{{.State.Pid}}}}' task.{}"


@pytest.fixture
def keyed(cluster: Cluster) -> Cluster:
    """A cluster whose nodes know each other's keys."""
    exchange_keys(cluster)
    return cluster


def exchange_keys(cluster: Cluster) -> None:
    """What the managers do when the nodes report."""
    cluster.world.overlay_keys = {node.number: node.overlay_key() for node in cluster.nodes}


def two_containers(cluster: Cluster, net: Net) -> tuple[Endpoint, Endpoint]:
    here = cluster.world.put(Endpoint("here", net, net.address(11), 1, "a"))
    there = cluster.world.put(Endpoint("there", net, net.address(12), 2, "web"))
    cluster.apply()
    cluster.nodes[0].idle(here)
    cluster.nodes[1].serve(there)
    return here, there


def leaks(cluster: Cluster, address: str) -> bool:
    """Whether a request from the container `here`, answered or not, can be read on the wire."""
    with sniffing(cluster.testbed.switch, cluster.nodes[0].host.name, TEXT) as found:
        cluster.nodes[0].get("task.here", f"{address}/{TEXT}")
    return found[0] > 0


def move(cluster: Cluster, old: Net, *, encrypted: bool) -> Net:
    """Change a network's encryption; the nodes hear of it one after the other."""
    new = replace(old, encrypted=encrypted)
    cluster.world.nets[:] = [new]
    cluster.apply()
    return new


class Stream:
    """One connection between the containers, over which large messages go back and forth without a break."""

    ECHO = """
import socket
connection, _ = socket.create_server(("", 99)).accept()
while data := connection.recv(65536):
    connection.sendall(data)
"""
    SEND = """
import pathlib, socket, sys
connection = socket.create_connection((sys.argv[1], 99), 5)
connection.settimeout(60)
for number in range(10**9):
    connection.sendall(b"x" * 20000)
    left = 20000
    while left:
        left -= len(connection.recv(left)) or sys.exit("closed")
    pathlib.Path(sys.argv[2]).write_text(str(number))
"""

    def __init__(self, cluster: Cluster, address: str, progress: Path) -> None:
        n1, n2 = cluster.nodes
        self._progress = progress
        n2.run_alongside("task.there", [sys.executable, "-c", self.ECHO])
        wait_until(lambda: ":99 " in n2.sh(f"nsenter -t $({PID.format('there')}) -n ss -ltn"), "the echo's start", 20)
        n1.run_alongside("task.here", [sys.executable, "-c", self.SEND, address, str(progress)])
        self.goes_on()

    def goes_on(self) -> None:
        """Wait until messages are answered that were sent from now on."""
        before = self._count()
        wait_until(lambda: self._count() > before + 2, "answers over the same connection", 60)

    def _count(self) -> int:
        return int(self._progress.read_text() or 0) if self._progress.exists() else 0


def test_no_one_on_the_wire_reads_an_encrypted_network(keyed: Cluster) -> None:
    n1, _ = keyed.nodes
    here, there = two_containers(keyed, keyed.world.net(replace(RED, encrypted=False)))
    assert leaks(keyed, there.address), "the sniffer finds what is not encrypted"
    move(keyed, RED, encrypted=True)
    assert n1.get("task.here", there.address) == [f"there {here.address}"]
    assert not leaks(keyed, there.address)


def test_a_connection_outlives_the_move_into_the_tunnel_and_back(keyed: Cluster, tmp_path: Path) -> None:
    net = keyed.world.net(replace(RED, encrypted=False))
    _, there = two_containers(keyed, net)
    stream = Stream(keyed, there.address, tmp_path / "progress")
    for encrypted in (True, False, True):
        move(keyed, net, encrypted=encrypted)
        stream.goes_on()
        assert leaks(keyed, there.address) is not encrypted
        waits_ns = int(keyed.nodes[1].sh(f"cat /sys/class/net/{vxlan_name(net.id)}/gro_flush_timeout"))
        assert bool(waits_ns) is (encrypted and not kernel_has_wireguard()), "only wireguard-go's segments are merged"


def test_a_connection_outlives_a_new_key(keyed: Cluster, tmp_path: Path) -> None:
    n1, n2 = keyed.nodes
    _, there = two_containers(keyed, keyed.world.net(RED))
    stream = Stream(keyed, there.address, tmp_path / "progress")
    old = keyed.world.overlay_keys[2]
    file = "/var/lib/raftswarm/node/overlay.key"
    n2.sh(f"touch -d '-{ROTATE_AFTER_S + 60:.0f} seconds' {file}")
    exchange_keys(keyed)
    assert keyed.world.overlay_keys[2] != old
    stream.goes_on()
    keyed.apply()
    stream.goes_on()
    assert b64encode(old).decode() not in n1.sh("wg show sw-wireguard") + n2.sh("wg show sw-wireguard")
    assert n2.sh(f"stat -c %a {file}; wc -l < {file}").split() == ["600", "1"]


def test_a_peer_behind_nat_is_reached_after_a_late_handshake(keyed: Cluster) -> None:
    n1, n2 = keyed.nodes
    here, there = two_containers(keyed, keyed.world.net(RED))
    n2.sh("wg set sw-wireguard listen-port 4799")
    assert "1 received" in n2.inside("task.there", f"/usr/bin/ping -c 1 -W 20 {here.address}")
    for _ in range(2):
        n1.skip(150)
        assert n1.apply(keyed.world)["problems"] == []
    assert n1.sh("wg show sw-wireguard endpoints").endswith(":4799")
    wait_until(lambda: n1.get("task.here", there.address) == [f"there {here.address}"], "the tunnel", 30)


def test_a_removed_node_is_out_at_once(keyed: Cluster) -> None:
    n1, _ = keyed.nodes
    _, there = two_containers(keyed, keyed.world.net(RED))
    assert n1.get("task.here", there.address)[0].startswith("there")
    removed = keyed.world.overlay_keys[2]
    keyed.world.remove(there)
    del keyed.world.nodes[2]
    assert n1.apply(keyed.world)["problems"] == []
    assert b64encode(removed).decode() not in n1.sh("wg show sw-wireguard")


def test_the_tunnel_outlives_the_worker_and_nothing_leaks_when_its_program_dies(keyed: Cluster) -> None:
    n1, n2 = keyed.nodes
    here, there = two_containers(keyed, keyed.world.net(RED))
    program = n1.sh("pgrep -x wireguard-go")
    n1.stop()
    assert n1.get("task.here", there.address) == [f"there {here.address}"]
    keyed.apply()
    assert n1.sh("pgrep -x wireguard-go") == program
    n1.sh("ip link delete sw-wireguard" if kernel_has_wireguard() else f"kill -9 {program}")
    wait_until(lambda: "sw-wireguard" not in n1.sh("ip -br link"), "the end of the device", 20)
    assert not leaks(keyed, there.address)
    keyed.apply()
    wait_until(lambda: n1.get("task.here", there.address) == [f"there {here.address}"], "the tunnel", 30)
    assert n2.sh("pgrep -xc wireguard-go") == ("0" if kernel_has_wireguard() else "1")


def test_without_the_key_of_a_node_nothing_is_sent_to_it_in_the_clear(cluster: Cluster) -> None:
    n1, _ = cluster.nodes
    cluster.world.overlay_keys = {1: n1.overlay_key()}
    net = cluster.world.net(RED)
    here = cluster.world.put(Endpoint("here", net, net.address(11), 1, "a"))
    cluster.world.put(Endpoint("there", net, net.address(12), 2, "web"))
    cluster.apply(problems=True)
    n1.idle(here)
    assert not leaks(cluster, net.address(12))


def test_a_node_that_cannot_open_its_tunnels_sends_nothing_in_the_clear(keyed: Cluster) -> None:
    n1, _ = keyed.nodes
    _, there = two_containers(keyed, keyed.world.net(replace(RED, encrypted=False)))
    keyed.world.nets[:] = [RED]
    with n1.failing("wg"):
        assert n1.apply(keyed.world)["problems"]
    with sniffing(keyed.testbed.switch, n1.host.name, TEXT) as found:
        n1.inside("task.here", f"dig +tries=1 +time=1 @{there.address} {TEXT}")
    assert found == [0]


def test_the_tunnel_carries_overlay_networks_only(keyed: Cluster) -> None:
    """Else it would lead containers, and stolen nodes, past the firewalls between the nodes."""
    n1, n2 = keyed.nodes
    net = keyed.world.net(RED)
    here, there = two_containers(keyed, net)
    assert n1.get("task.here", there.address) == [f"there {here.address}"]
    n2.host.spawn([sys.executable, "-m", "http.server", "8099", "-d", "/run"], n2.host.folder / "http.log")
    wait_until(lambda: "HTML" in n1.get("task.here", f"{n2.host.address}:8099")[0], "the node's own server", 20)
    for get in (n1.sh, lambda command: n1.inside("task.here", command)):
        assert "curl: (" in get(f"curl -sS -m 2 {tunnel_address(net.gateway(2))}:8099")
    n2.sh("kill $(ss -lntpH '( sport = :8099 )' | grep -o 'pid=[0-9]*' | cut -d= -f2)")

"""What a node forwards to and from its containers, with its own rules alone: without Docker, in bare namespaces.

client 10.9.0.2 -- 10.9.0.1 node 10.128.3.1 -- 10.128.3.11 container (in the ingress network)
                            node 10.128.1.1 -- 10.128.1.11 the same container (its default route)
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace

import pytest
from swarm_worker.net.firewall import forwarding, ingress
from swarm_worker.net.firewall.nftables import Rules, Targets
from swarm_worker.net.firewall.port_rules import Sender, Senders

from testbed.process import wait_until

pytestmark = pytest.mark.integration

CLIENT, NODE, CONTAINER = (f"fw{os.getpid()}{name}" for name in ("client", "node", "container"))
PORT = ("tcp", 8080)
SUBNETS = frozenset({"10.128.3.0/24", "10.128.1.0/24"})
BRIDGES = frozenset({"sw-ingress", "sw-red"})

# Answers each connection with the client's address.
SERVE = """
import socket
listener = socket.create_server(("", 80))
while True:
    connection, (address, _) = listener.accept()
    connection.sendall(address.encode())
    connection.close()
"""

ASK = """
import socket, sys
with socket.create_connection((sys.argv[1], int(sys.argv[2])), 2) as connection: print(connection.recv(100).decode())
"""

# ADVERTISE TAG: tells all neighbours that fe80::66 is their router, in a frame with this VLAN tag.
ADVERTISE = """
import socket, sys
addresses = "".join(socket.inet_pton(socket.AF_INET6, one).hex() for one in ("fe80::66", "ff02::1"))
frame = f"333300000001 020000000066 {sys.argv[1]} 86dd 6000000000103aff {addresses} 8600189a40082328 {'00' * 8}"
socket.socket(socket.AF_PACKET, socket.SOCK_RAW).sendto(bytes.fromhex(frame), ("new", 0))
"""

PASS_OTHER_FIREWALLS = (
    "from swarm_worker.net.families import IPV4; "
    "from swarm_worker.net.firewall import forwarding; print(forwarding.pass_other_firewalls(IPV4))"
)


def inside(namespace: str, *argv: str, stdin: str = "") -> str:
    command = ["ip", "netns", "exec", namespace, *argv]
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    return (done.stdout + done.stderr).strip()


def ask(namespace: str, address: str, port: int) -> str:
    """The address that the server saw, or the error."""
    return inside(namespace, sys.executable, "-c", ASK, address, str(port)).splitlines()[-1]


def write(*tables: Rules) -> None:
    assert inside(NODE, "nft", "-f", "-", stdin="".join(table.full() for table in tables)) == ""


@pytest.fixture
def node() -> Iterator[None]:
    for name in (CLIENT, NODE, CONTAINER):
        subprocess.run(["ip", "netns", "add", name], check=True)
    lines = [
        f"ip -n {NODE} link add eth0 type veth peer name eth0 netns {CLIENT}",
        f"ip -n {NODE} address add 10.9.0.1/24 dev eth0",
        f"ip -n {CLIENT} address add 10.9.0.2/24 dev eth0",
    ]
    for number, bridge, subnet in ((1, "sw-ingress", "10.128.3"), (0, "sw-red", "10.128.1")):
        lines += [
            f"ip -n {NODE} link add {bridge} type bridge",
            f"ip -n {NODE} address add {subnet}.1/24 dev {bridge}",
            f"ip -n {NODE} link add veth{number} type veth peer name eth{number} netns {CONTAINER}",
            f"ip -n {NODE} link set veth{number} master {bridge}",
            f"ip -n {CONTAINER} address add {subnet}.11/24 dev eth{number}",
        ]
    up = ((NODE, "eth0 sw-ingress sw-red veth0 veth1 lo"), (CLIENT, "eth0 lo"), (CONTAINER, "eth0 eth1 lo"))
    lines += [f"ip -n {name} link set {device} up" for name, devices in up for device in devices.split()]
    lines += [
        f"ip -n {CONTAINER} route add default via 10.128.1.1",
        f"ip -n {CLIENT} route add 10.128.0.0/16 via 10.9.0.1",
        f"ip netns exec {NODE} sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.sw-ingress.route_localnet=1",
    ]
    server: list[subprocess.Popen[bytes]] = []
    try:
        for line in lines:
            subprocess.run(line.split(), check=True)
        for place in (CONTAINER, CLIENT):
            server.append(subprocess.Popen(["ip", "netns", "exec", place, sys.executable, "-c", SERVE]))
            wait_until(lambda place=place: ":80 " in inside(place, "ss", "-lnt"), "the server", 30)  # type: ignore[misc]
        yield
    finally:
        for process in server:
            process.kill()
            process.wait()
        for name in (CLIENT, NODE, CONTAINER):
            subprocess.run(["ip", "netns", "del", name], check=True)


def published(*, local: bool) -> ingress.Ports:
    targets = {PORT: Targets(("10.128.3.11 . 80",))}
    return ingress.Ports(targets, frozenset({PORT} if local else ()), frozenset(), SUBNETS)


def test_only_a_published_port_leads_into_an_overlay(node: None) -> None:
    assert ask(CLIENT, "10.128.1.11", 80) == "10.9.0.2", "without rules everything is open"
    write(forwarding.Forwarding(BRIDGES, frozenset(), SUBNETS), published(local=False))
    assert "timed out" in ask(CLIENT, "10.128.1.11", 80)
    assert ask(CLIENT, "10.9.0.1", 8080) == "10.128.3.1", "the node's own address there"
    assert ask(CONTAINER, "10.9.0.2", 80) == "10.9.0.1", "containers reach the outside under the node's address"
    write(forwarding.Forwarding(BRIDGES, frozenset({"sw-red"}), SUBNETS - {"10.128.1.0/24"}))
    assert "timed out" in ask(CONTAINER, "10.9.0.2", 80), "nothing leaves an internal network"


def test_other_firewalls_let_pass_what_ours_does(node: None) -> None:
    write(forwarding.Forwarding(BRIDGES, frozenset(), SUBNETS), published(local=False))
    engine_restarts = "iptables -I FORWARD -j DOCKER-ISOLATION-STAGE-1"
    inside(NODE, "sh", "-c", "iptables -N DOCKER-ISOLATION-STAGE-1; iptables -A DOCKER-ISOLATION-STAGE-1 -j DROP")
    inside(NODE, "iptables", "-P", "FORWARD", "DROP")
    assert "timed out" in ask(CLIENT, "10.9.0.1", 8080)
    for _ in range(2):
        inside(NODE, *engine_restarts.split())
        assert inside(NODE, sys.executable, "-c", PASS_OTHER_FIREWALLS) == "True", "Docker has rules"
        assert ask(CLIENT, "10.9.0.1", 8080) == "10.128.3.1"
    assert "timed out" in ask(CONTAINER, "10.9.0.2", 80), "what Docker drops is dropped"
    inside(NODE, "sh", "-c", "iptables -t nat -A PREROUTING -p tcp --dport 8090 -j DNAT --to 10.128.3.11:80")
    assert ask(CONTAINER, "10.9.0.1", 8090) == "10.128.3.1", "a port in host mode, from another network of the node"
    inside(NODE, "iptables", "-F", "FORWARD")
    assert inside(NODE, sys.executable, "-c", PASS_OTHER_FIREWALLS) == "False"
    assert ask(CONTAINER, "10.9.0.2", 80) == "10.9.0.1"


def test_a_local_port_keeps_the_clients_address(node: None) -> None:
    write(forwarding.Forwarding(BRIDGES, frozenset(), SUBNETS), published(local=True))
    assert ask(CLIENT, "10.9.0.1", 8080) == "10.9.0.2"
    assert ask(NODE, "127.0.0.1", 8080) == "10.128.3.1"
    assert ask(CONTAINER, "10.9.0.1", 8080) in ("10.128.3.1", "10.128.1.1"), "the container itself"


def test_a_port_for_programs_on_the_node_is_closed_to_a_neighbour_that_sends_to_loopback(node: None) -> None:
    write(replace(published(local=False), loopback=frozenset({PORT})))
    inside(CLIENT, "sysctl", "-w", "net.ipv4.conf.eth0.route_localnet=1")
    inside(CLIENT, "sh", "-c", "ip address flush dev lo; ip route add 127.0.0.1 via 10.9.0.1")
    assert ask(NODE, "127.0.0.1", 8080) == "10.128.3.1"
    assert "timed out" in ask(CLIENT, "127.0.0.1", 8080)


@pytest.mark.parametrize("tag", ["", "81000000"], ids=["untagged", "VLAN 0"])
def test_a_container_is_no_router_before_its_port_is_bound(node: None, tag: str) -> None:
    def becomes_router() -> bool:
        assert inside(CLIENT, sys.executable, "-c", ADVERTISE, tag) == ""
        return "fe80::66" in inside(CONTAINER, "ip", "-6", "route")

    inside(NODE, *f"ip link add veth2 up master sw-red type veth peer name new netns {CLIENT}".split())
    inside(CLIENT, "ip", "link", "set", "new", "up")
    wait_until(becomes_router, "the route, which nothing prevents yet", 30)
    write(Senders(frozenset({Sender("veth0", "02:42:0a:80:01:0b", "10.128.1.11")})))
    inside(CONTAINER, "ip", "-6", "route", "flush", "proto", "ra")
    assert not becomes_router()

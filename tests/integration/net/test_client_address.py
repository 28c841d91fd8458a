"""What the program behind a published port sees of its client. The task is on n2, and in two networks.

far 198.51.100.2 -- 198.51.100.1 n1 -- 198.51.101.1 n2
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from dataclasses import replace

import pytest

from testbed.process import wait_until
from tests.integration.net.world import Cluster, Endpoint, Net, Node

pytestmark = pytest.mark.integration

# The engine takes the default route from the network whose name comes first.
APP = Net("app0000000000000000000000", "10.128.1", 5001, ipv6_subnet="fd00:1::/64")
INGRESS = Net("ingress000000000000000000", "10.128.2", 5002, ingress=True, ipv6_subnet="fd00:2::/64")
FAR, FAR_IPV6 = "198.51.100.2", "2001:db8:100::2"
N1, N1_IPV6, N2 = "198.51.100.1", "2001:db8:100::1", "198.51.101.1"

# Answers every message with the address that it came from. Its UDP socket leaves the source to the routes.
SERVE = """
import socket, threading
def talk(connection, address):
    while connection.recv(100): connection.sendall(address.removeprefix("::ffff:").encode().ljust(3000))
def datagrams():
    udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    udp.bind(("::", 7))
    while True:
        size, peer = udp.recvfrom(100)
        udp.sendto(peer[0].removeprefix("::ffff:").encode().ljust(int(size)), peer)
threading.Thread(target=datagrams).start()
tcp = socket.create_server(("::", 7), family=socket.AF_INET6, dualstack_ipv6=True)
while True:
    connection, peer = tcp.accept()
    threading.Thread(target=talk, args=(connection, peer[0])).start()
"""

# ASK PROTOCOL PORT ADDRESS...: connects to all from one port, and then asks over each connection.
ASK = """
import socket, sys
kind = socket.SOCK_STREAM if sys.argv[1] == "tcp" else socket.SOCK_DGRAM
opened = []
for address in sys.argv[3:]:
    one = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
    one.settimeout(20)
    one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    one.bind(opened[0].getsockname() if opened else ("", 0))
    one.connect((address, int(sys.argv[2])))
    opened.append(one)
for one in opened:
    one.send(b"3000")
    print(one.makefile("rb").read(3000).decode().strip())
"""

# ASK_AGAIN ADDRESS: asks for a datagram that only just fits into the network, until one arrives.
ASK_AGAIN = """
import select, socket, sys
one = socket.socket(socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET, socket.SOCK_DGRAM)
for _ in range(100):
    one.sendto(b"1400", (sys.argv[1], 7007))
    if select.select([one], [], [], 0.2)[0]: sys.exit(print(one.recv(3000).decode().strip()))
"""

# HOLD ADDRESS: asks over one connection, at once and when the file /run/again exists.
HOLD = """
import os, socket, sys, time
one = socket.create_connection((sys.argv[1], 7007), 20)
one.send(b"?"); print(one.makefile("rb").read(3000).decode().strip(), flush=True)
while not os.path.exists("/run/again"): time.sleep(0.05)
one.send(b"?"); print(one.makefile("rb").read(3000).decode().strip(), flush=True)
"""


def seen(node: Node, protocol: str, *addresses: str, inside: str = "", port: int = 7007) -> str:
    """Return what the program saw of a client on the node, or in one of its containers; else the client's error."""
    enter = ["nsenter", "-n", "-t", pid_of(node, inside)] if inside else []
    done = node.host.run([*enter, sys.executable, "-c", ASK, protocol, str(port), *addresses], check=False)
    return " ".join(done.stdout.split()) or done.stderr.splitlines()[-1]


def pid_of(node: Node, name: str) -> str:
    return node.sh(f"docker inspect -f '{{{{.State.Pid}}}}' {name}")


def deploy(cluster: Cluster, *, encrypted: bool = False, keeps: bool = True) -> None:
    _, n2 = cluster.nodes
    world = cluster.world
    if encrypted:
        world.overlay_keys = {node.number: node.overlay_key() for node in cluster.nodes}
    app, ingress = (world.net(replace(net, encrypted=encrypted)) for net in (APP, INGRESS))
    for protocol in ("TCP", "UDP"):
        world.publish(ingress, "echo", 7007, 7, protocol)
        world.ports[-1].keeps_client_address = keeps
    ends = [world.put(Endpoint("echo", net, net.address(11), 2, "echo")) for net in (app, ingress)]
    clients = [world.put(Endpoint("client", app, app.address(21), 1, "client"))]
    clients.append(world.put(Endpoint("neighbour", app, app.address(22), 2, "client")))
    cluster.apply()
    n2.run_alongside(n2.idle(*ends), [sys.executable, "-c", SERVE])
    cluster.on_each(Node.idle, clients)
    inside = f"nsenter -n -t {pid_of(n2, 'task.echo')}"
    n2.sh(f"{inside} sysctl -w net.ipv4.conf.all.rp_filter=1")  # as it inherits it from such a machine
    assert app.gateway(2) in n2.sh(f"{inside} ip route show default")
    wait_until(lambda: n2.sh(f"{inside} ss -Hlntu sport = :7").count("\n") == 1, "the program's ports", 30)
    cluster.apply()


@pytest.fixture
def far(cluster: Cluster) -> Iterator[None]:
    """Give n1 a container `far` outside of the cluster's networks, which reaches both nodes. These filter strictly."""
    n1, n2 = cluster.nodes
    body = {"Image": "tools:local", "Cmd": ["sleep", "infinity"], "HostConfig": {"NetworkMode": "none", "Init": True}}
    n1.host.engine.request("POST", "/containers/create", query={"name": "far"}, body=body)
    n1.host.engine.request("POST", "/containers/far/start")
    pid = pid_of(n1, "far")
    script = f"""set -e
        ip link add line type veth peer name line netns {pid}
        sysctl -qw net.ipv6.conf.line.disable_ipv6=0
        ip address add {N1}/24 dev line; ip address add {N1_IPV6}/64 dev line nodad; ip link set line up
        nsenter -n -t {pid} sh -ec '
            sysctl -qw net.ipv6.conf.line.disable_ipv6=0
            ip address add {FAR}/24 dev line; ip address add {FAR_IPV6}/64 dev line nodad; ip link set line up
            ip route add default via {N1}'
        ip route add {N2} via {n2.host.address}
        iptables -I FORWARD -d {N2} -j ACCEPT; iptables -I FORWARD -s {N2} -j ACCEPT
    """
    assert n1.sh(script) == ""
    assert n2.sh(f"ip address add {N2}/32 dev eth0; ip route add {FAR} via {n1.host.address}") == ""
    cluster.on_each(lambda node: node.sh("sysctl -w net.ipv4.conf.all.rp_filter=1"))
    yield
    n1.sh(f"ip route del {N2}; iptables -D FORWARD -d {N2} -j ACCEPT; iptables -D FORWARD -s {N2} -j ACCEPT")
    n2.sh(f"ip address del {N2}/32 dev eth0; ip route del {FAR}")
    cluster.on_each(lambda node: node.sh("sysctl -w net.ipv4.conf.all.rp_filter=0; rm -f /run/again"))


@pytest.mark.parametrize("encrypted", [False, True], ids=["plain", "encrypted"])
def test_the_program_sees_the_client_through_every_node(cluster: Cluster, far: None, *, encrypted: bool) -> None:
    n1, n2 = cluster.nodes
    deploy(cluster, encrypted=encrypted)
    for protocol in ("tcp", "udp"):
        assert seen(n1, protocol, N1, N2, inside="far") == f"{FAR} {FAR}", "both nodes, from one port"
        assert seen(n1, protocol, N1_IPV6, inside="far") == FAR_IPV6
        for node in cluster.nodes:
            for called in cluster.nodes:
                assert seen(node, protocol, called.host.address) == node.host.address
        assert seen(n2, protocol, n1.host.address, inside="task.neighbour") == n2.host.address
        assert seen(n2, protocol, n1.host.address, inside="task.echo") == n2.host.address
        # As under Docker, the node stands for its own containers and for its loopback.
        assert seen(n1, protocol, n1.host.address, inside="task.client") == INGRESS.gateway(1)
        assert seen(n2, protocol, n2.host.address, inside="task.echo") == INGRESS.gateway(2)
        assert seen(n1, protocol, "127.0.0.1") == INGRESS.gateway(1)
        assert seen(n1, protocol, APP.address(11), inside="task.client", port=7) == APP.address(21), "its own network"
    if not encrypted:
        assert_answers_pass_a_narrow_path(n1, n2)


def assert_answers_pass_a_narrow_path(n1: Node, n2: Node) -> None:
    n2.sh(f"ip route add {n1.host.address} dev eth0 mtu 1400")
    try:
        assert seen(n2, "tcp", n1.host.address) == n2.host.address
        for called, own in ((N1, FAR), (N1_IPV6, FAR_IPV6)):
            ask = ["nsenter", "-n", "-t", pid_of(n1, "far"), sys.executable, "-c", ASK_AGAIN, called]
            assert n1.host.run(ask).stdout.strip() == own
    finally:
        n2.sh(f"ip route del {n1.host.address}")


def test_a_port_changes_without_cutting_a_connection(cluster: Cluster, far: None) -> None:
    n1, n2 = cluster.nodes
    hold = ["nsenter", "-n", "-t", pid_of(n1, "far"), sys.executable, "-c", HOLD, N1]
    logs = [n1.host.folder / f"hold{number}.log" for number in (1, 2)]
    deploy(cluster, keeps=False)
    for log in logs:
        n1.host.spawn(hold, log)
        wait_until(log.read_text, "the first answer", 30)
        for port in cluster.world.ports:
            port.keeps_client_address = True
        cluster.apply()
    n2.stop()
    n2.sh("ip route flush table 29559; nft delete table bridge sw_return")
    cluster.world.without_return_path.add(2)
    cluster.apply()
    assert seen(n1, "tcp", N1, inside="far") == INGRESS.gateway(1), "a node whose kernel cannot do it still serves"
    n1.sh("touch /run/again")
    for log, address in zip(logs, (INGRESS.gateway(1), FAR), strict=True):
        wait_until(lambda log=log: len(log.read_text().split()) > 1, "the second answer", 30)  # type: ignore[misc]
        assert log.read_text().split() == [address, address]

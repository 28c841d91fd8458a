"""How fast containers on two nodes send to each other in an encrypted network.

Ours       one TCP connection between the containers: bridge, VXLAN, then WireGuard
Peer       the same between the nodes themselves, through the same WireGuard device and nothing else
Where the kernel has no WireGuard, both go through wireguard-go. They take turns.
"""

from __future__ import annotations

import subprocess
from argparse import Namespace

from swarm_api.naming import WIREGUARD_DEVICE
from swarm_worker.net.firewall import guard

from bench.containers import network_of
from bench.figures import Figure, Limit, Report
from testbed import requirements
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.process import wait_until
from tests.integration.net.world import Cluster, Endpoint, Net, Node, World

MEGABYTES = 200
PORT = 9000

_RECEIVE = f"""
import socket
connection, _ = socket.create_server(("", {PORT})).accept()
while connection.recv(2**20): pass
"""
_SEND = f"""
import socket, sys, time
connection = socket.create_connection((sys.argv[1], {PORT}), 10)
started = time.monotonic()
for _ in range({MEGABYTES}): connection.sendall(bytes(10**6))
connection.shutdown(socket.SHUT_WR)
connection.recv(1)  # nothing: the other side has all
print({MEGABYTES} / (time.monotonic() - started))
"""


def measure(options: Namespace, report: Report) -> None:
    ours: list[float] = []
    peer: list[float] = []
    requirements.add_sbin_to_path()
    with Testbed(options.testbed) as testbed:
        testbed.down()  # what an interrupted run left
        sender, receiver = nodes = [Node(host) for host in testbed.up(2, images=["tools:local"])]
        here, there = _containers(testbed, nodes)
        for _ in range(options.rounds):
            ours.append(_megabytes_a_second(sender.host, receiver.host, here, there, "eth0"))
            peer.append(_megabytes_a_second(sender.host, receiver.host, [], [], WIREGUARD_DEVICE))
        for node in nodes:
            node.stop()
    limit = Limit("ratio", least=0.9)
    report.figures.append(Figure("between containers, encrypted", "MB/s", ours, peer, "WireGuard alone", [limit]))


def _containers(testbed: Testbed, nodes: list[Node]) -> list[list[str]]:
    """Start a container on each node, in one encrypted network; the words that run a program in the network of each."""
    keys = {node.number: node.overlay_key() for node in nodes}
    cluster = Cluster(testbed, World({node.number: node.host.address for node in nodes}, overlay_keys=keys), nodes)
    net = cluster.world.net(Net("bench00000000000000000000", "10.128.1", 5001, encrypted=True))
    ends = [
        cluster.world.put(Endpoint(f"end{n.number}", net, net.address(10 + n.number), n.number, "end")) for n in nodes
    ]
    cluster.apply()
    for node in nodes:  # the guard admits nothing but overlay networks to the tunnel
        node.sh(f"nft insert rule ip {guard.TABLE} prerouting iifname {WIREGUARD_DEVICE} meta l4proto tcp accept")
    return [network_of(node.host, node.idle(end)) for node, end in zip(nodes, ends, strict=True)]


def _megabytes_a_second(sender: Host, receiver: Host, here: list[str], there: list[str], device: str) -> float:
    """The speed of one connection, to the address that `device` has at the receiver."""
    shown = receiver.run([*there, "ip", "-4", "-brief", "address", "show", device]).stdout
    address = shown.split()[2].partition("/")[0]
    with subprocess.Popen(receiver.exec_argv([*there, "python3", "-c", _RECEIVE])) as receiving:
        listening = [*there, "ss", "-lntH", f"sport = :{PORT}"]
        wait_until(lambda: "LISTEN" in receiver.run(listening).stdout, "the receiver", 30)
        speed = float(sender.run([*here, "python3", "-c", _SEND, address]).stdout)
        receiving.wait(30)
    return speed

"""Open TCP connections: they end when their endpoint is gone, and for no other reason."""

from __future__ import annotations

from ipaddress import IPv6Network
from pathlib import Path

import pytest

from testbed.process import wait_until
from tests.integration.net.test_guard import pid
from tests.integration.net.world import Cluster, Endpoint, Net

pytestmark = pytest.mark.integration

RED = Net("red0000000000000000000000", "10.128.1", 5001, ipv6_subnet="fd00:1::/64")
INGRESS = Net("ingress000000000000000000", "10.128.3", 5003, ingress=True)
_SERVER, _VIP = 11, 100

# Keeps every connection. After "late" it sends a segment outside of the window, and then goes on.
SERVE = """
import socket, struct
TCP_REPAIR, TCP_REPAIR_QUEUE, TCP_QUEUE_SEQ = 19, 20, 21
server, kept = socket.create_server(("", 99), family=socket.AF_INET6, dualstack_ipv6=True), []
while True:
    connection, (client, port, *_) = server.accept()
    kept.append(connection)
    if connection.recv(9) == b"late":
        connection.setsockopt(6, TCP_REPAIR, 1)
        numbers = []
        for queue, offset in ((2, 2**30), (1, 0)):
            connection.setsockopt(6, TCP_REPAIR_QUEUE, queue)
            numbers.append((connection.getsockopt(6, TCP_QUEUE_SEQ) + offset) % 2**32)
        connection.setsockopt(6, TCP_REPAIR, -1)
        own, client = (one.removeprefix("::ffff:") for one in (connection.getsockname()[0], client))
        head = struct.pack("!HHIIBBH", 99, port, *numbers, 0x50, 0x10, 500)
        checksum = -int.from_bytes(socket.inet_aton(own) + socket.inet_aton(client) + bytes([0, 26]) + head) % 0xFFFF
        socket.socket(type=socket.SOCK_RAW, proto=6).sendto(head + struct.pack("!HH", checksum, 0), (client, 0))
    connection.send(b"hello")
"""
# WORD ADDRESS PORT: sends the word, prints the answer, and after "wait" waits for another one.
CLIENT = """
import socket, sys
connection = socket.create_connection(sys.argv[2:], 100)
connection.send(sys.argv[1].encode())
print(connection.recv(9).decode(), flush=True)
if sys.argv[1] == "wait":
    connection.recv(9)
"""


@pytest.fixture
def server(cluster: Cluster) -> list[Endpoint]:
    """A published server on the second node, and an idle client on the first."""
    n1, n2 = cluster.nodes
    world = cluster.world
    world.service(world.net(RED), "server", RED.address(_VIP))
    world.publish(world.net(INGRESS), "server", 8099, 99)
    ends = [world.put(Endpoint("server", net, net.address(_SERVER), 2, "server")) for net in (RED, INGRESS)]
    client = world.put(Endpoint("client", RED, RED.address(12), 1, "client"))
    cluster.apply()
    n1.idle(client)
    n2.run_alongside(n2.idle(*ends), ["python3", "-c", SERVE])
    wait_until(lambda: ":99 " in n2.inside("task.server", "netstat -ltn"), "the server's start", 60)
    cluster.apply()
    return ends


def test_clients_that_only_wait_for_a_lost_endpoint_are_reset(
    cluster: Cluster, server: list[Endpoint], tmp_path: Path
) -> None:
    n1, n2 = cluster.nodes
    inside, ipv6 = ["nsenter", "-t", pid(n1, "task.client"), "-n"], IPv6Network(RED.ipv6_subnet)
    clients = [
        *((n1, inside, address, "99") for last in (_VIP, _SERVER) for address in (RED.address(last), str(ipv6[last]))),
        (n1, inside, n1.host.address, "8099"),
        (n1, [], "127.0.0.1", "8099"),
        (n2, [], n1.host.address, "8099"),
    ]
    logs = [tmp_path / f"{node.host.name} to {address}" for node, _, address, _ in clients]
    for (node, enter, *target), log in zip(clients, logs, strict=True):
        node.host.spawn([*enter, "python3", "-c", CLIENT, "wait", *target], log)

    def wait_for(text: str) -> None:
        for log in logs:
            wait_until(lambda log=log: text in log.read_text(), f"{text} of {log.name}", 30)  # type: ignore[misc]

    wait_for("hello")
    for endpoint in server:
        cluster.world.remove(endpoint)
    assert n1.apply(cluster.world)["problems"] == []
    wait_for("ConnectionResetError")


def test_a_late_segment_resets_no_connection(cluster: Cluster, server: list[Endpoint]) -> None:
    """A segment that the node does not translate reaches the client under an unknown address, and is refused."""
    n1, _ = cluster.nodes
    client = ["nsenter", "-t", pid(n1, "task.client"), "-n", "python3", "-c", CLIENT, "late", RED.address(_VIP), "99"]
    assert n1.host.run(client, timeout_s=30).stdout == "hello\n"


def test_a_workers_restart_spares_connections_to_the_node(cluster: Cluster, server: list[Endpoint]) -> None:
    """Lookups of plain containers are redirected to the gateway, as if that were an endpoint."""
    n1, _ = cluster.nodes
    client, gateway = RED.address(12), RED.gateway(1)
    question, answer = f"-s {client} -d 192.0.2.1 --sport 5000 --dport 53", f"--dst-nat {gateway}"
    n1.host.run(f"conntrack -I -p udp -t 600 {question} {answer}".split())
    n1.stop()
    cluster.apply()
    assert f"src={gateway}" in n1.sh("conntrack -L -d 192.0.2.1")


def test_a_bridge_that_was_down_has_its_ipv6_addresses_again(cluster: Cluster, server: list[Endpoint]) -> None:
    n1, _ = cluster.nodes
    n1.sh("ip link set sw-red0000000 down")
    cluster.apply()
    assert {"fd00:1::4/64", "fd00:1::64/128"} <= set(n1.sh("ip -6 address show sw-red0000000").split())
    assert RED.ipv6_subnet in n1.sh("ip -6 route")

"""SCTP through a virtual IP and a published port.

Many kernels of test machines track and translate SCTP, and have no sockets for it. So both ends make the first two
packets of an association themselves (RFC 9260, 3.3.2 and 3.3.3).
"""

from __future__ import annotations

import pytest

from tests.integration.net.test_guard import pid
from tests.integration.net.world import Cluster, Endpoint, Net

pytestmark = pytest.mark.integration

# Without arguments: answers each INIT to port 80. With ADDRESS PORT: sends one, and prints who answers.
PEER = r"""
import select, socket, struct, sys
INIT, INIT_ACK, TAG = 1, 2, 7
def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return struct.pack("<I", crc ^ 0xFFFFFFFF)
def send(address, source, target, tag, kind):
    head, chunk = struct.pack("!HHI", source, target, tag), struct.pack("!BBHIIHHI", kind, 0, 20, TAG, 9999, 1, 1, 1)
    raw.sendto(head + crc32c(head + bytes(4) + chunk) + chunk, (address, 0))
raw = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_SCTP)
for attempt in range(50):
    if sys.argv[1:]:
        send(sys.argv[1], 5000 + attempt, int(sys.argv[2]), 0, INIT)
    while select.select([raw], [], [], 1)[0]:
        packet, (address, _) = raw.recvfrom(2000)
        source, target, _, checksum, kind = struct.unpack_from("!HHI4sB", packet, 20)
        assert checksum == crc32c(packet[20:28] + bytes(4) + packet[32:])
        if kind == INIT and target == 80:
            send(address, target, source, TAG, INIT_ACK)
        elif kind == INIT_ACK:
            print(address, source)
            sys.exit()
"""


def test_an_association_begins_through_a_virtual_ip_and_a_published_port(cluster: Cluster) -> None:
    n1, n2 = cluster.nodes
    world = cluster.world
    net = world.net(Net(f"sctp{'0' * 21}", "10.128.7", 5007))
    ingress = world.net(Net(f"ingress{'0' * 18}", "10.128.8", 5008, ingress=True))
    world.service(net, "server", net.address(200))
    world.publish(ingress, "server", 8080, 80, "SCTP")
    server = [world.put(Endpoint("server", one, one.address(10), 2, "server")) for one in (net, ingress)]
    client = world.put(Endpoint("client", net, net.address(11), 1, "client"))
    cluster.apply()
    n2.run_alongside(n2.idle(*server), ["python3", "-c", PEER])
    in_client = ["nsenter", "-t", pid(n1, n1.idle(client)), "-n"]
    for host, enter, *target in ((n1.host, in_client, net.address(200), "80"), (n2.host, [], n1.host.address, "8080")):
        assert host.run([*enter, "python3", "-c", PEER, *target]).stdout.split() == target

"""What an apply costs with many endpoints. Prints; asserts only that the result is right."""

from __future__ import annotations

import shlex
from typing import Any

import pytest

from tests.integration.net.world import Cluster, Endpoint, Net

pytestmark = pytest.mark.integration

NETS = [Net(f"scale{n}{'0' * 19}", f"10.128.{n}", 5000 + n) for n in range(1, 5)]
#: Fifty tracked connections to each endpoint of the first two networks.
CONNECT = """
import itertools, socket
udp = socket.socket(type=socket.SOCK_DGRAM)
for net, last, port in itertools.product((1, 2), range(10, 210), range(1000, 1050)):
    udp.sendto(b"", (f"10.128.{net}.{last}", port))
"""
TIMEOUT = "net.netfilter.nf_conntrack_udp_timeout"


def test_four_networks_with_a_hundred_services_and_800_endpoints(cluster: Cluster) -> None:
    n1 = cluster.nodes[0]
    world = cluster.world
    for net in NETS:
        world.net(net)
        for number in range(25):
            world.service(net, f"s{number}", net.address(225 + number % 23))
    for net in NETS:
        for number in range(200):
            world.put(Endpoint(f"{net.id}{number}", net, net.address(10 + number), 2, f"s{number % 23}", number))
    report("800 endpoints, from nothing", n1.apply(world))
    report("the same again", n1.apply(world))
    first = next(iter(world.endpoints.values()))
    world.serving(first, serving=False)
    report("one stops serving", n1.apply(world))
    world.remove(first)
    report("one vanishes", n1.apply(world))
    n1.invalidate()
    report("all read back", n1.apply(world))
    n1.invalidate()
    report("all read back again", n1.apply(world))
    n1.sh(f"sysctl {TIMEOUT}=600; python3 -c {shlex.quote(CONNECT)}; sysctl {TIMEOUT}=30")
    for endpoint in [e for e in world.endpoints.values() if e.net == NETS[0]]:
        world.remove(endpoint)
    report("199 vanish at once, among 20,000 connections", n1.apply(world))
    # Without stderr: its summary lands in the middle of a line of the buffered list.
    tracked = [n1.sh(f"conntrack -L 2>/dev/null | grep -c ' dst={net.subnet}.1.. '") for net in NETS[:2]]
    assert [count.split()[0] for count in tracked] == ["0", "5000"], "of the addresses 100 to 199"
    n1.sh("conntrack -F")
    entries = n1.sh("bridge fdb show | grep -c 'dst '; nft list map ip sw_vip services | grep -c vip_")
    assert entries.split()[0] == str(600 + 4), "600 endpoints and the other node's gateways"


def report(what: str, result: dict[str, Any]) -> None:
    print(f"{what}: {result['seconds'] * 1000:.0f} ms, {result['cpu_s'] * 1000:.0f} ms of CPU in the worker")
    assert result["problems"] == []

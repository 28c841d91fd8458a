"""Two hosts for all tests of this package; a new cluster on them for each test, taken down by what is under test."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from testbed import faults
from testbed.cluster import Testbed
from tests.integration.net.world import Cluster, Node, World


@pytest.fixture(scope="package")
def testbed() -> Iterator[Testbed]:
    with Testbed(f"net{os.getpid()}") as bed:
        bed.up(2, images=["tools:local"])
        yield bed


@pytest.fixture(scope="package")
def nodes(testbed: Testbed) -> Iterator[list[Node]]:
    nodes = [Node(host) for host in testbed.hosts]
    yield nodes
    for node in nodes:
        node.stop()


@pytest.fixture
def cluster(testbed: Testbed, nodes: list[Node]) -> Iterator[Cluster]:
    for node in nodes:
        node.sh("iptables -P FORWARD DROP")  # as Docker does where forwarding was off before it came
    cluster = Cluster(testbed, World({node.number: node.host.address for node in nodes}), nodes)
    yield cluster
    faults.heal(testbed.switch)

    def take_down(node: Node) -> None:
        testbed.power_on(node.host)
        node.remove_containers()
        assert node.apply(World(cluster.world.nodes))["problems"] == []
        node.leave()
        for version in ("-4", "-6"):
            assert node.sh(f"ip {version} rule show pref 0") == "0:\tfrom all lookup local"
        assert node.sh("ip -br link | grep -E 'swx?-'; nft list tables | grep sw_; ls /run/raftswarm 2>/dev/null") == ""

    cluster.on_each(take_down)

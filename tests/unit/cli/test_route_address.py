"""`swarm-cli route address`, with the commands of its manual."""

import re

from tests import manual
from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster


def test_the_commands_of_the_manual(cluster: ServedCluster, swarm: Run) -> None:
    for node in map(cluster.node, list(cluster.snapshot.nodes)):
        node.description.floating_addresses.add(address="192.0.2.10", obstacle="has no interface in its subnet")
        cluster.put(node)
    commands = re.findall(r"^swarm-cli (.*)", manual.read("operate/proxy.md#a-floating-address"), re.MULTILINE)
    first, second, listed, removed = (swarm(*command.split()) for command in commands)
    assert "has no interface in its subnet" in first.err
    assert "does not meet node.labels.edge==true" in second.err
    assert re.search(r"2001:db8::10 +- +no node +eth1", listed.out)
    assert removed.out == "192.0.2.10\n"
    assert "no floating address" in swarm("route", "address", "rm", "192.0.2.10").err
    assert "is not an IP address" in swarm("route", "address", "add", "192.0.2.10/24").err
    assert swarm("route", "address", "ls", "-q").out == "2001:db8::10\n"
    swarm("route", "address", "rm", "2001:DB8:0::10")
    assert not cluster.cluster.floating_addresses

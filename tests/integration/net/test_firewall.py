"""Overlay networks work, and stay closed, whatever other programs do to the node's firewall."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import pytest
from swarm_api.types_pb2 import PortConfig

from testbed.engine import DEFAULT_OPTIONS
from testbed.process import wait_until
from tests.integration.net.world import Cluster, Endpoint, Net

pytestmark = pytest.mark.integration

RED = Net("red0000000000000000000000", "10.128.1", 5001)
BLUE = Net("blue000000000000000000000", "10.128.2", 5002)
INGRESS = Net("ingress000000000000000000", "10.128.3", 5003, ingress=True)


@pytest.fixture
def web(cluster: Cluster) -> Iterator[None]:
    """A published service on the first node, clients in its network on both, and one in another network."""
    red, blue, ingress = (cluster.world.net(net) for net in (RED, BLUE, INGRESS))
    cluster.world.service(red, "web", red.address(100))
    cluster.world.publish(ingress, "web", 8080, 80)
    places = (("web", red, 11, 1), ("here", red, 12, 1), ("there", red, 13, 2), ("other", blue, 11, 1))
    ends = {name: cluster.world.put(Endpoint(name, net, net.address(last), at, name)) for name, net, last, at in places}
    published = cluster.world.put(Endpoint("web", ingress, ingress.address(11), 1, "web"))
    cluster.apply()
    cluster.nodes[0].serve(ends["web"], published)
    for name in ("here", "there", "other"):
        cluster.nodes[ends[name].node - 1].idle(ends[name])
    yield
    engine = cluster.nodes[0].host.engine
    engine.crash()  # only a restart brings Docker's own rules back
    cluster.testbed.power_on(cluster.nodes[0].host)


@pytest.mark.parametrize("damage", ["nft flush ruleset", "iptables -F; iptables -P FORWARD DROP"])
def test_networks_need_none_of_dockers_rules(cluster: Cluster, web: None, damage: str) -> None:
    n1, n2 = cluster.nodes
    n1.host.spawn(["python3", "-m", "http.server", "8000"], n1.host.folder / "web.log")
    n2.host.spawn(["python3", "-m", "http.server", "8000"], n2.host.folder / "web.log")
    wait_until(lambda: "8000" in n2.sh("ss -lnt"), "the start of a server outside", 10)
    n1.sh(damage)
    n1.invalidate()
    (problem,) = n1.apply(cluster.world)["problems"]
    assert "systemctl restart docker" in problem
    n1.stop()
    assert n1.apply(cluster.world)["problems"] == [problem], "the next worker knows it, too"
    assert n1.get("task.here", "http://web/") == [f"web {RED.address(12)}"]
    assert n2.get("task.there", "http://web/") == [f"web {RED.address(13)}"]
    for client in (n1, n2):
        assert client.sh(f"curl -sS -m 3 http://{n1.host.address}:8080/").startswith("web ")
    assert "web " in n1.get("task.other", f"http://{n1.host.address}:8080/")[0], (
        "a published port, from another network"
    )
    assert "curl: (" not in n1.get("task.here", f"http://{n2.host.address}:8000/")[0], "a machine outside"
    assert "curl: (" in n1.get("task.other", f"http://{RED.address(11)}/")[0], "another network"
    n2.sh(f"ip route add {RED.address(11)}/32 via {n1.host.address}")
    assert "curl: (" in n2.sh(f"curl -sS -m 1 http://{RED.address(11)}/"), "a container's port that is not published"
    n2.sh(f"ip route del {RED.address(11)}/32 via {n1.host.address}")


def test_a_local_port_keeps_the_clients_address_and_a_loopback_port_is_for_the_nodes(cluster: Cluster) -> None:
    n1, n2 = cluster.nodes
    red, ingress = cluster.world.net(RED), cluster.world.net(INGRESS)
    cluster.world.publish(ingress, "web", 8080, 80)
    cluster.world.ports[0].port.local = PortConfig.LOCAL_ONLY
    cluster.world.publish(ingress, "web", 8081, 80)
    cluster.world.ports[1].port.host_ip = "127.0.0.1"
    cluster.world.publish(ingress, "web", 8082, 80)
    cluster.world.ports[2].port.local = PortConfig.LOCAL_PREFER
    here = cluster.world.put(Endpoint("web", red, red.address(11), 1, "web"))
    published = cluster.world.put(Endpoint("web", ingress, ingress.address(11), 1, "web"))
    client = cluster.world.put(Endpoint("client", red, red.address(12), 1, "client"))
    cluster.apply()
    n1.serve(here, published)
    n1.idle(client)
    cluster.apply()
    assert n2.sh(f"curl -sS -m 3 http://{n1.host.address}:8080/") == f"web {n2.host.address}"
    assert "curl: (7)" in n1.sh(f"curl -sS -m 3 http://{n2.host.address}:8080/"), "no task there"
    assert n2.sh(f"curl -sS -m 3 http://{n1.host.address}:8082/") == f"web {n2.host.address}", "preferred"
    assert n1.sh(f"curl -sS -m 3 http://{n2.host.address}:8082/").startswith(f"web {ingress.subnet}."), "forwarded"
    assert n1.sh("curl -sS -m 3 http://127.0.0.1:8080/").startswith("web ")
    for asking in ("task.client", "task.web"):
        assert n1.get(asking, f"http://{n1.host.address}:8080/")[0].startswith("web "), asking
    for node in cluster.nodes:
        assert node.sh("curl -sS -m 3 http://127.0.0.1:8081/").startswith("web "), "for programs on any node"
        assert "curl: (7)" in n2.sh(f"curl -sS -m 3 http://{node.host.address}:8081/"), "for no one else"


def test_a_flush_does_not_make_the_node_an_ipv6_router(cluster: Cluster) -> None:
    n1, _ = cluster.nodes
    cluster.world.net(replace(RED, ipv6_subnet="fd00:1::/64"))
    n1.apply(cluster.world)
    assert "-P FORWARD DROP" in n1.sh("ip6tables -S FORWARD")
    n1.sh("nft flush ruleset ip6")
    assert "-P FORWARD ACCEPT" in n1.sh("ip6tables -S FORWARD")
    n1.invalidate()
    n1.apply(cluster.world)
    assert "-P FORWARD DROP" in n1.sh("ip6tables -S FORWARD")


def test_an_engine_that_writes_no_rules_is_no_problem(cluster: Cluster) -> None:
    n1, _ = cluster.nodes
    n1.host.engine.stop()
    n1.sh("nft flush ruleset")
    n1.host.engine.start([*DEFAULT_OPTIONS, "--iptables=false"])
    try:
        cluster.world.net(RED)
        for _ in range(2):
            assert n1.apply(cluster.world)["problems"] == [], "each one would be logged, and tried again"
            n1.invalidate()
        assert "DOCKER" not in n1.sh("iptables -S")
    finally:
        n1.host.engine.crash()
        cluster.testbed.power_on(n1.host)

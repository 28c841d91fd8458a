"""Containers of one network reach each other on any node, and no other network's containers."""

from __future__ import annotations

from dataclasses import replace

import pytest
from swarm_worker.net.plan import mac_of

from testbed.process import wait_until
from tests.integration.net.world import Cluster, Endpoint, Net

pytestmark = pytest.mark.integration

RED = Net("red0000000000000000000000", "10.128.1", 5001)
BLUE = Net("blue000000000000000000000", "10.128.2", 5002)


def pings(cluster: Cluster, node: int, container: str, address: str) -> bool:
    return "1 received" in cluster.nodes[node - 1].inside(container, f"/usr/bin/ping -c 1 -W 1 {address}")


def test_containers_on_two_hosts_reach_each_other_with_packets_as_big_as_promised(cluster: Cluster) -> None:
    n1, n2 = cluster.nodes
    net = cluster.world.net(RED)
    here = cluster.world.put(Endpoint("here", net, net.address(11), 1, "a"))
    there = cluster.world.put(Endpoint("there", net, net.address(12), 2, "a"))
    assert not n1.ready(net)
    cluster.apply()
    assert n1.ready(net)
    n1.idle(here)
    n2.idle(there)
    assert pings(cluster, 1, "task.here", there.address)
    assert pings(cluster, 2, "task.there", here.address)
    assert "mtu 1450" in n1.inside("task.here", "ip link show eth0")
    assert "1 received" in n1.inside("task.here", f"/usr/bin/ping -c 1 -W 1 -M do -s {1450 - 28} {there.address}")
    assert pings(cluster, 1, "task.here", net.gateway(2)), "the other node's gateway"
    assert f"{here.address} " in n2.sh(f"curl -sS -m 2 http://{here.address}:9"), "a node reaches containers of another"


def test_networks_are_kept_apart(cluster: Cluster) -> None:
    n1, n2 = cluster.nodes
    red, blue = cluster.world.net(RED), cluster.world.net(BLUE)
    cluster.world.service(blue, "secret", blue.address(100))
    asker = cluster.world.put(Endpoint("asker", red, red.address(11), 1, "a"))
    local = cluster.world.put(Endpoint("local", blue, blue.address(11), 1, "secret"))
    remote = cluster.world.put(Endpoint("remote", blue, blue.address(12), 2, "secret"))
    inside = cluster.world.put(Endpoint("inside", blue, blue.address(13), 1, "b"))
    cluster.apply()
    n1.idle(asker)
    n1.serve(local)
    n2.serve(remote)
    n1.idle(inside)
    assert n1.get("task.inside", f"{blue.address(100)}")[0].startswith(("local", "remote"))
    for address in (local.address, remote.address, blue.address(100)):
        assert "curl: (" in n1.get("task.asker", address)[0]


def test_an_internal_network_works_and_leads_nowhere_else(cluster: Cluster) -> None:
    n1, n2 = cluster.nodes
    net = cluster.world.net(replace(RED, internal=True))
    cluster.world.service(net, "web", net.address(100))
    here = cluster.world.put(Endpoint("here", net, net.address(11), 1, "a"))
    there = cluster.world.put(Endpoint("there", net, net.address(12), 2, "web"))
    cluster.apply()
    n1.idle(here)
    n2.serve(there)
    assert n1.get("task.here", "http://web/") == [f"there {here.address}"]
    refused = n1.get("task.here", f"http://{n2.host.address}:9/")[0]
    assert refused.startswith(("curl: (7)", "curl: (28)"))
    assert "refused" not in refused
    for node in cluster.nodes:
        node.host.spawn(["timeout", "60", "python3", "-m", "http.server", "7001"], node.host.folder / "web.log")
    for node in cluster.nodes:
        url = f"http://{net.gateway(node.number)}:7001/"
        wait_until(lambda node=node, url=url: "html" in node.sh(f"curl -s {url}"), "a program of the node", 30)  # type: ignore[misc]
        assert n1.get("task.here", url)[0].startswith("curl: (7)"), "nodes are outside, too"
    for others in ([BLUE], []):
        cluster.world.nets[:] = others
        cluster.apply(problems=True)
        refused = n1.get("task.here", f"http://{net.gateway(1)}:7001/")[0]
        assert refused.startswith("curl: (7)"), "also while the network is being removed"


def test_an_internal_network_that_is_being_removed_reaches_no_published_port(cluster: Cluster) -> None:
    n1, _ = cluster.nodes
    inner, ingress = cluster.world.net(replace(RED, internal=True)), cluster.world.net(replace(BLUE, ingress=True))
    cluster.world.publish(ingress, "web", 8080, 80)
    here = cluster.world.put(Endpoint("here", inner, inner.address(11), 1, "a"))
    web = cluster.world.put(Endpoint("web", ingress, ingress.address(11), 1, "web"))
    cluster.apply()
    n1.idle(here)
    n1.serve(web)
    cluster.world.nets.remove(inner)
    cluster.apply(problems=True)
    assert n1.get("task.here", f"http://{inner.gateway(1)}:8080/")[0].startswith("curl: (")


def test_a_task_that_is_in_ingress_only_for_its_routes_answers_there_and_calls_nobody(cluster: Cluster) -> None:
    n1, n2 = cluster.nodes
    inner, ingress = cluster.world.net(replace(RED, internal=True)), cluster.world.net(replace(BLUE, ingress=True))
    inside = cluster.world.put(Endpoint("routed", inner, inner.address(11), 1, "web"))
    routed = cluster.world.put(Endpoint("routed", ingress, ingress.address(11), 1, "web", inbound_only=True))
    free = cluster.world.put(Endpoint("free", ingress, ingress.address(12), 1, "a"))
    cluster.apply()
    n1.serve(inside, routed)
    n1.idle(free)
    for node in cluster.nodes:
        node.host.spawn(["timeout", "120", "python3", "-m", "http.server", "7002"], node.host.folder / "web.log")
        wait_until(lambda node=node: "routed" in node.sh(f"curl -sm 5 http://{routed.address}/"), "an answer", 60)
    for address in (n1.host.address, n2.host.address, ingress.gateway(1), ingress.gateway(2)):
        url = f"http://{address}:7002/"
        wait_until(lambda url=url: not n1.get("task.free", url)[0].startswith("curl"), "a program of a node", 60)
        assert n1.get("task.routed", url)[0].startswith("curl: (7)")


def test_an_address_that_moves_between_nodes_is_reached_at_once(cluster: Cluster) -> None:
    net = cluster.world.net(RED)
    clients = [cluster.world.put(Endpoint(f"c{n}", net, net.address(20 + n), n, "c")) for n in (1, 2)]
    cluster.apply()
    for node, client in zip(cluster.nodes, clients, strict=True):
        node.idle(client)
    for number in (2, 1, 2):
        node = cluster.nodes[number - 1]
        moving = cluster.world.put(Endpoint(f"at{number}", net, net.address(11), number, "m"))
        cluster.apply()
        name = node.idle(moving)
        assert pings(cluster, 1, "task.c1", moving.address)
        assert pings(cluster, 2, "task.c2", moving.address)
        node.remove(name)
        cluster.world.remove(moving)


def test_removed_endpoints_leave_no_entry(cluster: Cluster) -> None:
    n1, _ = cluster.nodes
    net = cluster.world.net(RED)
    cluster.world.service(net, "web", net.address(100))
    there = cluster.world.put(Endpoint("there", net, net.address(12), 2, "web"))
    cluster.apply()
    entries = "bridge fdb show | grep -ic 02:42:0a:80:01:0c; ip neigh show nud permanent | grep -c 10.128.1.12"
    assert "0" not in n1.sh(entries).split()
    assert net.address(100) in n1.sh("ip -4 addr")
    cluster.world.remove(there)
    cluster.world.services.clear()
    cluster.apply()
    assert n1.sh(entries).split() == ["0", "0"]
    assert net.address(100) not in n1.sh("ip -4 addr")


def test_a_network_with_containers_stays_until_they_are_gone(cluster: Cluster) -> None:
    n1, _ = cluster.nodes
    net = cluster.world.net(RED)
    task = cluster.world.put(Endpoint("here", net, net.address(11), 1, "a"))
    cluster.apply()
    name = n1.idle(task)
    cluster.world.nets.clear()
    cluster.world.endpoints.clear()
    assert any("are still in it" in problem for problem in n1.apply(cluster.world)["problems"])
    assert "swx-" in n1.sh("ip -br link")
    n1.remove(name)
    wait_until(lambda: n1.apply(cluster.world)["problems"] == [], "the removal of the network", 10)
    assert "swx-" not in n1.sh("ip -br link")


def test_a_bridge_that_the_engine_made_and_does_not_know_is_removed(cluster: Cluster) -> None:
    """Docker 28 leaves it when it cannot write a new network's rules."""
    n1, _ = cluster.nodes
    cluster.world.net(RED)
    cluster.apply()
    n1.sh(f"docker network rm red000.{RED.id} && ip link add sw-red0000000 type bridge")
    cluster.world.nets.clear()
    cluster.apply()
    assert "sw-red" not in n1.sh("ip -br link")


def test_everything_is_back_after_a_power_loss(cluster: Cluster) -> None:
    n1, n2 = cluster.nodes
    net = cluster.world.net(RED)
    cluster.world.service(net, "web", net.address(100))
    here = cluster.world.put(Endpoint("here", net, net.address(11), 1, "a"))
    there = cluster.world.put(Endpoint("there", net, net.address(12), 2, "web"))
    cluster.apply()
    n1.idle(here)
    n2.serve(there)
    n2.host.power_off()
    n2.died()
    cluster.testbed.power_on(n2.host)
    cluster.apply()
    answers = ["there " + here.address]
    wait_until(lambda: n1.get("task.here", "http://web/") == answers, "the container that the engine started again", 60)
    # By address: /run, which had its resolv.conf, is empty. (Tasks get new containers; no engine starts them again.)
    assert n2.get("task.there", f"http://{net.address(100)}/") == [f"there {net.gateway(2)}"]


def test_networks_survive_an_engine_crash(cluster: Cluster) -> None:
    n1, n2 = cluster.nodes
    net = cluster.world.net(RED)
    cluster.world.service(net, "web", net.address(100))
    here = cluster.world.put(Endpoint("here", net, net.address(11), 1, "web"))
    there = cluster.world.put(Endpoint("there", net, net.address(12), 2, "web"))
    cluster.apply()
    n1.serve(here)
    n2.serve(there)
    n1.host.engine.crash()
    new = cluster.world.put(Endpoint("new", net, net.address(13), 2, "a"))
    n1.invalidate()
    assert n1.apply(cluster.world)["problems"] != [], "the engine is down"
    assert n2.apply(cluster.world)["problems"] == []
    n2.idle(new)
    assert {line.split()[0] for line in n2.get("task.new", "http://web/", times=4)} == {"here", "there"}
    cluster.testbed.power_on(n1.host)
    n1.invalidate()
    cluster.apply()
    assert {line.split()[0] for line in n1.get("task.here", "http://web/", times=4)} == {"here", "there"}


def test_changes_by_other_programs_are_repaired(cluster: Cluster) -> None:
    n1, n2 = cluster.nodes
    net = cluster.world.net(RED)
    cluster.world.service(net, "web", net.address(100))
    here = cluster.world.put(Endpoint("here", net, net.address(11), 1, "a"))
    there = cluster.world.put(Endpoint("there", net, net.address(12), 2, "web"))
    cluster.apply()
    n1.invalidate()
    cluster.apply()
    n1.idle(here)
    n2.serve(there)
    device = "swx-red0000000"
    for damage in (
        f"ip neigh flush dev {device} nud permanent; bridge fdb flush dev {device}",
        f"ip addr del {net.address(100)}/32 dev sw-red0000000",
        "nft delete table ip sw_vip; nft delete table ip sw_ing",
        "nft flush chain ip sw_vip prerouting; nft flush chain ip sw_vip prerouting_again",
        "sysctl -qw net.bridge.bridge-nf-call-iptables=0; ip link set sw-red0000000 type bridge nf_call_iptables 0",
    ):
        n1.sh(damage)
        n1.invalidate()
        cluster.apply()
        assert n1.get("task.here", "http://web/") == [f"there {here.address}"], damage
    for damage in (f"del {device}", f"set {device} down", f"set {device} nomaster", "set sw-red0000000 down"):
        n1.sh(f"ip link {damage}")
        cluster.apply()  # as the worker does after every change of an interface
        wait_until(lambda: n1.get("task.here", "http://web/") == [f"there {here.address}"], f"repair of {damage}", 20)
    assert n1.sh("sysctl -n net.bridge.bridge-nf-call-iptables") == "0", "other programs' bridges are left alone"


def test_no_container_may_join_a_network_whose_rules_are_missing(cluster: Cluster) -> None:
    n1, _ = cluster.nodes
    cluster.world.net(RED)
    cluster.apply()
    cluster.world.net(BLUE)
    with n1.failing("nft"):
        assert n1.apply(cluster.world)["problems"]
    assert not n1.ready(BLUE)
    n1.invalidate()
    cluster.apply()
    assert n1.ready(BLUE)


def test_leave_restores_the_kernel_settings_also_after_a_restart_of_the_worker(cluster: Cluster) -> None:
    n1 = cluster.nodes[0]
    cluster.world.net(RED)
    cluster.apply()
    setting = "net.netfilter.nf_conntrack_tcp_be_liberal"
    n1.sh(f"sysctl {setting}=0")
    n1.stop()
    cluster.apply()
    assert n1.sh(f"sysctl -n {setting}") == "1"
    n1.stop()
    cluster.world.nets.clear()
    cluster.apply()
    n1.leave()
    assert n1.sh(f"sysctl -n {setting} net.ipv4.ip_forward").split() == ["0", "1"], "forwarding is the engine's"


def test_plain_containers_are_found_when_their_range_gets_another_gateway(cluster: Cluster) -> None:
    n1 = cluster.nodes[0]
    net = cluster.world.net(RED)
    cluster.world.nodes[3] = "192.0.2.3"
    for node in (2, 3):
        cluster.world.attachable_ranges = {node: net.address(240) + "/28"}
        assert n1.apply(cluster.world)["problems"] == []
        assert mac_of(net.gateway(node)) in n1.sh(f"ip neighbour show {net.address(241)}")

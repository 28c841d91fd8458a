from __future__ import annotations

import itertools
from dataclasses import replace

import pytest
from swarm_api.dispatcher_pb2 import Assignment, NetworkAssignment
from swarm_worker.net.families import IPV6
from swarm_worker.net.overlay import OverlaySpec, Underlay
from swarm_worker.net.plan import TaskView, mac_of, make_plan, reserved_range

from tests.unit.worker.net.assignments import ME, OTHER, endpoint, gateway, network, plan, port, service, task


def test_the_order_of_assignments_makes_no_difference() -> None:
    items = [
        network("red", 1),
        network("blue", 2),
        gateway("red", "10.128.1.2"),
        endpoint("red", "web", 1, "10.128.1.11"),
        endpoint("red", "web", 2, "10.128.1.12", OTHER),
        service("red", "web", "10.128.1.100", "w", "www"),
    ]
    plans = [make_plan(order, ME) for order in itertools.islice(itertools.permutations(items), 0, 720, 37)]
    assert all(one == plans[0] for one in plans)
    assert sorted(plans[0].networks) == ["blue", "red"]


def test_an_earlier_plan_gives_its_unchanged_networks_and_nothing_else() -> None:
    same = [network("red", 1), endpoint("red", "web", 1, "nonsense"), network("blue", 2)]
    before = plan(*same, endpoint("blue", "db", 1, "10.128.2.11"))
    for changed in ([endpoint("blue", "db", 1, "10.128.2.11", serving=False)], []):
        after = make_plan([*same, *changed], ME, before=before)
        assert after == plan(*same, *changed) != before
        assert after.networks["red"] is before.networks["red"]
        assert len(after.refused) == 1


def test_peers_are_the_addresses_on_other_nodes() -> None:
    red = plan(
        network("red", 1),
        gateway("red", "10.128.1.2"),
        endpoint("red", "web", 1, "10.128.1.11"),
        endpoint("red", "web", 2, "10.128.1.12", OTHER, serving=False),
    ).networks["red"]
    assert red.peers == {"10.128.1.2": "192.0.2.2", "10.128.1.12": "192.0.2.2"}
    assert replace(red, node_id=OTHER).peers == {"10.128.1.2": "192.0.2.2", "10.128.1.11": "192.0.2.1"}
    assert red.serving("web") == ("10.128.1.11",)


def test_plain_containers_are_reached_through_their_node() -> None:
    part = "10.128.1.144/28"
    red = plan(network("red", 1), gateway("red", "10.128.1.2", attachable_range=part)).networks["red"]
    found = red.plain_containers()
    assert (len(found), found["10.128.1.144"], found["10.128.1.159"]) == (16, "10.128.1.2", "10.128.1.2")
    assert plan(network("red", 1), gateway("red", "10.128.1.2", attachable_range="10.0.0.0/28")).refused


@pytest.mark.parametrize(("now_on", "before_on", "is_peer"), [(ME, OTHER, False), (OTHER, ME, True)])
def test_the_serving_endpoint_wins_while_an_address_moves(now_on: str, before_on: str, is_peer: bool) -> None:
    red = plan(
        network("red", 1),
        endpoint("red", "web", 1, "10.128.1.11", before_on, serving=False, task="old"),
        endpoint("red", "web", 1, "10.128.1.11", now_on, task="new"),
    ).networks["red"]
    assert ("10.128.1.11" in red.peers) is is_peer


def test_members_of_networks_this_node_is_not_in_are_left_out() -> None:
    assert plan(endpoint("red", "web", 1, "10.128.1.11"), service("red", "web"), gateway("red", "10.128.1.2")) == plan()


def test_ports_lead_to_the_serving_endpoints_in_the_ingress_network() -> None:
    items = [
        network("ing", 2, ingress=True),
        endpoint("ing", "web", 1, "10.128.2.11"),
        endpoint("ing", "web", 2, "10.128.2.12", OTHER),
        endpoint("ing", "web", 3, "10.128.2.13", serving=False),
        endpoint("ing", "db", 1, "10.128.2.14"),
        port("ing", "web", 8080, 80),
        port("ing", "web", 5353, 53, "UDP"),
        port("ing", "web", 9090, 90, mode="HOST"),
    ]
    found = [(p.protocol, p.published_port, p.target_port, p.targets) for p in plan(*items).ports]
    targets = ("10.128.2.11", "10.128.2.12")
    assert found == [("udp", 5353, 53, targets), ("tcp", 8080, 80, targets)]


@pytest.mark.parametrize(
    ("local", "serves_here", "targets", "is_local"),
    [
        ("only", True, ("10.128.2.11",), True),
        ("only", False, (), True),
        ("prefer", True, ("10.128.2.11",), True),
        ("prefer", False, ("10.128.2.12",), False),
        ("off", True, ("10.128.2.11", "10.128.2.12"), False),
    ],
)
def test_a_local_port_leads_to_the_endpoints_on_this_node(
    local: str, serves_here: bool, targets: tuple[str, ...], is_local: bool
) -> None:
    found = plan(
        network("ing", 2, ingress=True),
        endpoint("ing", "web", 1, "10.128.2.11", serving=serves_here),
        endpoint("ing", "web", 2, "10.128.2.12", OTHER),
        port("ing", "web", 8080, 80, local=local),
    ).ports[0]
    assert (found.targets, found.keeps_client_address) == (targets, is_local)


def test_invalid_assignments_are_explained_and_the_rest_is_planned() -> None:
    broken = NetworkAssignment(network_id="bad", subnet="10.128.1.5/24", gateway="10.128.1.1")
    too_small = NetworkAssignment(network_id="small", subnet="10.128.1.0/30", gateway="10.128.1.1")
    made = plan(
        Assignment(key="network/bad", network=broken),
        Assignment(key="network/small", network=too_small),
        network("red", 1, driver_opts={"com.docker.network.driver.mtu": "many"}),
        network("blue", 2),
        endpoint("blue", "web", 1, "10.128.2.300"),
        endpoint("blue", "web", 2, "10.128.2.12"),
    )
    assert sorted(made.networks) == ["blue"]
    assert made.networks["blue"].serving("web") == ("10.128.2.12",)
    assert [sentence.split()[2] for sentence in made.refused] == [
        "endpoint/blue/web1",
        "network/bad",
        "network/red",
        "network/small",
    ]


def test_tasks_are_in_the_plan_with_their_networks_that_are_assigned() -> None:
    joined = (("blue", "10.128.2.11"), ("red", "10.128.1.11"))
    made = plan(network("red", 1), network("blue", 2), task("t1", *joined, ("gone", "10.0.0.1"), dns=["9.9.9.9"]))
    assert made.tasks == (TaskView("t1", joined, ("9.9.9.9",)),)


@pytest.mark.parametrize(
    ("subnet", "reserved"),
    [("10.128.1.0/24", "10.128.1.0/30"), ("10.128.0.0/16", "10.128.0.0/30"), ("10.0.0.16/29", "10.0.0.16/30")],
)
def test_the_first_addresses_of_a_subnet_are_reserved(subnet: str, reserved: str) -> None:
    assert reserved_range(subnet) == reserved


def test_macs_follow_from_addresses() -> None:
    assert mac_of("10.128.1.255") == "02:42:0a:80:01:ff"


def test_no_service_gets_the_clusters_own_ports() -> None:
    own = [port("ing", "thief", 2377, 80), port("ing", "thief", 2378, 80), port("ing", "thief", 4790, 53, "UDP")]
    others = [port("ing", "web", 2377, 53, "UDP"), port("ing", "web", 4790, 80)]
    made = make_plan([network("ing", 2, ingress=True), *own, *others], ME, frozenset({2377, 2378}))
    assert {(item.protocol, item.published_port) for item in made.ports} == {("udp", 2377), ("tcp", 4790)}
    assert [sentence.split()[1] for sentence in made.refused] == ["2377/tcp", "2378/tcp", "4790/udp"]


@pytest.mark.parametrize(("ipv6_subnet", "mtu"), [("", 1150), ("fd00:1::/64", 1280)])
def test_the_path_that_one_node_reports_does_not_take_ipv6_from_the_others(ipv6_subnet: str, mtu: int) -> None:
    made = plan(network("red", 1, ipv6_subnet=ipv6_subnet, path_mtu=1200))
    assert OverlaySpec.of(made.networks["red"], Underlay("192.168.0.1", 2, 1500)).mtu == mtu


def test_addresses_of_nodes_have_the_underlay_s_version_and_no_text() -> None:
    other = gateway("red", "10.10.1.9")
    other.gateway.node_address = "fd00:0::2%}; flush ruleset"
    assert make_plan([network("red", 1), other], ME, underlay=IPV6).other_nodes == {"fd00::2"}
    mixed = plan(network("red", 1), other)
    assert not mixed.other_nodes and "another IP version" in mixed.refused[0]

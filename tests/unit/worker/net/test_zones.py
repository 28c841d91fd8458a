from __future__ import annotations

import json

import pytest
from swarm_api.objects_pb2 import PlainContainer
from swarm_worker.net.dns.names import zones_of
from swarm_worker.net.dns.zones import Verdict, Zones

from tests.unit.worker.net.assignments import OTHER, endpoint, gateway, network, plan, service, task

SHOP, BLOG, PLAIN = "10.128.1.11", "10.128.1.31", "10.128.1.20"  # clients in `red`: of two stacks, and of none


@pytest.fixture
def zones() -> Zones:
    """Two networks, with a task of `shop_web` in both; sent through the file as in reality."""
    made = zones_of(
        plan(
            network("red", 1),
            service("red", "Shop_Web", "10.128.1.100", "web", "front", stack="Shop"),
            service("red", "shop_db", "10.128.1.101", "db", "front", stack="shop"),
            service("red", "blog_web", "10.128.1.102", "web", "db", "example.com", stack="blog"),
            service("red", "blog_mail", "10.128.1.103", "mail", "press", stack="blog"),
            service("red", "rr", "", "front", "shop_web"),
            service("red", "empty", ""),
            service("red", "every", ""),
            service("red", "evil_x", "10.128.1.104", "rr", "mail"),
            endpoint("red", "Shop_Web", 1, SHOP, hostname="Box1"),
            endpoint("red", "Shop_Web", 2, "10.128.1.12", OTHER),
            endpoint("red", "Shop_Web", 2, "10.128.1.14", OTHER, task="its successor"),
            endpoint("red", "Shop_Web", 3, "10.128.1.13", serving=False),
            endpoint("red", "rr", 1, PLAIN),
            endpoint("red", "every", 0, "10.128.1.21"),
            endpoint("red", "blog_web", 1, BLOG, OTHER, hostname="mail"),
            network("blue", 2),
            service("blue", "db", "10.128.2.100"),
            service("blue", "cache", "10.128.2.101"),
            endpoint("blue", "Shop_Web", 1, "10.128.2.11"),
            network("inner", 3, internal=True),
            task("Shop_Web1", ("red", SHOP), ("blue", "10.128.2.11")),
            task("rr1", ("red", PLAIN), dns=["192.0.2.53"]),
            task("in1", ("inner", "10.128.3.11")),
            task("in2", ("inner", "10.128.3.12"), dns=["192.0.2.53", "10.128.3.99", "bogus"]),
        )
    )
    return Zones.from_json(json.loads(made.encode(1)))


def ask(zones: Zones, name: str, client: str = PLAIN) -> list[str] | Verdict:
    found = zones.find(f"{client.rpartition('.')[0]}.1", client, name)
    return sorted(found.addresses) if found.verdict is Verdict.ANSWER else found.verdict


@pytest.mark.parametrize(
    ("name", "addresses"),
    [
        ("shop_web", ["10.128.1.100"]),
        ("tasks.shop_web", [SHOP, "10.128.1.12", "10.128.1.14"]),
        ("rr", [PLAIN]),
        ("tasks.rr", [PLAIN]),
        ("empty", []),
        ("tasks.empty", []),
        ("1.shop_web", [SHOP]),
        ("shop_web.1", [SHOP]),
        ("2.shop_web", ["10.128.1.12", "10.128.1.14"]),  # while it is updated
        ("3.shop_web", []),
        ("node1.every", ["10.128.1.21"]),
        ("every.node1", ["10.128.1.21"]),
        ("web.shop", ["10.128.1.100"]),
        ("tasks.web.shop", [SHOP, "10.128.1.12", "10.128.1.14"]),
        ("1.web.shop", [SHOP]),
        ("web.1.shop", Verdict.FOREIGN),
        ("web.shop.1", [SHOP]),
        ("front.shop", ["10.128.1.100", "10.128.1.101"]),
    ],
)
def test_the_names_of_a_service(zones: Zones, name: str, addresses: list[str] | Verdict) -> None:
    assert ask(zones, name) == addresses


def test_a_stack_finds_its_own_services_first(zones: Zones) -> None:
    assert ask(zones, "web", SHOP) == ["10.128.1.100"]
    assert ask(zones, "web", BLOG) == ["10.128.1.102"]
    assert ask(zones, "db", SHOP) == ["10.128.1.101"], "neither an alias of another stack, nor another network's `db`"
    assert ask(zones, "1.web", BLOG) == [BLOG]


def test_containers_of_a_stack_know_each_other_by_host_name(zones: Zones) -> None:
    assert ask(zones, "box1", SHOP) == ask(zones, "shop_web.1.shop_web1", SHOP) == [SHOP]
    assert ask(zones, "box1", BLOG) is Verdict.UNKNOWN
    assert ask(zones, "mail", BLOG) == ["10.128.1.103"], "a host name takes no name from a service"


def test_services_of_one_stack_may_share_an_alias(zones: Zones) -> None:
    assert ask(zones, "front", SHOP) == ["10.128.1.100", "10.128.1.101"]


def test_a_name_of_another_stack_is_found_if_it_is_the_only_one(zones: Zones) -> None:
    assert ask(zones, "web") is Verdict.UNKNOWN, "two stacks have one: an answer could be the wrong one"
    assert ask(zones, "mail", BLOG) == ["10.128.1.103"]
    assert ask(zones, "mail") is Verdict.UNKNOWN
    assert ask(zones, "press", SHOP) == ["10.128.1.103"]


def test_an_alias_takes_no_name_from_its_owner(zones: Zones) -> None:
    assert ask(zones, "rr") == [PLAIN]
    assert ask(zones, "shop_web") == ["10.128.1.100"]
    assert ask(zones, "example.com", BLOG) == ["10.128.1.102"]
    assert ask(zones, "example.com") is Verdict.FOREIGN, "only for the stack that wants it so"


def test_a_service_named_like_one_of_a_stack_does_not_take_its_name() -> None:
    services = [service("red", "shop_web", "10.128.1.100", stack="shop"), service("red", "web.shop", "10.128.1.66")]
    clients = [service("red", "blog_web", stack="blog"), endpoint("red", "blog_web", 1, BLOG)]
    zones = zones_of(plan(network("red", 1), *services, *clients))
    assert ask(zones, "web.shop", BLOG) == ask(zones, "web.shop") == ["10.128.1.100"]


def test_addresses_have_names(zones: Zones) -> None:
    def owner(address: str) -> str:
        name = ".".join(reversed(address.split(".")))
        return zones.find("10.128.1.1", PLAIN, f"{name}.in-addr.arpa").pointer

    assert owner("10.128.1.12") == "shop_web.2"
    assert owner("10.128.1.13") == "shop_web.3", "also before it serves: it may be a client already"
    assert owner("10.128.1.100") == "shop_web"
    assert owner("10.128.1.77") == ""


def test_a_client_in_two_networks_sees_both(zones: Zones) -> None:
    assert ask(zones, "cache", SHOP) == ask(zones, "cache", "10.128.2.11") == ["10.128.2.101"]
    assert ask(zones, "cache") is Verdict.UNKNOWN


@pytest.mark.parametrize(
    ("name", "verdict"),
    [
        ("nobody", Verdict.UNKNOWN),
        ("tasks.nobody", Verdict.UNKNOWN),
        ("99.1.128.10.in-addr.arpa", Verdict.UNKNOWN),
        ("www.rr", Verdict.FOREIGN),
        ("1.2.0.192.in-addr.arpa", Verdict.FOREIGN),
        ("x.in-addr.arpa", Verdict.FOREIGN),
        ("", Verdict.UNKNOWN),
    ],
)
def test_unknown_and_foreign_names(zones: Zones, name: str, verdict: Verdict) -> None:
    assert ask(zones, name) is verdict


def test_a_service_may_choose_the_servers_for_foreign_names(zones: Zones) -> None:
    assert zones.find("10.128.1.1", PLAIN, "example.com").name_servers == ["192.0.2.53"]
    assert zones.find("10.128.1.1", SHOP, "example.org").name_servers is None


def test_an_internal_network_has_no_way_out_by_dns(zones: Zones) -> None:
    assert ask(zones, "secret.example.com", "10.128.3.11") is Verdict.UNKNOWN
    assert zones.find("10.128.3.1", "10.128.3.12", "example.com").name_servers == ["10.128.3.99"]


def test_nor_is_the_ingress_network_one_for_a_task_that_only_answers_there() -> None:
    routed = task("app", ("inner", "10.128.3.11"), ("ingress", "10.128.4.11"), dns=["192.0.2.53"])
    routed.task.networks[1].inbound_only = True
    zones = zones_of(plan(network("inner", 3, internal=True), network("ingress", 4, ingress=True), routed))
    for net in ("10.128.3", "10.128.4"):
        assert zones.find(f"{net}.1", f"{net}.11", "example.com").verdict is Verdict.UNKNOWN


def test_a_macvlan_network_is_a_way_out_next_to_an_internal_one() -> None:
    zones = zones_of(
        plan(
            network("inner", 3, internal=True),
            network("lan", 4, macvlan=True),
            task("app1", ("inner", "10.128.3.11"), ("lan", "10.128.4.11")),
            task("app2", ("inner", "10.128.3.12"), ("lan", "10.128.4.12"), dns=["192.0.2.53"]),
        )
    )
    assert ask(zones, "example.com", "10.128.3.11") is Verdict.FOREIGN
    assert zones.find("10.128.3.1", "10.128.3.12", "example.com").name_servers == ["192.0.2.53"]


def test_a_client_outside_the_network_is_refused_but_not_the_node_itself(zones: Zones) -> None:
    assert zones.find("10.128.1.1", "10.128.2.9", "rr").verdict is Verdict.REFUSED
    assert ask(zones, "rr", client="10.128.1.1") == [PLAIN]
    assert zones.find("10.128.9.1", "10.128.9.2", "rr").verdict is Verdict.REFUSED


def test_plain_containers_look_up_names_like_a_service_without_a_stack() -> None:
    zones = zones_of(
        plan(
            network("red", 1, attachable=True, attachable_range="10.128.1.128/28"),
            service("red", "shop_web", "10.128.1.100", "web", stack="shop"),
        )
    )
    for name in ("shop_web", "web", "web.shop"):
        assert ask(zones, name, "10.128.1.130") == ["10.128.1.100"]
    assert zones.find("10.128.1.1", "10.128.1.130", "web").is_certain
    assert not zones.find("10.128.1.1", "10.128.1.144", "web").addresses  # of another node


def test_the_resolver_of_another_node_knows_what_it_can_say_for_certain(zones: Zones) -> None:
    """Its client's own resolver may know further networks: a `db` there, or names that do not exist here."""
    assert zones.find("10.128.1.1", BLOG, "web").is_certain
    assert not any(zones.find("10.128.1.1", BLOG, name).is_certain for name in ("rr", "nobody", "example.org"))
    elsewhere = "10.128.1.12"  # a task of the stack `shop` on another node
    assert ask(zones, "web", elsewhere) == ["10.128.1.100"]
    assert ask(zones, "press", elsewhere) is Verdict.UNKNOWN, "its own stack may have one in another network"
    assert all(zones.find("10.128.1.1", SHOP, name).is_certain for name in ("rr", "nobody", "example.org"))


def test_another_nodes_resolver_is_not_certain_of_a_name_that_leaves_its_network():
    leaving = service("red", "shop_db", "10.128.1.101", "db", stack="shop")
    leaving.service.leaving = True
    members = [endpoint("red", "shop_db", 1, "10.128.1.21"), endpoint("red", "shop_web", 1, SHOP, OTHER)]
    zones = zones_of(plan(network("red", 1), leaving, service("red", "shop_web", stack="shop"), *members))
    found = zones.find("10.128.1.1", SHOP, "db")
    assert found.addresses == ["10.128.1.101"]
    assert not found.is_certain


def test_a_plain_container_takes_no_name_or_address_of_others() -> None:
    claims = [
        PlainContainer(address="10.128.1.130", names=["Tool", "web", "db", "example.com"]),
        PlainContainer(address="10.128.1.20", names=["elsewhere"]),
    ]
    made = zones_of(
        plan(
            network("red", 1),
            gateway("red", "10.128.1.2", attachable_range="10.128.1.128/28", plain_containers=claims),
            service("red", "a_web", "10.128.1.20", stack="a"),
            service("red", "a_db", "10.128.1.21", stack="a"),
            service("red", "b_db", "10.128.1.22", stack="b"),
            task("client", ("red", "10.128.1.9")),
        )
    )
    names = ("tool", "web", "db", "example.com", "elsewhere")
    found = [list(made.find("10.128.1.1", "10.128.1.9", name).addresses) for name in names]
    assert found == [["10.128.1.130"], ["10.128.1.20"], [], [], []]
    assert made.find("10.128.1.1", "10.128.1.9", "130.1.128.10.in-addr.arpa").pointer == "tool"


def test_ipv6_addresses_are_from_the_first_shared_network_that_has_them() -> None:
    made = zones_of(
        plan(
            network("red", 1),
            network("six", 2, ipv6_subnet="fd00::/64"),
            service("red", "web", "10.128.1.20"),
            service("six", "web", "10.128.2.20"),
            task("client", ("red", "10.128.1.9"), ("six", "10.128.2.9")),
        )
    )
    assert made.find("10.128.1.1", "10.128.1.9", "web").addresses == ["10.128.1.20"]
    assert made.find("10.128.1.1", "10.128.1.9", "web", ipv6=True).addresses == ["fd00::14"]


@pytest.mark.parametrize(("serving", "answer"), [(False, SHOP), (True, "10.128.1.100")])
def test_the_first_task_finds_itself_by_its_service_s_name(serving: bool, answer: str) -> None:
    db = service("red", "shop_db", "10.128.1.100", "db", stack="shop")
    zones = zones_of(plan(network("red", 1), db, endpoint("red", "shop_db", 1, SHOP, serving=serving)))
    assert ask(zones, "db", SHOP) == [answer]
    assert ask(zones, "shop_db") == ["10.128.1.100"]


@pytest.mark.parametrize(
    ("name", "own_stack", "other_stack"),
    [
        ("1.db", [SHOP], []),
        ("shop_db.1", [SHOP], []),
        ("1.db.shop", [SHOP], []),
        ("box1", [SHOP], Verdict.UNKNOWN),
        ("2.db", ["10.128.1.12"], ["10.128.1.12"]),
        ("box2", ["10.128.1.12"], Verdict.UNKNOWN),
        ("3.db", [], []),
        ("db", ["10.128.1.12"], ["10.128.1.12"]),
        ("tasks.db", ["10.128.1.12"], ["10.128.1.12"]),
        ("all.tasks.db", [SHOP, "10.128.1.12", "10.128.1.13"], ["10.128.1.12"]),
        ("all.tasks.nobody", Verdict.UNKNOWN, Verdict.UNKNOWN),
    ],
)
def test_only_their_own_stack_finds_unready_tasks(name: str, own_stack: object, other_stack: object) -> None:
    first = endpoint("red", "shop_db", 1, SHOP, serving=False, hostname="box1")
    successor = endpoint("red", "shop_db", 2, "10.128.1.13", serving=False, hostname="box2", task="next")
    first.endpoint.unready = successor.endpoint.unready = True
    made = zones_of(
        plan(
            network("red", 1),
            service("red", "shop_db", "", stack="shop"),
            first,
            successor,
            endpoint("red", "shop_db", 2, "10.128.1.12", hostname="box2"),
            endpoint("red", "shop_db", 3, "10.128.1.14", serving=False),
            service("red", "blog_web", stack="blog"),
            endpoint("red", "blog_web", 1, BLOG),
            task("blog_web1", ("red", BLOG)),
        )
    )
    zones = Zones.from_json(json.loads(made.encode(1)))
    assert (ask(zones, name, SHOP), ask(zones, name, BLOG)) == (own_stack, other_stack)


@pytest.mark.parametrize("name", ["db", "tasks.db", "tasks.shop_db"])
def test_only_its_own_service_counts_an_unproven_task_as_a_member(name: str) -> None:
    old, new, web = "10.128.1.12", "10.128.1.13", "10.128.1.14"
    unproven = endpoint("red", "shop_db", 2, new, serving=False)
    unproven.endpoint.unready = unproven.endpoint.unproven = True
    services = service("red", "shop_db", "", stack="shop"), service("red", "shop_web", stack="shop")
    serving = endpoint("red", "shop_db", 1, old), endpoint("red", "shop_web", 1, web)
    zones = Zones.from_json(json.loads(zones_of(plan(network("red", 1), *services, *serving, unproven)).encode(1)))
    assert ask(zones, name, old) == ask(zones, name, new) == [old, new]
    assert ask(zones, name, web) == [old]

"""After random changes, all that a worker derives from its earlier results equals what it derives afresh."""

import json
import random
from pathlib import Path

import pytest
from swarm_api.dispatcher_pb2 import Assignment, SessionMessage
from swarm_api.spec.networks import HOST_NETWORK
from swarm_worker.core.assignments import AssignmentSet, Verdict
from swarm_worker.core.proxy.build import inputs_of
from swarm_worker.core.proxy.build import make_plan as proxy_plan
from swarm_worker.net.dns.names import zones_of
from swarm_worker.net.dns.zones import Zones, ZonesParser
from swarm_worker.net.families import FAMILIES
from swarm_worker.net.firewall.guard import guard
from swarm_worker.net.firewall.ingress import ports
from swarm_worker.net.firewall.virtual_ips import virtual_ips
from swarm_worker.net.overlay import OverlaySpec, Underlay
from swarm_worker.net.plan import NetworkPlan, make_plan
from swarm_worker.tasks.assignments_file import AssignmentsFile

from tests.unit.worker.net.assignments import ME, NODE_ADDRESS, OTHER, endpoint, gateway, network, port, service, task
from tests.unit.worker.test_cost_of_a_change import MACHINE, proxy, route

SUBNETS = {"ingress": 0, "red": 1, "blue": 2, HOST_NETWORK: 3}
SERVICES = ("web", "db")


def any_network(draw: random.Random, name: str) -> Assignment:
    item = network(name, SUBNETS[name], ingress=name == "ingress", encrypted=draw.random() < 0.3)
    item.network.ipv6_subnet = draw.choice(["", f"fd00:{SUBNETS[name]}::/64"])
    item.network.path_mtu = draw.choice([0, 1400])
    item.network.subnet = f"10.128.{SUBNETS[name]}.0/{draw.choice([24, 24, 24, 25, 25, 31])}"  # the last is invalid
    return item


def any_item(draw: random.Random) -> Assignment:
    net, name, node = draw.choice(list(SUBNETS)), draw.choice(SERVICES), draw.choice(list(NODE_ADDRESS))
    prefix = f"10.128.{SUBNETS[net]}"
    address = f"{prefix}.{draw.randrange(10, 16)}"
    slot = draw.randint(4, 5) if net == HOST_NETWORK else draw.randint(1, 3)  # such tasks are in no other network
    member = endpoint(net, name, slot, address, node, serving=draw.random() < 0.7)
    member.endpoint.unready = not member.endpoint.serving and draw.random() < 0.5
    if draw.random() < 0.05:
        member.endpoint.address = "no address"
    if draw.random() < 0.05:
        member.key, member.endpoint.task_id = "endpoint/in-any-network", "moving"
    part = draw.choice([64, 192])  # one is outside of a /25
    plain = [{"address": f"{prefix}.{part + 1}", "names": [draw.choice(SERVICES) + "-tool"]}]
    choices = [
        *[member] * 6,
        any_network(draw, draw.choice(["ingress", "red", "blue"])),
        gateway(
            net, f"{prefix}.{draw.randint(1, 3)}", node, attachable_range=f"{prefix}.{part}/30", plain_containers=plain
        ),
        service(net, name, draw.choice(["", f"{prefix}.{100 + SERVICES.index(name)}"]), draw.choice(["a", "b"])),
        task(name, (net, address)),
        draw.choice([port("ingress", name, 8080, 80), route(name, draw.choice(["", "/api"])), proxy()]),
        Assignment(key="secret/one", secret={}),
    ]
    return draw.choice(choices)


def derived_from(plan: NetworkPlan, underlay: Underlay) -> list[object]:
    in_families = [plan.of_family(family) for family in FAMILIES]
    specs = [OverlaySpec.of(view, underlay) for view in plan.networks.values()]
    return [
        *in_families,
        *map(virtual_ips, in_families),
        *map(ports, in_families),
        guard(plan, 4790, frozenset()),
        *((spec, spec.entries) for spec in specs),
        zones_of(plan).encode(1),
    ]


def by_key(items: object) -> dict[str, Assignment]:
    return {item.key: item for item in items}


@pytest.mark.parametrize("seed", range(4))
def test_reusing_earlier_results_changes_nothing(seed: int, tmp_path: Path) -> None:
    draw = random.Random(seed)
    held, file, parser = AssignmentSet(), AssignmentsFile(tmp_path), ZonesParser()
    wanted = by_key([proxy(), *(any_network(draw, name) for name in ("ingress", "red", "blue"))])
    plan = of_proxy = proxy_inputs = None
    for sequence in range(1, 200):
        removed = [key for key in wanted if draw.random() < 0.015]
        added = [any_item(draw) for _ in range(draw.randrange(4))]
        wanted = {key: item for key, item in wanted.items() if key not in removed} | by_key(added)
        message = SessionMessage(sequence=sequence, set=added, removed=removed)
        if sequence == 1 or draw.random() < 0.05:
            message = SessionMessage(sequence=sequence, set=wanted.values(), full=True)
        assert held.apply(message) is Verdict.APPLIED
        if draw.random() < 0.2:
            continue  # a busy worker takes several messages at once
        afresh = draw.sample(list(wanted.values()), len(wanted))
        underlay = Underlay("", 0, draw.choice([1500, 1500, 9000]))

        plan = make_plan(held.grouped(), ME, before=plan)
        fresh_plan = make_plan(afresh, ME)
        assert derived_from(plan, underlay) == derived_from(fresh_plan, underlay)

        text = zones_of(plan).encode(1)
        assert Zones.from_json(parser.parse(text)).networks == Zones.from_json(json.loads(text)).networks

        if inputs_of(held.grouped()) != proxy_inputs:
            proxy_inputs = inputs_of(held.grouped())
            of_proxy = proxy_plan(proxy_inputs, MACHINE, before=of_proxy)
        assert of_proxy == proxy_plan(afresh, MACHINE)

        file.save(held.saved_without_members(), held.grouped().encoded_members())
        assert by_key(file.load().set) == by_key(item for item in afresh if not item.HasField("secret"))
        of_task = {item.key for item in afresh if item.endpoint.task_id == "web1"}
        assert len(held.grouped().endpoints_of({"web1", "web"})) == len(of_task)


def test_a_change_in_one_network_leaves_what_the_others_have() -> None:
    held, parser, underlay = AssignmentSet(), ZonesParser(), Underlay("", 0, 1500)
    items = [network("ingress", 0, ingress=True), endpoint("ingress", "web", 1, "10.128.0.9", OTHER), network("red", 1)]
    items.append(service("red", "web"))
    held.apply(SessionMessage(full=True, set=[*items, proxy(), route("web")]))
    before = make_plan(held.grouped(), ME)
    held.apply(SessionMessage(sequence=1, set=[endpoint("red", "web", 1, "10.128.1.9", OTHER)]))
    after = make_plan(held.grouped(), ME, before=before)

    def results(plan: NetworkPlan, name: str) -> list[object]:
        view, zones = plan.networks[name], zones_of(plan)
        parsed = parser.parse(zones.encode(1))["networks"]
        return [view, OverlaySpec.of(view, underlay), zones.networks[name], parsed[name]]

    for name, is_kept in (("ingress", True), ("red", False)):
        pairs = zip(results(before, name), results(after, name), strict=True)
        assert [old is new for old, new in pairs] == [is_kept] * 4
    assert inputs_of(before.source) == inputs_of(after.source)


def test_an_assignment_that_is_changed_in_place_is_planned_again() -> None:
    items = [network("red", 1), endpoint("red", "web", 1, "10.128.1.9", OTHER)]
    before = make_plan(items, ME)
    items[1].endpoint.address = "10.128.1.10"
    assert make_plan(items, ME, before=before).networks["red"].serving("web") == ("10.128.1.10",)


def test_a_resolver_reads_the_zones_of_a_worker_that_writes_one_line() -> None:
    zones = zones_of(make_plan([network("red", 1), service("red", "web", "10.128.1.100")], ME))
    line = json.dumps(json.loads(zones.encode(1)))
    assert Zones.from_json(ZonesParser().parse(line)).networks == zones.networks

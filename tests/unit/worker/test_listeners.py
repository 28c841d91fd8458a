"""What a node concludes from a task's listeners, and what its probes find on real sockets."""

import asyncio
import socket
from collections import Counter

import pytest
from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.node_readings_pb2 import ProbeRoutesRequest, ProbeRoutesResponse
from swarm_api.objects_pb2 import ImagePort
from swarm_api.routing_pb2 import Route
from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.core.listeners import Listener, image_port, redirections
from swarm_worker.core.proxy.counters import Counts, RouteCounters
from swarm_worker.core.proxy.forward_auth import question_of
from swarm_worker.core.proxy.plan import Server
from swarm_worker.node.route_probes import RouteProbes

INGRESS, FRONT, BACK = "10.0.0.5", "10.1.0.5", "10.2.0.5"


@pytest.mark.parametrize(
    ("exposed", "open_ports", "steady_s", "expected"),
    [
        ([], [3000], 9, (0, 0)),
        ([80, 2019], [2019], 9, (0, 0)),
        ([22, 3000], [22], 9, (3000, 0)),
        ([3000, 9090], [9090], 9, (3000, 0)),
        ([9000], [9000], 1, (9000, 0)),
        ([9000], [9000], 9, (9000, 9000)),
        ([9000], [80, 9000], 0, (9000, 80)),
    ],
)
def test_the_lowest_exposed_port_counts_unless_the_task_uses_80(exposed, open_ports, steady_s, expected):
    found = image_port(ImagePort(), exposed, [Listener("::", port) for port in open_ports], steady_s)
    assert (found.exposed, found.confirmed) == expected


def test_a_site_on_80_never_falls_back_to_an_inner_port():
    known = ImagePort(exposed=9000, confirmed=80)
    assert image_port(known, [9000], [Listener("::", 9000)], 100) == known


@pytest.mark.parametrize(
    ("hosts", "expected"),
    [
        ([FRONT], {INGRESS: FRONT}),
        ([INGRESS], {FRONT: INGRESS, BACK: INGRESS}),
        ([INGRESS, FRONT], {}),
        (["127.0.0.1"], {}),
        (["::", FRONT], {}),
    ],
)
def test_only_the_ingress_network_is_bridged(hosts, expected):
    found = redirections([Listener(host, 3000) for host in hosts], INGRESS, [FRONT, BACK])
    assert found == {(host, 3000): to for host, to in expected.items()}


async def test_probes_tell_failures_apart_and_go_only_to_the_proxys_targets():
    server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0)
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        listening, closed = (f"127.0.0.1:{bound.getsockname()[1]}" for bound in (server.sockets[0], unused))
        assignments = AssignmentSet()
        for name, protocol in (("plain", Route.PROTOCOL_HTTP), ("tls", Route.PROTOCOL_HTTPS)):
            assignments.items[f"route/{name}"] = Assignment(
                route={"id": name, "route": Route(hosts=["*.test"], protocol=protocol)}
            )
        good, bad = Server(listening, 1, "a"), Server(closed, 1, "b")
        probes = RouteProbes(
            assignments, lambda: {"plain": {"a": good, "b": bad}, "tls": {"a": good}}, RouteCounters(), {}.get
        )
        targets = [{"route_id": name, "address": to} for name in ("plain", "tls") for to in (listening, closed)]
        async with server:
            answer = await probes.ProbeRoutes(ProbeRoutesRequest(targets=targets))
    names = [ProbeRoutesResponse.Outcome.Name(outcome).removeprefix("OUTCOME_") for outcome in answer.outcomes]
    assert names == ["REACHED", "REFUSED", "NO_TLS", "NOT_LOADED"]


async def test_probes_reach_the_authentication_service_with_its_protocol():
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0) as server:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        item = Assignment(route={"auth_service_id": "gate", "route": {"forward_auth": {"address": "https://gate"}}})
        assignments = AssignmentSet()
        assignments.items["route/site"] = item
        servers = {question_of(item.route).service.id: {"a": Server(address, 1, "a")}}
        probes = RouteProbes(assignments, lambda: servers, RouteCounters(), {}.get)
        answer = await probes.ProbeRoutes(ProbeRoutesRequest(targets=[{"route_id": "site", "address": address}]))
    assert answer.outcomes == [ProbeRoutesResponse.OUTCOME_NO_TLS]


async def test_each_request_is_reported_once():
    counters = RouteCounters()
    probes = RouteProbes(AssignmentSet(), dict, counters, {}.get)
    for _ in range(2):
        counters.add({}, {"shop": Counts(Counter({"2xx": 1, "5xx": 2}))})
        answer = await probes.ProbeRoutes(ProbeRoutesRequest())
        assert (answer.requests, answer.errors) == ({"shop": 3}, {"shop": 2})


async def test_a_request_counts_when_it_comes_and_its_error_when_it_ends():
    counters = RouteCounters()
    probes = RouteProbes(AssignmentSet(), dict, counters, {}.get)
    came, ended = {"shop": Counts(Counter({"5xx": 1}), arrivals=9)}, {"shop": Counts(Counter({"5xx": 3}), arrivals=9)}
    told = []
    for before, now in (({}, came), (came, ended)):
        counters.add(before, now)
        answer = await probes.ProbeRoutes(ProbeRoutesRequest())
        told.append((dict(answer.requests), dict(answer.errors)))
    assert told == [({"shop": 9}, {"shop": 1}), ({"shop": 0}, {"shop": 2})]

"""Who reads the requests to which routes, and what the overview and `doctor` say of routes."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing

import pytest
from swarm_api.checks import check_list
from swarm_api.containers_pb2 import LogRead, LogSelection, ReadLogsRequest, RouteSelection
from swarm_api.doctor_pb2 import Check
from swarm_api.readings_pb2 import WatchUsageHistoryRequest
from swarm_manager.core.certificates.needs import SECRET, blank_certificate
from swarm_manager.core.overview.route_checks import dns_checks, proxy_checks, route_checks
from swarm_manager.core.overview.route_problems import route_problems
from swarm_manager.core.overview.route_status import route_statuses
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import BadRequestError, DeniedError, NotFoundError
from swarm_manager.http.cluster import ClusterCollector
from swarm_manager.relay.logs import LogCall
from swarm_manager.relay.route_logs import RouteLogs
from swarm_manager.relay.usage_subject import subject_of
from swarm_manager.rpc import auth

from tests.unit.manager.stores import MemoryStore
from tests.unit.manager.test_permitted import person, role, store  # noqa: F401 - a fixture


@pytest.fixture
def routed(store: MemoryStore) -> MemoryStore:  # noqa: F811 - pytest's way
    """The shop has a route, and the blog one that is closed."""
    for service in map(copy_of, store.snapshot.services.values()):
        namespace = service.spec.annotations.name.partition("_")[0]
        route = service.spec.routes.add(hosts=[f"{namespace}.test"], port=80)
        if namespace == "blog":
            route.basic_auth.secret = "blog_missing"
        store.put(service)
    store.put(role("looks", "get service,task,node *"), person("carl", "looks"))
    return store


def route_id(state: MemoryStore, host: str) -> str:
    return next(route.id for route in route_table(state.snapshot).routes.values() if host in route.route.hosts)


def select(state: MemoryStore, who: str, *names: str, requests=None) -> RouteLogs:
    auth.set_caller(auth.Caller(auth.USER, who, fingerprint=f"of {who}"), "ReadRouteLogs")
    return RouteLogs(state.snapshot, LogSelection(routes=RouteSelection(names=names, requests=requests)))


class EchoingNodes:
    """Nodes that answer with what they were asked."""

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes, None]:
        del node_id, method, over
        yield await anext(requests)


async def test_users_read_only_the_requests_of_their_namespaces(routed: MemoryStore) -> None:
    assert len(select(routed, "alice").route_ids) == 2
    assert select(routed, "vera").route_ids == [route_id(routed, "shop.test")]
    with pytest.raises(NotFoundError):
        select(routed, "vera", "blog.test")
    with pytest.raises(NotFoundError):
        subject_of(routed.snapshot, WatchUsageHistoryRequest(route=route_id(routed, "blog.test")), 0)
    with pytest.raises(DeniedError):
        select(routed, "carl", "shop.test")


async def test_the_manager_chooses_the_routes_that_a_node_is_asked_for(routed: MemoryStore) -> None:
    async def requests() -> AsyncIterator[ReadLogsRequest]:
        owners = {route_id(routed, "shop.test"): "its earlier service"}
        yield ReadLogsRequest(
            read=LogRead(log="n1/proxy", route_ids=[route_id(routed, "blog.test")], route_owners=owners)
        )
        await asyncio.Event().wait()

    async with aclosing(LogCall(routed, EchoingNodes(), select(routed, "vera")).answers(requests())) as answers:
        _, asked = await anext(answers), await anext(answers)
    assert isinstance(asked, bytes)
    assert ReadLogsRequest.FromString(asked).read.route_ids == [route_id(routed, "shop.test")]
    shop = route_table(routed.snapshot).routes[route_id(routed, "shop.test")]
    assert ReadLogsRequest.FromString(asked).read.route_owners == {shop.id: shop.service_id}


def test_the_manager_checks_the_filter_and_gives_it_to_the_nodes(routed: MemoryStore) -> None:
    read = LogRead()
    select(routed, "vera", requests={"statuses": ["5XX"], "slower": {"seconds": 1}}).restrict(read)
    assert (read.requests.statuses, read.requests.slower.seconds) == (["5xx"], 1)
    for wrong in ({"statuses": ["5"]}, {"statuses": [""]}, {"slower": {"seconds": -1}}):
        with pytest.raises(BadRequestError):
            select(routed, "vera", requests=wrong)


def test_a_cluster_without_routes_hears_nothing_of_them(store: MemoryStore) -> None:  # noqa: F811
    assert [*route_problems(store.snapshot, 0), *proxy_checks(store.snapshot, "n1")] == []


def test_a_closed_route_is_a_problem_of_its_service(routed: MemoryStore) -> None:
    ((problem, scope),) = route_problems(routed.snapshot, 0)
    assert (problem.title, scope.name) == ("https://blog.test is not served", "blog_service")
    checks = route_checks(route_statuses(routed.snapshot, 0))
    assert [check.result for check in checks if "blog_missing" in check.finding] == [Check.RESULT_FAILURE]


def test_a_failing_proxy_is_a_problem_of_its_node(routed: MemoryStore) -> None:
    node = copy_of(routed.snapshot.nodes["n1"])
    node.description.proxy_problem = "Port 80 is taken."
    routed.put(node)
    assert [problem.reason for problem, _ in route_problems(routed.snapshot, 0) if problem.node_id] == [
        "Port 80 is taken."
    ]
    assert [check.result for check in proxy_checks(routed.snapshot, "n1")] == [Check.RESULT_FAILURE]


def test_doctor_names_the_hosts_that_lead_elsewhere(routed: MemoryStore) -> None:
    own = routed.snapshot.nodes["n1"].status.address
    resolved = {"good": [own], "mixed": [own, "192.0.2.9"], "unknown": [], "slow": None}
    mixed, unknown, slow = check_list("routes", dns_checks(routed.snapshot, resolved)).checks
    assert mixed.finding.startswith("mixed points to 192.0.2.9, which")
    assert unknown.finding.startswith("unknown does not resolve")
    assert slow.finding.startswith("slow was not resolved in time")


def test_the_certificates_of_routed_hosts_have_metrics_and_problems(routed: MemoryStore) -> None:
    for certificate in map(blank_certificate, ("shop.test", "gone.test")):
        certificate.needed = certificate.shown = SECRET
        certificate.secret.ends_s, certificate.secret_problem = 1000, "It expires soon."
        routed.put(certificate)
    (expiry,) = (metric for metric in ClusterCollector(routed).collect() if metric and "expiry" in metric.name)
    assert [(sample.labels["host"], sample.value) for sample in expiry.samples] == [("shop.test", 1000)]
    reasons = {problem.id: problem.reason for problem, _ in route_problems(routed.snapshot, 0)}
    assert reasons["route_certificate/shop.test"] == "It expires soon."

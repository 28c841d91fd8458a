"""What conditions and rules without a host mean for the route table, for tasks and for warnings."""

import pytest
from swarm_api.routing._precedence import hidden_routes
from swarm_api.routing_pb2 import Route, RouteAssignment, RoutingConfig
from swarm_api.syntax.routes import parse_route
from swarm_manager.core.routes.foreign_guards import foreign_guard_warnings

from tests.unit.core.simulated import service_spec
from tests.unit.core.test_routes import HOST, USER, configure, labelled, routed, running, sent

GET = "Method(`GET`)"


@pytest.mark.parametrize(
    ("first", "second", "is_hidden"),
    [
        ({}, {"path": "/a"}, True),
        ({"path": "/a"}, {"path": "/a", "path_match": Route.PATH_MATCH_PREFIX}, False),
        ({}, {"hosts": [HOST, "other.test"]}, False),
        ({}, {"schemes": Route.SCHEMES_BOTH}, False),
        ({}, {"conditions": [GET]}, True),
        ({"conditions": [GET]}, {}, False),
        ({"conditions": [GET]}, {"conditions": ["Query(`a`, `b`)", GET]}, True),
    ],
)
def test_a_route_is_hidden_if_no_request_is_left_for_it(first, second, is_hidden):
    routes = [
        RouteAssignment(id="first", route={"hosts": [HOST], "priority": 1} | first),
        RouteAssignment(id="second", route={"hosts": [HOST]} | second),
    ]
    assert hidden_routes(routes) == ({"second": "first"} if is_hidden else {})


@pytest.mark.parametrize(
    "text", ["GET", "Header(`a`)", "Path(`a`)", "PathRegexp(`(`)", "ClientIP(`a`)", f"{GET}||{GET}"]
)
def test_a_wrong_condition_is_refused(text):
    with pytest.raises(ValueError, match=r"condition|pattern|address"):
        parse_route(f"{HOST},conditions={text}")


def test_a_rule_without_a_host_follows_the_hosts_of_its_namespace():
    guard = service_spec("shop_admin")
    guard.annotations.labels["traefik.http.routers.admin.rule"] = "PathPrefix(`/admin`)"
    guard.annotations.labels["traefik.http.routers.admin.middlewares"] = "staff"
    guard.annotations.labels["traefik.http.middlewares.staff.basicauth.users"] = USER
    swarm = running()
    configure(swarm, RoutingConfig(read_labels=True))
    for spec in (guard, labelled("shop_web"), labelled("blog_web", "blog.test")):
        swarm.create(spec)
        swarm.run()
    view = swarm.snapshot
    assert [item.route.hosts for item in sent(swarm) if item.service == "shop_admin"] == [[HOST]]
    assert [len(task.networks) for task in view.tasks.values()] == [1, 1, 1]
    warned = (service for service in view.services.values() if any(foreign_guard_warnings(view, service)))
    assert {service.spec.annotations.name for service in warned} == {"shop_admin", "blog_web"}


def test_a_guard_with_conditions_stays_while_its_release_serves():
    old, new = routed("web", replicas=2), routed("web", replicas=2)
    old.routes.add(hosts=[HOST], conditions=[GET]).basic_auth.users.append(USER)
    new.task.container.image = "app:2"
    swarm = running(old)
    for worker in swarm.workers.values():
        worker.stuck.add("app:2")
    swarm.set_spec("web", new)
    assert [item.route.conditions for item in sent(swarm) if item.route.basic_auth.users] == [[GET]]

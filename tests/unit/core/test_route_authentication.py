"""Which service a route with forward authentication asks, and when the route is closed."""

import pytest
from swarm_api.kinds import name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.routing.labels import read_labels
from swarm_api.routing_pb2 import ForwardAuth, RoutingConfig
from swarm_api.syntax.routes import parse_route, route_text
from swarm_manager.core.overview.route_status import route_statuses
from swarm_manager.core.routes.joined import join
from swarm_manager.core.routes.table import route_table

from tests.unit.core.simulated import service_spec
from tests.unit.core.test_routes import configure, labelled, routed, running, sent

MIDDLEWARE = "traefik.http.middlewares.login.forwardauth."


def member(spec, *networks):
    spec.annotations.labels[STACK_LABEL] = spec.annotations.name.partition("_")[0]
    for network in networks:
        spec.task.networks.add(target=network)
    return spec


def defining(spec, **options):
    options = {"address": "http://server:9000/verify"} | options
    spec.annotations.labels.update({MIDDLEWARE + key: value for key, value in options.items()})
    return spec


def using(name="shop_web", middlewares="login@docker"):
    spec = labelled(name)
    spec.annotations.labels["traefik.http.routers.site.middlewares"] = middlewares
    return spec


def asking(host):
    spec = routed("shop_web")
    spec.routes[0].forward_auth.address = f"http://{host}:9000/"
    return spec


@pytest.fixture
def swarm():
    cluster = running()
    configure(cluster, RoutingConfig(read_labels=True))
    return cluster


@pytest.fixture
def shared(swarm):
    return swarm.add_network("shared")


def outcome(swarm, *specs):
    """Create the services. Return the name of the one that shop_web asks, or why no request passes."""
    for spec in specs:
        swarm.create(spec)
    swarm.run(60)
    (assigned,) = (one for one in sent(swarm) if one.service == "shop_web")
    (status,) = route_statuses(swarm.snapshot, 0, lambda route: route.service == "shop_web")
    assert assigned.closed != bool(assigned.auth_service_id)
    if status.judgement.state == "closed":
        return status.judgement.reason
    return name_of(swarm.snapshot.services[assigned.auth_service_id])


def test_a_running_service_of_the_stack_needs_no_route_to_be_asked(swarm):
    swarm.create(member(service_spec("shop_server")))
    swarm.run()
    assert outcome(swarm, member(asking("server"))) == "shop_server"


def test_the_service_is_asked_until_the_tasks_that_relied_on_it_are_gone(swarm):
    outcome(swarm, member(service_spec("shop_server")), member(asking("server")))
    spec = member(routed("shop_web"))
    spec.task.container.image = "app:2"
    swarm.set_spec("shop_web", spec)
    assert [bool(route.auth_service_id) for route in route_table(swarm.snapshot).routes.values()] == [True]
    swarm.run(120)
    assert [(route.auth_service_id, route.closed) for route in sent(swarm)] == [("", False)]


def test_the_status_says_that_the_service_is_missing_or_down(swarm):
    assert "server is no service of its stack" in outcome(swarm, member(asking("server")))
    assert "No task of its authentication service" in outcome(swarm, member(service_spec("shop_server", replicas=0)))


def test_the_middleware_of_another_stack_means_the_service_of_that_stack(swarm, shared):
    assert "not defined" in outcome(swarm, member(using(), shared), member(service_spec("shop_server"), shared))
    assert "not defined" in outcome(swarm, member(defining(service_spec("far_server"))))
    assert outcome(swarm, member(defining(service_spec("sso_server")), shared)) == "sso_server"
    assert "several definitions" in outcome(swarm, member(defining(service_spec("rival_server")), shared))
    assert outcome(swarm, member(defining(service_spec("shop_own")))) == "shop_server"


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("near.sso", "sso_near"),
        ("near", "is no service"),
        ("sso_far", "is no service"),
        ("127.0.0.1", "is no service"),
        ("sso_db", "until it has a route"),
    ],
)
def test_a_route_asks_only_what_its_containers_could_call(swarm, shared, host, expected):
    near, far = member(routed("sso_near", "near.test"), shared), member(routed("sso_far", "far.test"))
    assert expected in outcome(swarm, near, far, member(service_spec("sso_db"), shared), member(asking(host), shared))


@pytest.mark.parametrize(
    ("expression", "names"),
    [("^X-", ["X-*"]), ("(?i)^X-(User|Auth-.*)$", ["X-User", "X-Auth-*"]), ("^A$|Auth", ["A", "*Auth*"]), ("X.Y", [])],
)
def test_an_expression_for_headers_is_translated_or_closes_the_route(expression, names):
    (found,) = read_labels(defining(using(), authResponseHeadersRegex=expression)).routes
    assert (found.route.forward_auth.identity_headers, bool(found.closed)) == (names, not names)


@pytest.mark.parametrize("options", [{"forwardBody": "true"}, {"tls.ca": "x"}, {"address": "http://a:b@server/"}])
def test_what_the_proxy_cannot_ask_closes_the_route(options):
    assert read_labels(defining(using(), **options)).routes[0].closed


def test_a_header_that_is_cleared_before_the_question_still_comes_from_the_service():
    spec = defining(using(middlewares="clear,login"), authResponseHeaders="Remote-User")
    spec.annotations.labels["traefik.http.middlewares.clear.headers.customRequestHeaders.Remote-User"] = ""
    route = read_labels(spec).routes[0].route
    assert (route.request_headers, route.forward_auth.set_headers) == ({}, {"remote-user": ""})


def test_caddy_and_the_flag_say_the_same():
    spec = service_spec("web")
    labels = {"": "server:9091", ".uri": "/verify", ".copy_headers": "Remote-User"}
    spec.annotations.labels.update({f"caddy.forward_auth{key}": value for key, value in labels.items()})
    spec.annotations.labels.update({"caddy": "a.test", "caddy.reverse_proxy": "{{upstreams}}"})
    flag = parse_route("a.test,forward_auth=http://server:9091/verify,forward_auth.identity_headers=Remote-User")
    expected = ForwardAuth(address="http://server:9091/verify", identity_headers=["Remote-User"])
    assert read_labels(spec).routes[0].route.forward_auth == flag.forward_auth == expected
    assert parse_route(route_text(flag)) == flag


@pytest.mark.parametrize("entry", ["", ",allowed_addresses=::1", ":9000"])
@pytest.mark.parametrize("logins", [[], [{"address": "nowhere"}], [{}, {"address": "http://other/"}]])
def test_no_entry_opens_a_route_whose_login_is_gone_or_broken(entry, logins):
    labels = read_labels(using(), [defining(service_spec("sso_server"), **options) for options in logins]).routes
    joined = join([parse_route(labels[0].route.hosts[0] + entry)], labels, may_add=True)
    assert not joined.entries
    assert [bool(label.closed) for label in joined.labels] == [True]


def test_a_login_for_other_stacks_is_warned_of_only_if_they_cannot_use_it():
    assert not read_labels(defining(service_spec("sso_server"), authResponseHeaders="Remote-User")).warnings
    (warning,) = read_labels(defining(service_spec("sso_server"), forwardBody="true")).warnings
    assert warning.startswith("The middleware login closes the routes that use it")

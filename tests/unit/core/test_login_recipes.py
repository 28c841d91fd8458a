"""An application and its login in two stacks, with the labels that are customary for Traefik."""

import contextvars
from functools import partial

import pytest
from swarm_api.node_readings_pb2 import ProbeRoutesResponse
from swarm_api.routing.labels import read_labels
from swarm_api.syntax.routes import parse_route, route_text
from swarm_manager.control.checks.route_checks import _refuse_new_conflicts
from swarm_manager.core.overview.route_faults import measured_fault
from swarm_manager.core.overview.route_status import route_statuses
from swarm_manager.core.overview.targets_to_probe import targets_to_probe
from swarm_manager.core.routes.probes import Probes
from swarm_manager.core.routes.table import route_table
from swarm_manager.errors import RefusedError
from swarm_manager.rpc import auth

from tests.unit.core import test_route_authentication
from tests.unit.core.simulated import service_spec
from tests.unit.core.test_route_authentication import asking, defining, member, outcome, using
from tests.unit.core.test_routes import HOST, routed, sent

swarm, shared = test_route_authentication.swarm, test_route_authentication.shared

ERRORS = {
    "middlewares.page.errors.status": "401-403",
    "middlewares.page.errors.service": "login",
    "middlewares.page.errors.query": "/oauth2/sign_in?rd={url}",
    "middlewares.page.errors.statusRewrites.401": "302",
}


def with_labels(spec, labels):
    spec.annotations.labels.update({f"traefik.http.{key}": value for key, value in labels.items()})
    return spec


def login(network, rule=f"Host(`{HOST}`, `login.test`) && PathPrefix(`/oauth2/`)"):
    spec = defining(service_spec("sso_server"), address="https://login.test/oauth2/auth")
    labels = {"routers.login.rule": rule, "services.login.loadbalancer.server.port": "4180"}
    return member(with_labels(spec, labels | ERRORS), network)


@pytest.mark.parametrize("order", [list, reversed])
def test_the_login_has_a_path_on_the_host_of_the_application(swarm, shared, order):
    for spec in order([login(shared), member(using(middlewares="page,login"), shared)]):
        swarm.create(spec)
        swarm.run(5)
    assert not route_table(swarm.snapshot).conflicts
    assert outcome(swarm) == "sso_server"
    (route,) = (one.route for one in sent(swarm) if one.auth_service_id)
    assert route.forward_auth.address == "http://login.test:4180/oauth2/auth"
    assert route.forward_auth.sign_in_statuses == ["401:302", "403"]
    assert parse_route(route_text(route)) == route


def test_an_outpost_needs_no_host_of_its_own(swarm, shared):
    outpost = defining(service_spec("sso_server"), address="http://server:9000/outpost.goauthentik.io/auth/traefik")
    with_labels(outpost, {"routers.outpost.rule": f"Host(`{HOST}`) && PathPrefix(`/outpost.goauthentik.io/`)"})
    outpost.annotations.labels["traefik.port"] = "9000"
    assert outcome(swarm, member(outpost, shared), member(using(), shared)) == "sso_server"
    assert [(one.route.hosts, one.closed) for one in sent(swarm)] == [([HOST], False)] * 2


def test_a_rule_for_all_hosts_does_not_follow_the_guest(swarm, shared):
    fallback = with_labels(service_spec("sso_fallback"), {"routers.rest.rule": "PathPrefix(`/`)"})
    swarm.create(member(fallback))
    swarm.create(login(shared))
    swarm.run(5)
    assert outcome(swarm, member(using(), shared)) == "sso_server"
    assert not route_table(swarm.snapshot).conflicts
    assert [one.route.hosts for one in sent(swarm) if one.service == "sso_fallback"] == [["login.test"]]


def test_only_the_asked_service_is_a_guest_and_only_with_a_path(swarm, shared):
    outcome(swarm, member(using(), shared))
    other = with_labels(service_spec("sso_other"), {"routers.other.rule": f"Host(`{HOST}`) && PathPrefix(`/x`)"})
    outcome(swarm, login(shared, f"Host(`{HOST}`, `login.test`)"), member(other, shared))
    assert {conflict.loser.service for conflict in route_table(swarm.snapshot).conflicts} == {"sso_server", "sso_other"}


def test_the_guard_of_a_public_address_is_not_skipped(swarm, shared):
    guard = {"routers.login.middlewares": "lan", "middlewares.lan.ipallowlist.sourcerange": "10.0.0.0/8"}
    guarded = with_labels(login(shared, "Host(`login.test`)"), guard)
    assert "does more than forward" in outcome(swarm, guarded, member(using(), shared))


def test_the_errors_of_another_stack_do_not_pass_for_a_missing_guard(swarm, shared):
    specs = login(shared, "Host(`login.test`)"), member(using(middlewares="page"), shared)
    assert "only before its forwardauth" in outcome(swarm, *specs)


@pytest.mark.parametrize(("order", "query"), [("page,login", "/{status}.html"), ("login,page", "/oauth2/sign_in")])
def test_other_error_pages_have_no_effect(order, query):
    spec = defining(using(middlewares=order), address="http://server/oauth2/auth")
    (found,) = read_labels(with_labels(spec, ERRORS | {"middlewares.page.errors.query": query})).routes
    assert (found.closed, found.route.forward_auth.sign_in_page) == ("", "")


def test_a_namesake_outside_the_stack_is_not_asked(swarm, shared):
    loner = routed("server", "loner.test")
    loner.task.networks.add(target=shared)
    namesake = member(routed("blog_server", "blog.test"), shared)
    assert "is no service" in outcome(swarm, loner, namesake, member(defining(using()), shared))


def test_a_wrong_port_of_the_login_shows_in_the_status(swarm):
    outcome(swarm, member(service_spec("shop_server")), member(asking("server")))
    probes = Probes()
    probes.follow(*targets_to_probe(swarm.snapshot).values(), ["n1", "n2"], 0)
    for target, evidence in probes.evidence.items():
        found = "OUTCOME_REFUSED" if target.address.endswith(":9000") else "OUTCOME_REACHED"
        for node_id in ("n1", "n2"):
            evidence.note(node_id, ProbeRoutesResponse.Outcome.Value(found), 1)
        evidence.listeners = ["0.0.0.0:9091"]
    (status,) = route_statuses(swarm.snapshot, swarm.now_ns + 10**12, measure=partial(measured_fault, probes))
    assert status.judgement.state == "unreachable"
    assert "Port 9000 of shop_server.1" in status.judgement.reason
    assert status.remedy.cli == "name port 9091 in the address of the forward authentication"


@pytest.mark.parametrize("order", [list, reversed])
def test_a_login_with_a_path_on_all_subdomains_is_advised_to_name_the_hosts(swarm, shared, order):
    outpost = login(shared, r"HostRegexp(`^.+\.apps\.test$`) && PathPrefix(`/oauth2/`)")
    application = with_labels(service_spec("wiki_web"), {"routers.wiki.rule": "Host(`wiki.apps.test`)"})
    first, second = order([outpost, member(application, shared)])
    swarm.create(first)
    swarm.run(5)
    before = swarm.snapshot
    swarm.create(second)
    as_admin = contextvars.Context()
    as_admin.run(auth.set_caller, auth.LOCAL_ADMIN)
    with pytest.raises(RefusedError, match="name each host in place of the wildcard"):
        as_admin.run(_refuse_new_conflicts, before, swarm.snapshot)

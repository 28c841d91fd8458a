"""Requests that come through a balancer: who the client is, and which route answers."""

import pytest
from swarm_api.routing_pb2 import Route

from tests.integration.proxy_config.harness import receive, route, send

pytestmark = pytest.mark.integration

BALANCER, UNKNOWN = "127.0.0.9", "0.0.0.0"
CLIENTS = {
    "[2001:db8::7]:50123": "2001:db8::7",
    "[2001:db8::7]": "2001:db8::7",
    "192.0.2.7:50123": "192.0.2.7",
    **dict.fromkeys(
        ["unknown", "", "_hidden", "10.0.0.1x", "10.0.0", "10.0.0.1,", "fe80::1%eth0", "[10.0.0.1]"], UNKNOWN
    ),
}
CHAINS = {
    "[2001:db8::7]:1, [fd00::1]:2, 10.0.0.1:3": "2001:db8::7",
    "10.0.0.2, unknown, 10.0.0.1": UNKNOWN,
    "10.0.0.2,, 10.0.0.1": UNKNOWN,
    "192.0.2.7" + ", 10.0.0.1" * 4: "192.0.2.7",
    "192.0.2.7" + ", 10.0.0.1" * 5: UNKNOWN,
    "10.0.0.1, " * 30 + "192.0.2.7": "192.0.2.7",
}


def test_an_address_that_cannot_be_read_is_not_allowed(proxy, app):
    inside = [BALANCER, "10.0.0.0/8", "fd00::/8"]
    proxy.serve(
        route("a", app),
        route("inside", app, allowed_addresses=inside),
        route("all", app, allowed_addresses=["0.0.0.0/0", "::/0"]),
        route("few", app, rate_limit={"requests": 1, "period": {"seconds": 3600}}),
        trusted_proxies=inside,
    )
    cases = {"x-forwarded-for": CLIENTS | CHAINS, "x-real-ip": CLIENTS, "forwarded": {"for=192.0.2.7": UNKNOWN}}
    for header, clients in cases.items():
        for value, client in clients.items():
            assert proxy.get("a.test", {header: value}, source=BALANCER).seen["x-real-ip"] == client, (header, value)
            assert proxy.get("inside.test", {header: value}, source=BALANCER).status == 403
    for headers in ({}, {"x-forwarded-for": "10.0.0.2" + ", 10.0.0.1" * 4}):
        assert proxy.get("inside.test", headers, source=BALANCER).status == 200
    assert proxy.get("all.test", {"x-forwarded-for": "unknown"}, source=BALANCER).status == 403
    visits = {"[2001:db8::7]:1": 200, "[2001:db8::7]:2": 429, "[2001:db8::8]:1": 200, "_one": 200, "_two": 429}
    assert {who: proxy.get("few.test", {"x-forwarded-for": who}, source=BALANCER).status for who in visits} == visits


def test_the_proxy_protocol_without_an_address_is_not_allowed(proxy, app):
    proxy.serve(route("a", app, allowed_addresses=["127.0.0.0/8"]), proxy_protocol=[BALANCER])
    local_in_version_2 = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0"
    for preface in (b"PROXY UNKNOWN\r\n", local_in_version_2):
        assert proxy.get("a.test", source=BALANCER, preface=preface).status == 403
        assert proxy.get("a.test/.well-known/raftswarm/health", source=BALANCER, preface=preface).status == 200
    assert proxy.get("a.test", source=BALANCER, preface=b"PROXY TCP4 127.0.0.9 127.0.0.1 1 443\r\n").status == 200
    assert proxy.get("a.test").status == 200


def test_http_routes_answer_behind_a_balancer_that_ends_tls(proxy, app, other):
    plain, guard = {"schemes": Route.SCHEMES_HTTP}, {"allowed_addresses": ["192.0.2.1"]}
    proxy.serve(
        route("a", app, **plain),
        route("a_admin", app, hosts=["a.test"], path="/admin", **plain, **guard),
        route("b", other),
        route("b_twin", app, hosts=["b.test"], priority=1, **plain),
        route("b_api", app, hosts=["b.test"], path="/api", priority=1, **plain),
        route("b_keys", app, hosts=["b.test"], path="/api/keys", **guard),
        route("b_loop", hosts=["b.test"], path="/login", redirect={"url": "https://b.test/login"}, **plain),
        trusted_proxies=[BALANCER],
    )

    of_balancer = {"x-forwarded-proto": "https", "x-request-id": "of-the-balancer"}

    def relayed(target):
        return proxy.get(target, of_balancer, scheme="http", source=BALANCER)

    seen = relayed("a.test").seen
    assert (seen["x-forwarded-proto"], seen["x-forwarded-port"]) == ("https", "443")
    assert [relayed(target).status for target in ("a.test/admin", "a.test//admin", "b.test/api/keys")] == [
        403,
        400,
        403,
    ]
    assert [relayed(target).seen["port"] for target in ("b.test", "b.test/api", "b.test/login")] == [other, app, other]
    assert proxy.get("a.test", {"x-forwarded-proto": "https"}, source=BALANCER).status == 404
    with proxy.connect("http", BALANCER) as kept:
        for _ in range(2):  # the old process passes the second request to the new one
            send(kept, "a.test", of_balancer)
            assert receive(kept).seen == seen
            proxy.reload()


@pytest.mark.parametrize("trusted", [[], [BALANCER]])
def test_tasks_learn_the_port_that_the_client_used(proxy, app, trusted):
    proxy.serve(route("a", app, schemes=Route.SCHEMES_BOTH), trusted_proxies=trusted)
    answers = [proxy.get("a.test", scheme="http"), *map(proxy.get, ("a.test", "a.test:", "a.test:8443"))]
    assert [answer.seen["x-forwarded-port"] for answer in answers] == ["80", "443", "443", "8443"]
    told = proxy.get("a.test:8443", {"x-forwarded-port": "9"}, source=BALANCER).seen["x-forwarded-port"]
    assert told == ("9" if trusted else "8443")


@pytest.mark.parametrize("trusted", [[], [BALANCER]])
def test_no_other_spelling_of_a_forwarding_header_reaches_a_task(proxy, app, trusted):
    proxy.serve(route("a", app), trusted_proxies=trusted)
    forged = ["X_Forwarded_User", "x-forwarded_prefix", "X.Forwarded.For", "X_Real_IP", "x-real_ip", "x_replaced_path"]
    forged.append("x_request_id")
    harmless = ["x_trace_id", "x-real-ip_note", "my_x-forwarded-for"]
    seen = proxy.get("a.test", dict.fromkeys([*forged, *harmless], "sent"), source=BALANCER).seen
    assert {name for name, value in seen.items() if value == "sent"} == set(harmless)
    assert seen["x-real-ip"] == BALANCER

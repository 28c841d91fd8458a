"""Paused routes, and users' pages in place of the proxy's own answers."""

import re
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from swarm_api.routing._pages import MAX_PAGE_BYTES
from swarm_worker.core.proxy.access_log import SHOW_LOG
from swarm_worker.core.proxy.counters import SHOW_BACKENDS, parse_counts
from swarm_worker.core.proxy.frontend import HEALTH_PATH

from tests.integration.proxy_config.harness import Application, receive, route, send, wait_until

# As large as a page may be, with all that means something to HAProxy or Lua, and bytes that are not UTF-8.
PAGE = (b"<p style='width: 100%'>%[src] \"${LEAK}\" \\x41 # ]] \n\r" + bytes(range(1, 256))).ljust(MAX_PAGE_BYTES, b".")
OTHER_PAGE = "<h1>Gleich zurück</h1>".encode()
STAFF, BALANCER = "127.0.0.7", "127.0.0.9"
CHALLENGE = "/.well-known/acme-challenge/token"


def paused(assignments, *rules):
    for rule in rules:
        assignments[0].route.pauses.add(**rule)
    return assignments


def with_page(name, *ports, **fields):
    return route(name, *ports, error_page={"content": PAGE}, **fields)


def test_a_pause_sends_its_page_as_it_is_and_counts_for_no_route(proxy, app):
    proxy.serve(paused(route("shop"), {"page": PAGE}), route("blog", app))
    assert proxy.check().returncode == 0
    for answer in (proxy.get("shop.test/"), proxy.get("shop.test/order", body=b"x")):
        assert (answer.status, answer.body) == (503, PAGE)
        assert (answer.headers["retry-after"], answer.headers["cache-control"]) == ("60", "no-store")
        assert answer.headers["content-type"] == "text/html"
    assert proxy.get("blog.test/").status == 200
    assert parse_counts(proxy.ask(SHOW_BACKENDS)).keys() == {"blog"}
    wait_until(lambda: re.search(r" shop shop \S+ POST shop.test/order \S+ 503 ", proxy.ask(SHOW_LOG)))


def test_only_the_true_address_is_allowed(proxy, app):
    proxy.serve(paused(route("shop", app), {"allowed_addresses": [STAFF, "0.0.0.0/8"]}), trusted_proxies=[BALANCER])

    def status(source, headers=None):
        return proxy.get("shop.test/", headers, source=source).status

    assert status(STAFF) == status(BALANCER, {"x-forwarded-for": STAFF}) == 200
    assert status("127.0.0.8", {"x-forwarded-for": STAFF, "x-real-ip": STAFF}) == 503
    assert status(BALANCER, {"x-forwarded-for": f"{STAFF}, 192.0.2.1"}) == 503
    assert status(BALANCER, {"x-forwarded-for": "unknown"}) == status(BALANCER) == 503
    with proxy.connect(source=STAFF) as client:  # such an upload passes both frontends
        send(client, "shop.test/", {"expect": "100-continue"}, b"x")
        assert receive(client).status == 200


def test_the_pause_of_a_host_leaves_the_routes_other_hosts_alone(proxy, app):
    hosts = ["shop.test", "other.test", "*.tenants.test", "*.all.test"]
    rules = {"host": "shop.test"}, {"host": "a.tenants.test", "page": OTHER_PAGE}, {"host": "*.all.test"}
    proxy.serve(paused(with_page("shop", app, hosts=hosts), *rules))
    for host in ("shop.test", "SHOP.test.:443", "x.all.test"):
        assert proxy.get(f"{host}/").body == PAGE
    answer = proxy.get("a.tenants.test/")
    assert (answer.body, answer.headers["content-type"]) == (OTHER_PAGE, "text/html; charset=utf-8")
    assert proxy.get("other.test/").status == proxy.get("b.tenants.test/").status == 200


def test_challenges_and_the_health_path_go_on(proxy, app):
    proxy.serve(
        paused(route("shop", app, hosts=["shop.test", "own.test"], schemes="SCHEMES_BOTH"), {}),
        hosts_without_acme=["own.test"],
    )
    assert proxy.get(f"shop.test{CHALLENGE}", scheme="http").body == b"token.thumb"
    assert proxy.get(f"own.test{CHALLENGE}", scheme="http").seen["path"] == CHALLENGE
    assert proxy.get(f"own.test{CHALLENGE}/more", scheme="http").status == 503
    assert proxy.get(f"shop.test{HEALTH_PATH}").status == 200


def test_an_open_connection_follows_a_pause_and_its_end(proxy, app):
    for rules, status in (([{}], 503), ([], 200)):
        proxy.serve(paused(route("shop", app), *([] if rules else [{}])))
        with proxy.connect() as client:
            send(client, "shop.test/")
            assert receive(client).status != status
            proxy.serve(paused(route("shop", app), *rules))
            send(client, "shop.test/")
            assert receive(client).status == status


def test_a_held_request_is_answered_when_its_service_is_stopped(proxy):
    proxy.serve(with_page("shop", hold={"seconds": 3600}))
    with proxy.connect() as client, ThreadPoolExecutor() as pool:
        send(client, "shop.test/")
        answer = pool.submit(receive, client)
        assert proxy.get(f"shop.test{HEALTH_PATH}").status == 200
        assert not answer.done()
        proxy.serve(with_page("shop", hold={}))
        assert (answer.result().status, answer.result().body) == (503, PAGE)


@pytest.mark.parametrize(("headers", "body"), [({}, None), ({}, b"x"), ({"expect": "100-continue"}, b"x")])
def test_an_error_page_replaces_the_proxys_own_errors(proxy, app, headers, body):
    with Application(drops_requests=True) as dropping:
        slow = with_page("slow", app, response_timeout={"nanos": 10**8})
        proxy.serve(with_page("empty", hold={}), with_page("drops", dropping.port), slow, route("plain", dropping.port))
        for target, status in (("empty.test/", 503), ("drops.test/", 502), ("slow.test/silent", 504)):
            answer = proxy.get(target, headers, body)
            assert (answer.status, answer.body) == (status, PAGE)
        assert proxy.get("plain.test/", headers, body).body.startswith(b"502 ")


def test_an_error_page_is_sent_while_the_authentication_service_is_down(proxy, app):
    guarded = with_page("shop", app, hold={}, forward_auth={"address": "http://auth:80/"})
    guarded[0].route.auth_service_id = "auth"
    proxy.serve(guarded)
    answer = proxy.get("shop.test/")
    assert (answer.status, answer.body) == (503, PAGE)


def test_an_error_page_leaves_the_applications_errors_and_refusals_alone(proxy):
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        proxy.serve(with_page("shop", server.getsockname()[1]), with_page("staff", hold={}, allowed_addresses=[STAFF]))
        with proxy.connect() as client:
            send(client, "shop.test/")
            with server.accept()[0] as task:
                task.recv(65536)
                task.sendall(b"HTTP/1.1 503 Busy\r\ncontent-length: 4\r\n\r\nmine")
                assert receive(client).body == b"mine"
    assert proxy.get("staff.test/").body.startswith(b"403 ")


def test_a_page_that_is_too_large_does_not_stop_the_proxy(proxy):
    large = PAGE * 2
    proxy.serve(paused(route("shop"), {"page": large}), route("blog", hold={}, error_page={"content": large}))
    assert proxy.get("shop.test/").body.startswith(b"503 The site is paused")
    assert proxy.get("blog.test/").body.startswith(b"503 The service")

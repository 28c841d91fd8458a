"""Requests while tasks, certificates and routes change or fail."""

import socket
from collections import Counter

import pytest

from tests.integration.proxy_config.harness import Application, certificate, make_pem, receive, route, send

pytestmark = pytest.mark.integration

UPGRADE = {"connection": "upgrade", "upgrade": "websocket", "sec-websocket-key": "a2V5a2V5a2V5a2V5a2V5aw=="}


def shares(proxy, count, headers=None):
    answered = Counter()
    with proxy.connect() as client:
        for _ in range(count):
            send(client, "a.test", headers)
            answered[receive(client).seen["port"]] += 1
    return answered


def test_tasks_and_weights_change_without_a_reload(proxy, app, other):
    proxy.serve(route("a", app))
    assert not proxy.serve(route("a", app, other, weights={f"t{app}": 9, f"t{other}": 1}))
    shares(proxy, 200)  # the round that began with the old weights
    assert 8 <= shares(proxy, 100)[other] <= 12
    for port in (other, app, other):
        assert not proxy.serve(route("a", port))
        assert shares(proxy, 4) == {port: 4}


def test_only_serving_endpoints_in_ingress_are_targets(proxy):
    assignments = route("a", 1, 2, 3)
    assignments[1].endpoint.serving = False
    assignments[2].endpoint.network_id = "another"
    assert list(proxy.write(assignments).servers["a"]) == ["t3"]


def test_certificates_change_without_a_reload(proxy):
    proxy.serve(certificate("a", make_pem("first"), "a.test"))
    proxy.reload()
    wildcard = certificate("w", make_pem("own.name").replace(b"-\n-", b"-\n\nhelp\n-"), "*.test")
    assert not proxy.serve(certificate("a", make_pem("second"), "a.test"), wildcard)
    shown = [proxy.shown_certificate(name) for name in ("a.test", "b.test", "own.name", None)]
    assert shown == ["second", "own.name", "no-route.invalid", "no-route.invalid"]
    assert not proxy.serve(certificate("w", make_pem("renewed"), "*.test"))
    assert proxy.shown_certificate("a.test") == "renewed"
    assert not proxy.serve()
    assert proxy.shown_certificate("a.test") == "no-route.invalid"


def test_a_sticky_cookie_is_good_in_another_process(proxy, app, other):
    proxy.serve(route("a", sticky_cookie="task"))
    assert not proxy.serve(route("a", app, other, sticky_cookie="task"))
    first = proxy.get("a.test")
    cookie = {"cookie": first.headers["set-cookie"].partition(";")[0]}
    proxy.reload()
    assert shares(proxy, 6, cookie) == {first.seen["port"]: 6}
    [remaining] = {app, other} - {first.seen["port"]}
    proxy.serve(route("a", remaining, sticky_cookie="task"))
    assert shares(proxy, 1, cookie) == {remaining: 1}


@pytest.mark.parametrize("reloads", [0, 2])
def test_a_request_is_held_until_a_task_is_ready(proxy, app, reloads):
    brief = route("brief", hold={"nanos": 10**8}) + route("never", hold={})
    proxy.serve(route("a"), brief)
    with proxy.connect() as client:
        send(client, "a.test", body=b"order")
        assert [proxy.get(host).status for host in ("brief.test", "never.test")] == [503, 503]
        for _ in range(reloads):
            proxy.reload()
        assert not proxy.serve(route("a", app), brief)
        assert "raftswarm-held-until" not in receive(client).seen


def test_a_reload_keeps_websockets_and_gives_open_connections_the_new_routes(proxy, app, other):
    proxy.serve(route("a", app, max_body_bytes=1))
    with proxy.connect() as websocket, proxy.connect(source="127.0.0.2") as idle:
        send(websocket, "a.test", UPGRADE)
        send(idle, "a.test")
        assert (receive(websocket).status, receive(idle).status) == (101, 200)
        assert proxy.serve(route("a", other, allowed_addresses=["127.0.0.2"]))
        send(idle, "a.test")
        seen = receive(idle).seen
        assert (seen["port"], seen["x-forwarded-for"], seen["x-forwarded-proto"]) == (other, "127.0.0.2", "https")
        websocket.sendall(b"ping")
        assert websocket.recv(4) == b"ping"


@pytest.mark.soak
def test_an_idle_websocket_is_closed(proxy, app):
    proxy.serve(route("a", app, idle_timeout={"seconds": 3}))
    with proxy.connect() as websocket:
        send(websocket, "a.test", UPGRADE)
        assert (receive(websocket).status, websocket.recv(1)) == (101, b"")


def test_dead_tasks_and_nodes_are_hidden(proxy, app):
    with socket.socket() as refusing, socket.create_server(("127.0.0.1", 0), backlog=0) as silent:
        refusing.bind(("127.0.0.1", 0))
        with socket.create_connection(silent.getsockname()):  # with a full backlog it is as silent as a dead node
            proxy.serve(route("a", app, refusing.getsockname()[1], silent.getsockname()[1]))
            assert [proxy.get("a.test", body=b"order").status for _ in range(2)] == [200, 200]


def test_only_requests_that_change_nothing_are_repeated(proxy, app):
    with Application(drops_requests=True) as crashing:
        proxy.serve(route("a", app, crashing.port))
        assert shares(proxy, 4) == {app: 4}
        statuses = [proxy.get("a.test", body=b"order").status for _ in range(4)]
        assert "GET" in crashing.methods
        assert statuses.count(502) == crashing.methods.count("POST") > 0

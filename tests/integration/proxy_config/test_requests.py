"""Which route gets a request, and what it does with it."""

import contextlib
import gzip
import ssl
import tempfile
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.routing_pb2 import Route

from tests.integration.proxy_config.harness import DEADLINE, Application, Proxy, make_pem, route

pytestmark = pytest.mark.integration


def named(name, port, host, **fields):
    return route(name, port, hosts=[host], request_headers={"route": name}, **fields)


def test_hosts_paths_and_priorities_choose_the_route(proxy, app):
    proxy.serve(
        named("root", app, "a.test"),
        named("api", app, "a.test", path="/api"),
        named("prefix", app, "a.test", path="/pre", path_match=Route.PATH_MATCH_PREFIX, priority=5),
        named("outranked", app, "a.test", path="/pre/long"),
        named("exact", app, "a.test", path="/api/x", path_match=Route.PATH_MATCH_EXACT),
        named("wild", app, "*.w.test", priority=9),
        named("own", app, "own.w.test", path="/own"),
    )
    expected = {
        "root": ["a.test", "A.Test:8443/", "a.test./", "a.test.:1/apis", "a.test/?/api"],
        "api": ["a.test/api", "a.test/api/", "a.test/api?q", "a.test/api/x/"],
        "prefix": ["a.test/pretty", "a.test/pre/long"],
        "exact": ["a.test/api/x", "a.test/api/x?q"],
        "wild": ["b.w.test", "B.w.test.:443/own", "own.w.test/else"],
        "own": ["own.w.test/own/1"],
    }
    for name, targets in expected.items():
        assert [proxy.get(target).seen["route"] for target in targets] == [name] * len(targets)
    for unknown in ("w.test", "a.b.w.test", "a.testx", "[::1]:443", ".w.test"):
        assert proxy.get(unknown)[::2] == (404, b"404 No route has this host and path.\n")
    for malformed in ("a.test/api", "a.test:1@b.test", "b.test, a.test"):
        assert proxy.get("", {"host": malformed}).status == 400


def test_http_redirects_unless_a_route_answers_it(proxy, app):
    proxy.serve(
        route("a", app),
        route("both", app, schemes=Route.SCHEMES_BOTH),
        route("plain", app, schemes=Route.SCHEMES_HTTP),
        named("secure", app, "two.test", priority=1),
        named("insecure", app, "two.test", schemes=Route.SCHEMES_HTTP),
    )
    answer = proxy.get("a.test:80/x?y=1", scheme="http")
    assert (answer.status, answer.headers["location"]) == (308, f"https://a.test:{proxy.ports['https']}/x?y=1")
    assert [proxy.get("both.test", scheme=name).seen["x-forwarded-proto"] for name in proxy.ports] == ["http", "https"]
    assert [proxy.get("plain.test", scheme=name).status for name in proxy.ports] == [200, 404]
    assert [proxy.get("two.test", scheme=name).seen["route"] for name in proxy.ports] == ["insecure", "secure"]


def test_a_node_that_is_about_to_reboot_fails_its_health_check_but_serves(proxy, app):
    proxy.serve(route("a", app), [Assignment(key="withdrawn", withdrawn=True)])
    assert proxy.get("any/.well-known/raftswarm/health").status == 503
    answer = proxy.get("a.test")
    assert (answer.status, answer.headers["connection"]) == (200, "close")


def test_the_proxy_answers_health_and_challenges_itself(proxy):
    proxy.serve(route("a", closed=True))
    for scheme in proxy.ports:
        assert proxy.get("any/.well-known/raftswarm/health", scheme=scheme).body == b"c1"
        assert proxy.get("a.test/.well-known/acme-challenge/x_Y-1", scheme=scheme).body == b"x_Y-1.thumb"
    assert proxy.get("a.test/.well-known/acme-challenge/<b>").status == 403


def test_paths_headers_redirects_compression_and_timeouts(proxy, app):
    proxy.serve(
        route("strip", app, strip_prefixes=["/a.b", "/api"]),
        route("add", app, strip_prefixes=["/api"], add_prefix="/v%201/"),
        route("head", app, request_headers={"gone": "", "Host": "in"}, response_headers={"server": ""}, compress=True),
        route("moved", redirect={"url": "https://b.test/%20/", "keep_path": True, "permanent": True}),
        route("away", redirect={"url": "https://b.test/"}, response_headers={"why": "a b"}),
        route("slow", app, response_timeout={"nanos": 10**7}),
    )
    stripped = {"/api": "/", "/api?q": "/?q", "/api/x?q": "/x?q", "/a.b/api": "/api", "/axb": "/axb", "/apis": "/s"}
    assert {path: proxy.get("strip.test" + path).seen["path"] for path in stripped} == stripped
    assert proxy.get("strip.test/api/x").seen["x-forwarded-prefix"] == "/api"
    assert proxy.get("add.test/api/x?q").seen["path"] == "/v%201/x?q"
    assert proxy.get("add.test/api../x").status == 400
    answer = proxy.get("head.test", {"gone": "1"})
    assert (answer.seen.get("gone"), answer.seen["host"], answer.headers["server"]) == (None, "in", None)
    assert b'"path"' in gzip.decompress(proxy.get("head.test", {"accept-encoding": "gzip"}).body)
    moved, away = proxy.get("moved.test/x?q"), proxy.get("away.test/x")
    assert (moved.status, moved.headers["location"]) == (308, "https://b.test/%20/x?q")
    assert (away.status, away.headers["location"], away.headers["why"]) == (307, "https://b.test/", "a b")
    assert proxy.get("slow.test/silent").status == 504


def http2_answer(proxy, body):
    """Send a body without a length in HTTP/2 frames. curl may drop an answer that comes before its upload ends."""

    def frame(kind, flags, stream, payload):
        return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload

    data, headers, settings, end_stream, end_headers = 0, 1, 4, 1, 4
    post = b"\x83\x87\x84\x01\x06a.test"  # POST https://a.test/ in HPACK
    frames = frame(settings, 0, 0, b"") + frame(headers, end_headers | (0 if body else end_stream), 1, post)
    if body:
        frames += frame(data, end_stream, 1, body)
    with proxy.connect(protocol="h2") as client, client.makefile("rb") as answer:
        client.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frames)
        while True:
            head = answer.read(9)
            payload = answer.read(int.from_bytes(head[:3]))
            if head[3] == data:
                return payload


def test_a_body_is_limited_also_in_http2(proxy, app):
    proxy.serve(route("a", app, max_body_bytes=10))
    assert [proxy.get("a.test", body=b"x" * size).status for size in (0, 10, 11)] == [200, 200, 413]
    assert proxy.get("a.test", {"content-length": 2**63 + 5}).status in (400, 413)
    assert b'"path"' in http2_answer(proxy, b"")
    assert http2_answer(proxy, b"x" * 11).startswith(b"413")


def test_a_grpc_stream_outlives_a_reload(proxy):
    def echo(requests, _context):
        yield from requests

    def messages():
        yield b"before"
        proxy.reload()
        yield b"after"

    handler = grpc.method_handlers_generic_handler("T", {"Echo": grpc.stream_stream_rpc_method_handler(echo)})
    server = grpc.server(ThreadPoolExecutor(2), [handler])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    options = [("grpc.default_authority", "a.test"), ("grpc.enable_http_proxy", 0)]
    try:
        for ports in ([], [port]):  # the server is added by a command
            proxy.serve(route("a", *ports, protocol=Route.PROTOCOL_GRPC, schemes=Route.SCHEMES_BOTH))
        with grpc.insecure_channel(f"{proxy.address}:{proxy.ports['http']}", options) as channel:
            call = channel.stream_stream("/T/Echo")
            assert list(call(messages(), timeout=DEADLINE)) == [b"before", b"after"]
            assert list(call(iter([b"again"]), timeout=DEADLINE)) == [b"again"]
        with grpc.insecure_channel(f"unix:{proxy.directory}/next.sock", options) as channel:
            handed_over = channel.stream_stream("/T/Echo")(iter([b"x"]), DEADLINE, [("x-forwarded-proto", "http")])
            assert list(handed_over) == [b"x"]
    finally:
        server.stop(None)


def test_a_route_without_a_service_reaches_addresses_over_tls(proxy, tmp_path):
    (tmp_path / "pem").write_bytes(make_pem("manager"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "pem")
    web = {"id": "web", "route": {"hosts": ["web.test"], "protocol": Route.PROTOCOL_HTTPS}}
    with Application(tls=context) as manager:
        proxy.serve([Assignment(route=web)])
        assert not proxy.serve([Assignment(route=web | {"addresses": [f"127.0.0.1:{manager.port}"]})])
        assert proxy.get("web.test").seen["port"] == manager.port


@pytest.mark.usefixtures("proxy")
def test_clients_may_use_ipv6(app):
    with tempfile.TemporaryDirectory() as directory:
        try:
            proxy = Proxy(directory, "::1")
        except OSError:
            pytest.skip("needs IPv6 on loopback")
        with contextlib.closing(proxy):
            proxy.serve(route("a", app, allowed_addresses=["::1"], rate_limit={"requests": 5}))
            assert proxy.get("a.test").seen["x-real-ip"] == "::1"

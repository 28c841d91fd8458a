"""Routes that ask a service about each request."""

import contextlib
import json
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler

import pytest

from tests.integration.proxy_config.harness import Application, receive, route, send

pytestmark = pytest.mark.integration

ANN = {"cookie": "session=ann"}
PAGE = bytes(range(256)) * 120
ANSWERS = {
    "session=ann": b"200 OK\r\nRemote-User: ann\r\nX-Auth-Group: a\r\nX-Auth-Group: b\r\nX-Other: 1\r\n"
    b"Set-Cookie: session=fresh; Path=/\r\nSet-Cookie: private=1\r\nContent-Length: 2\r\n\r\nok",
    "page": b"403 No\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n" % (len(PAGE), PAGE),
    "book": b"403 No\r\nContent-Length: %d\r\n\r\n%s" % (10 * len(PAGE), 10 * PAGE),
    "hint": b"103 Hint\r\n\r\nHTTP/1.1 401 No\r\nWWW-Authenticate: Basic\r\nContent-Length: 0\r\n\r\n",
    "broken": b"200 OK\r\nno header\r\n\r\n",
}


class Gate(BaseHTTPRequestHandler):
    """Answers by the cookie. Without one it redirects, and shows the question."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.server.methods.append(self.command)
        seen = {name.lower(): ",".join(self.headers.get_all(name)) for name in self.headers}
        body = json.dumps(seen | {"path": self.path}).encode()
        refusal = b"302 Found\r\nLocation: https://login.test/\r\nSet-Cookie: a=1\r\nSet-Cookie: b=2\r\n"
        refusal += b"Content-Length: %d\r\n\r\n%s" % (len(body), body)
        if self.path.startswith("/sign_in"):
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
        elif seen.get("cookie") != "silent":
            self.wfile.write(b"HTTP/1.1 " + ANSWERS.get(seen.get("cookie"), refusal))

    def handle(self):
        with contextlib.suppress(OSError):
            super().handle()


@pytest.fixture(scope="module")
def gate():
    with Application() as server:
        server.RequestHandlerClass = Gate
        yield server.port


def sites(app, gate, *tasks):
    """Return guarded routes, and the tasks of their service. These all listen on one address, and differ in name."""
    auth = {"address": f"http://gate:{gate}/verify?x=1", "identity_headers": ["Remote-User", "Remote-Name", "X-Auth-*"]}
    routes = [
        route("a", app, forward_auth=auth | {"cookies": ["session"]}),
        route("few", app, forward_auth=auth | {"request_headers": ["Accept"], "set_headers": {"X-Role": '"staff"'}}),
        route("paged", app, forward_auth=auth | {"sign_in_page": "/sign_in?rd={url}", "sign_in_statuses": ["401:403"]}),
        route("hasty", app, forward_auth=auth | {"timeout": {"nanos": 10**8}}, hold={}),
    ]
    for group in routes:
        group[0].route.auth_service_id = "gate"
    return [*routes, route("lost", app, forward_auth=auth), route("gate", *tasks)[1:]]


def test_the_task_gets_identity_headers_only_from_the_service(proxy, app, gate):
    proxy.serve(*sites(app, gate, 1))
    forged = dict.fromkeys(["Remote-User", "remote_user", "Remote.User", "Remote-Name", "X_Auth_Admin"], "root")
    answer = proxy.get("a.test/x", ANN | forged, body=b"x" * 200_000)
    assert b"root" not in answer.body
    assert [answer.seen.get(name) for name in ("remote-user", "x-auth-group", "x-other")] == ["ann", "a,b", None]
    assert answer.headers.get_all("set-cookie") == ["session=fresh; Path=/"]


def test_the_service_learns_the_true_request(proxy, app, gate):
    proxy.serve(*sites(app, gate, 1), trusted_proxies=["127.0.0.9"])
    names = "x-forwarded-uri x_forwarded_uri x-forwarded-host x-forwarded-method x-original-url raftswarm-auth-backend"
    answer = proxy.get("a.test/a%20b?c", dict.fromkeys(names.split(), "forged"), body=b"x", source="127.0.0.9")
    assert b"forged" not in answer.body
    seen = json.loads(answer.body)
    told = [seen[f"x-forwarded-{name}"] for name in ("method", "proto", "host", "uri", "for")]
    assert told == ["POST", "https", "a.test", "/a%20b?c", "127.0.0.9"]
    assert (seen["host"], seen["path"]) == (f"gate:{gate}", "/verify?x=1")
    seen = json.loads(proxy.get("few.test", ANN | {"accept": "*/*", "x-role": "guest"}).body)
    assert [seen.get(name) for name in ("accept", "cookie", "x-role")] == ["*/*", None, '"staff"']
    answer = proxy.get("few.test")
    assert json.loads(answer.body)["x-request-id"] == answer.headers["x-request-id"]


def test_a_refusal_reaches_the_client(proxy, app, gate):
    proxy.serve(*sites(app, gate, 1))
    with proxy.connect() as client:
        send(client, "a.test", ANN)
        assert receive(client).status == 200
        send(client, "a.test")
        status, headers, _ = receive(client)
    assert (status, headers["location"], headers.get_all("set-cookie")) == (302, "https://login.test/", ["a=1", "b=2"])
    assert proxy.get("a.test", {"cookie": "page"})[::2] == (403, PAGE)
    assert proxy.get("a.test", {"cookie": "book"})[::2] == (403, b"")
    assert proxy.get("a.test", {"cookie": "hint"}).headers["www-authenticate"] == "Basic"


def test_the_sign_in_page_replaces_a_refusal_and_admits_no_one(proxy, app, gate):
    proxy.serve(*sites(app, gate, 1))
    status, _, body = proxy.get("paged.test/a%20?b&c", {"cookie": "hint"})
    assert (status, json.loads(body)["path"]) == (403, "/sign_in?rd=https%3A%2F%2Fpaged.test%2Fa%2520%3Fb%26c")
    assert proxy.get("paged.test", {"cookie": "page"}).body == PAGE
    assert proxy.get("paged.test", ANN).status == 200


def test_no_request_passes_without_an_answer(proxy, app, gate):
    proxy.serve(*sites(app, gate, 1))
    assert proxy.get("a.test", {"cookie": "broken"}).status == 502
    assert proxy.get("hasty.test", {"cookie": "silent"}).status in (503, 504)
    assert proxy.get("lost.test", ANN).status == 403
    proxy.serve(*sites(app, gate))
    assert proxy.get("hasty.test", ANN).body == b"503 The authentication service is not available.\n"


def test_the_tasks_of_the_service_change_without_a_reload_or_a_gap(proxy, app, gate):
    proxy.serve(*sites(app, gate))
    with ThreadPoolExecutor(8) as pool:
        answers = pool.map(lambda _: proxy.get("a.test", ANN).status, range(40))
        for tasks in ([1], [1, 2], [2], [3]):
            assert not proxy.serve(*sites(app, gate, *tasks))
        proxy.reload()
        assert set(answers) == {200}

"""Routes as flags and compose files declare them, and their validation."""

import re

import pytest
from swarm_api.client import replicated
from swarm_api.compose import ComposeError
from swarm_api.compose.canonical import canonical
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.routing.passwords import parse_users
from swarm_api.routing_pb2 import Route
from swarm_api.spec.validation import problems
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.syntax.routes import parse_address, parse_route, route_text
from swarm_api.syntax.spec_diff import field_diffs
from swarm_cli.flags.service_spec import apply_flags

from tests import manual

HASH = "$2y$05$" + "a" * 53
WEB = "services:\n  web:\n    image: nginx\n"


@pytest.fixture
def project(tmp_path):
    def read(*texts):
        paths = [tmp_path / f"{number}.yaml" for number in range(len(texts))]
        for path, text in zip(paths, texts, strict=True):
            path.write_text(WEB + text)
        return load(list(map(str, paths)), name="shop", environ={"USERS": f"ann:{HASH}"})

    return read


def shown(spec):
    return [route_text(route) for route in spec.routes]


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("https://Shop.Example.COM.", "shop.example.com"),
        ("*.faß.example", "*.xn--fa-hia.example"),
        ("http://a.test:81/x=y", "http://a.test:81/x=y"),
        ("strip-prefix=true,host=a.test,host=b.test,path=/api/", "a.test/api/,hosts=b.test,strip_prefix=/api"),
        ("a.test,rate_limit=5/m,hold=0", "a.test,rate_limit.requests=5,rate_limit.period=60s,hold=0s"),
        ('a.test,"response-headers.X-A=b, c"', "a.test,response_headers.X-A=b, c"),
        ("a.test,redirect=https://b.test", "a.test,redirect.url=https://b.test,redirect.keep_path"),
        ("a.test,redirect.keep-path=no,redirect=https://b.test", "a.test,redirect.url=https://b.test"),
    ],
)
def test_short_forms(written, meant):
    assert route_text(parse_route(written)) == meant


@pytest.mark.parametrize(
    ("written", "reason"),
    [
        ("", "needs a host"),
        ("a..test", "not a host name"),
        ("a.*.test", "wildcard"),
        ("*.com", "wildcard"),
        ("192.0.2.1", "publish a port"),
        ("ftp://a.test", "not a route"),
        ("a.test:70000", "not a port"),
        ("a.test/a b", "not a path"),
        ("a.test/a/../b", "dots"),
        ("a.test/api/*", "wildcard"),
        ("a.test,compres", "did you mean 'compress'"),
        ("a.test,port=1,port=2", "twice"),
        ("a.test,allowed_addresses=", "is empty"),
        ("a.test,allowed_addresses=fe80::1%x y", "not an IP address"),
        ("a.test,request_headers.Content-Length=1", "proxy itself"),
        ("a.test,basic_auth.realm=x", "No one could"),
        ("a.test,basic_auth.users=ann:$apr1$x$y", "htpasswd -nB"),
        (f"a.test,basic_auth.users=ann:{HASH.replace('05', '20')}", "too long"),
        ("a.test:80,redirect=https://b.test", "no effect"),
        ("http://a.test,cluster_certificate", "no certificate"),
        ("a.test,protocol=grpc,max_body_size=1m", "cannot be limited"),
        ("a.test,idle_timeout=0", "from 1 ms"),
    ],
)
def test_wrong_routes(written, reason):
    with pytest.raises(ValueError, match=reason):
        parse_route(written)


@pytest.mark.parametrize("ending", ["", "\n", "\r", "\0", "\x7f", "\u2028"])
def test_no_field_takes_a_control_character(ending):
    for fields in (
        {"hosts": ["a.test" + ending]},
        {"path": "/a" + ending},
        {"add_prefix": "/a" + ending},
        {"strip_prefixes": ["/a" + ending]},
        {"certificate_secret": "a" + ending},
        {"sticky_cookie": "a" + ending},
        {"redirect": {"url": "https://a.test/" + ending}},
        {"request_headers": {"a" + ending: "b"}},
        {"response_headers": {"a": "b" + ending}},
        {"allowed_addresses": ["::1" + ending]},
        {"basic_auth": {"users": [f"ann:{HASH}{ending}"]}},
        {"basic_auth": {"secret": "a" + ending}},
        {"basic_auth": {"secret": "a", "realm": ending}},
    ):
        spec = replicated("web", "nginx")
        spec.routes.add(**{"hosts": ["a.test"], **fields})
        assert bool(problems(spec)) == bool(ending), fields


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_files_of_users(encoding):
    users = [f"ann:{HASH}", "bob:$6$rounds=5000$salt$" + "b" * 86, "cy:$5$salt$" + "c" * 43]
    assert parse_users("\r\n".join(["# staff", *users, ""]).encode(encoding)) == users


def test_costly_passwords_are_limited_in_sum():
    users = [f"user{number}:{HASH.replace('05', '12')}" for number in range(21)]
    assert parse_users("\n".join(users[:20])) == users[:20]
    with pytest.raises(ValueError, match="too long to load"):
        parse_users("\n".join(users))


def test_the_long_form_sets_every_field_and_deploys_its_secrets(project, tmp_path):
    (tmp_path / "down.html").write_text("Soon")
    loaded = project("""\
    expose: [53/udp, 8000]
    x-routes:
      - hosts: [a.test, b.test]
        strip_prefix: true
        path: /api
        path_match: prefix
        priority: 3
        conditions: ["!Method(`PUT`)"]
        all_subdomains: true
        protocol: https
        schemes: both
        certificate_secret: tls
        add_prefix: /v1
        bare_prefix: true
        rewrites: [{pattern: ^/old, path: /new}]
        cors: {origins: "*"}
        request_headers: {x-one: 1}
        response_headers: {Server: }
        basic_auth: {secret: staff, realm: Staff}
        allowed_addresses: [192.0.2.0/24]
        forward_auth: {address: "http://login", identity_headers: [Remote-User], timeout: 5s}
        sticky_cookie: true
        max_body_size: 1k
        rate_limit: {requests: 5, period: 2s}
        response_timeout: 5
        idle_timeout: 2h
        hold: 1s
        compress: true
        error_page: ./down.html
      - {host: c.test, redirect: {url: "https://a.test", permanent: true}, cluster_certificate: true}
secrets: {staff: {environment: USERS}, tls: {external: true}}
""")
    request = convert(loaded, "shop").request
    api, moved = request.services[0].routes
    assert {field for route in (api, moved) for field, _ in route.ListFields()} == set(Route.DESCRIPTOR.fields)
    assert (api.port, api.certificate_secret, api.basic_auth.secret) == (8000, "tls", "shop_staff")
    assert (dict(api.request_headers), dict(api.response_headers)) == ({"x-one": "1"}, {"Server": ""})
    assert [secret.annotations.name for secret in request.secrets] == ["shop_staff"]
    assert set(canonical(loaded)["secrets"]) == {"staff", "tls"}


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("alowed_addresses: [a]", ":6: .*did you mean 'allowed_addresses'"),
        ("allowed_addresses: []", ":6: .*is empty"),
        ("basic_auth:", ":6: .*needs keys"),
        ("path: api", ":6: .*not a path"),
        ("port: [1]", ":6: .*single value"),
        ("certificate_secret: tls", "'tls', which the file does not define"),
        ("\n      - A.test/", "more than one route"),
        ("\n      - 5", ":7: .*a host name, or a mapping"),
        ("\n    deploy: {mode: replicated-job}", "A job cannot"),
    ],
)
def test_errors_in_files(project, line, reason):
    with pytest.raises(ComposeError, match=reason):
        convert(project(f"    x-routes:\n      - host: a.test\n        {line}\n"), "shop")


@pytest.mark.parametrize(
    ("override", "routes"),
    [
        ("[{host: A.test, port: 81}, b.test]", ["a.test:81", "a.test/x", "b.test"]),
        ("!override [b.test]", ["b.test"]),
        ("!reset []", []),
    ],
)
def test_overrides(project, override, routes):
    loaded = project("    x-routes: [a.test, a.test/x]", f"    x-routes: {override}")
    assert shown(convert(loaded, "shop").request.services[0]) == routes


def test_the_documented_files(project, tmp_path):
    (tmp_path / "staff.htpasswd").write_text(f"ann:{HASH}")
    texts = re.findall(r"image: nginx\S*\n(.*?)```", manual.read("use/routes.md"), re.DOTALL)
    assert [len(convert(project(text), "shop").request.services[0].routes) for text in texts] == [1, 3]


def test_misplaced_keys_get_warnings(project):
    assert len(convert(project("    x-route: a.test\n    deploy: {x-routes: [a.test]}"), "shop").warnings) == 2


def test_flags_change_single_hosts(capsys):
    spec = replicated("web", "nginx", routes=["a.test,host=b.test", "a.test/x", "c.test"])
    removed = [parse_address("https://C.test/"), parse_address("d.test")]
    apply_flags(spec, {"route_add": [parse_route("a.test:81")], "route_rm": removed})
    assert shown(spec) == ["b.test", "a.test/x", "a.test:81"]
    assert "no route 'd.test'" in capsys.readouterr().err


def test_a_diff_shows_a_changed_password_without_its_hash():
    old, new = (
        ServiceSpec(annotations={"labels": {"users": user}}, routes=[parse_route(f"a.test,basic_auth.users={user}")])
        for user in (f"ann:{HASH}", f"ann:{HASH[:-1]}b")
    )
    assert {diff.key: list(diff.added) for diff in field_diffs(old, new)} == {
        "deploy.labels": ["users=ann:(hidden)"],
        "x-routes": ["a.test,basic_auth.users=ann"],
    }

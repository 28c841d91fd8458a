"""Who is let in, and what users' text cannot do."""

import base64
import contextlib
import random
import re
import select

import pytest
from swarm_api.routing_pb2 import Route
from swarm_worker.core.proxy.build import blamed_keys
from swarm_worker.core.proxy.plan import CONFIG_FILE

from tests.integration.proxy_config.harness import certificate, make_pem, receive, route, send, wait_until

pytestmark = pytest.mark.integration

HASH = "$2b$04$HaKcPK4bOmZZzLkxU4KrjevTHwx91B3sMNZQIyfBm0M.lTOf9uESK"  # of "secret"
BALANCER = "127.0.0.9"
PIECES = [*"\"'\\#$%{}[](),;&|*^`é ", "  ", "${LEAK}", '"$LEAK"', "%[env(LEAK)]", "%ci", r"\x0a", " if FALSE", "-m"]


def login(name, password):
    return {"authorization": "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()}


@pytest.mark.parametrize("guard", [{"closed": True}, {"allowed_addresses": ["192.0.2.0/24"]}])
@pytest.mark.parametrize("wider_host", ["a.test", "*.test"])
def test_no_spelling_of_a_guarded_path_reaches_the_wider_route(proxy, app, guard, wider_host):
    proxy.serve(
        route("wide", app, hosts=[wider_host], schemes=Route.SCHEMES_BOTH),
        route("a", app, path="/admin", **guard),
        route("cafe", app, hosts=["a.test"], path="/caf%C3%A9", **guard),
        route("open", app, hosts=["a.test"], path="/admin/open"),
    )
    spellings = (
        r"/admin //admin /%61dmin /a/../admin /./admin /a/%2e%2E/admin /admin%2fx /%2Fadmin /\admin /admin;x /;x/admin "
        r"/ADMIN /a/..;/admin /admin/open/../x /%61dmin/../x /%61dmin//open /admin%00 /%61dmin/%zz /admin#x /caf%c3%A9 "
        r"/café /.//./admin/. /admin/open%3Fx"
    )
    for path in [*spellings.split(), "/" * 30000 + "admin", "/." * 15000 + "/admin", "/%61dmin/" + "x" * 30000]:
        assert proxy.get("a.test" + path).status in (400, 403), path[:50]
        assert proxy.get("a.test" + path, scheme="http").status in (400, 308), path[:50]
    for path in ("/administrator", "/a//b%2Fc;d/./E", "/admin/open/%61", "/a..b/...?x=/../"):
        assert proxy.get("a.test" + path).seen["path"] == path


@pytest.mark.parametrize("trusted", [[], [BALANCER]])
def test_headers_of_strangers_are_not_believed(proxy, app, trusted):
    proxy.serve(route("a", app), trusted_proxies=trusted)
    names = ["x-forwarded-for", "x-real-ip", "x-forwarded-proto", "x-forwarded-host", "x-forwarded-port", "forwarded"]
    seen = proxy.get("a.test", dict.fromkeys(names, "192.0.2.1"), source="127.0.0.2").seen
    assert [seen.get(name) for name in names] == ["127.0.0.2", "127.0.0.2", "https", "a.test", "443", None]
    assert proxy.get("a.test", {"x-forwarded-proto": "https"}, scheme="http").status == 308


def test_the_client_behind_trusted_proxies_is_shown_allowed_and_limited(proxy, app):
    proxy.serve(
        route("a", app),
        route("few", app, allowed_addresses=["192.0.2.0/30"], rate_limit={"requests": 2, "period": {"seconds": 3600}}),
        trusted_proxies=[BALANCER, "10.0.0.0/8"],
    )
    clients = {
        "192.0.2.7, 192.0.2.1, 10.1.1.1": "192.0.2.1",
        "2001:db8::1": "2001:db8::1",
        "192.0.2.7, unknown": "0.0.0.0",
        "192.0.2.2:4711": "192.0.2.2",
    }
    with proxy.connect("http", BALANCER) as connection:
        for chain, client in clients.items():
            send(connection, "a.test", {"x-forwarded-for": chain, "x-forwarded-proto": "https", "forwarded": "for=x"})
            seen = receive(connection).seen
            assert (seen["x-real-ip"], seen["x-forwarded-for"], seen["forwarded"]) == (client, client, "for=x")
    assert proxy.get("a.test", {"x-real-ip": "192.0.2.3"}, source=BALANCER).seen["x-forwarded-for"] == "192.0.2.3"
    assert proxy.get("a.test", {"x-forwarded-for": '192.0.2.1", 192.0.2.9'}, source=BALANCER).status == 400
    answers = [proxy.get("few.test", {"x-forwarded-for": f"192.0.2.{last}"}, source=BALANCER) for last in "11129"]
    assert [answer.status for answer in answers] == [200, 200, 429, 200, 403]
    assert answers[2].headers["retry-after"] == "3600"


def test_only_named_balancers_send_the_proxy_protocol(proxy, app):
    proxy.serve(route("a", app), proxy_protocol=[BALANCER], trusted_proxies=[BALANCER])
    preface = b"PROXY TCP4 192.0.2.1 192.0.2.2 1 443\r\n"
    forged = {"x-forwarded-for": "192.0.2.7"}
    assert proxy.get("a.test", forged, source=BALANCER, preface=preface).seen["x-real-ip"] == "192.0.2.1"
    assert proxy.get("a.test", scheme="http", preface=preface).status == 400
    assert proxy.get("a.test").status == 200


def test_a_password_opens_only_its_own_route(proxy, app):
    proxy.serve(
        route("a", app, basic_auth={"users": [f"ann:{HASH}"], "realm": 'my "site"'}),
        route("b", app, basic_auth={"users": [f"bob:{HASH}"]}),
        route("empty", app, basic_auth={}),
    )
    assert proxy.get("a.test").headers["www-authenticate"] == r'Basic realm="my \"site\""'
    assert [proxy.get("a.test", login("ann", word)).status for word in ["secret", "wrong"] * 2] == [200, 401] * 2
    assert [proxy.get(host, login("ann", "secret")).status for host in ("b.test", "empty.test")] == [401, 401]


def test_guesses_at_a_costly_hash_hold_up_no_one_else(proxy, app):
    users = [f"ann:{HASH}", "bob:" + HASH.replace("$04$", "$11$")]
    proxy.serve(route("a", app, basic_auth={"users": users}, schemes=Route.SCHEMES_BOTH), route("b", app))
    assert proxy.get("a.test", login("ann", "secret")).status == 200
    with contextlib.ExitStack() as stack:
        guessers = [stack.enter_context(proxy.connect("http")) for _ in range(40)]
        for guesser in guessers:
            send(guesser, "a.test", login("bob", "guess"))
        assert [proxy.get(host, login("ann", "secret")).status for host in ("a.test", "b.test")] == [200, 200]
        assert len(select.select(guessers, [], [], 0)[0]) < len(guessers)
    proxy.close()  # the other guesses need no answer


def test_text_arrives_as_it_was_written(proxy, app):
    chance = random.Random(1)
    cases, routes = {}, []
    for number in range(60):
        text = "<" + "".join(chance.choices(PIECES, k=6)) + ">"
        token = "".join(chance.choices("!#$%&'*+.^_`|~-a", k=4))
        path = "/" + text.translate(dict.fromkeys(map(ord, " #é")))
        cases[f"r{number}"] = text, token, path
        fields = {"request_headers": {token: text}, "response_headers": {token: text}, "sticky_cookie": token}
        auth = {"users": [f"{text}:{HASH}"], "realm": text}
        routes += route(f"r{number}", app, path=path, strip_prefixes=[path], add_prefix=path, basic_auth=auth, **fields)
        routes += route(f"r{number}_away", redirect={"url": text})
    proxy.serve(routes)
    for name, (text, token, path) in cases.items():
        answer, sent = proxy.get(f"{name}.test{path}/x", login(text, "secret")), text.encode().decode("latin-1")
        assert (answer.seen[token], answer.headers[token], answer.seen["path"]) == (sent, sent, f"{path}/x")
        assert answer.headers["set-cookie"].startswith(f"{token}=")
        assert proxy.get(f"{name}_away.test").headers["location"] == sent


def test_no_value_becomes_a_directive_or_spoils_other_routes(proxy, app):
    chance = random.Random(2)
    pieces = [*PIECES, "\nbackend injected\n", "\r", "\0", "\t", "", "if", "unless", "a", "/", "x" * 3000]
    groups = [route("good", app)]
    for number in range(600):
        text = "".join(chance.choices(pieces, k=chance.randint(1, 3)))
        duration = {"seconds": chance.choice([-1, 0, 2**62]), "nanos": chance.choice([0, 1])}
        choices = [
            {"hosts": [text]},
            {"path": "/" + text, "hosts": ["shared.test"]},
            {"strip_prefixes": ["/" + text]},
            {"add_prefix": "/" + text},
            {"redirect": {"url": text}},
            {"request_headers": {text: ""}},
            {"response_headers": {"name": text}},
            {"basic_auth": {"users": [f"{text}:{HASH}"], "realm": text}},
            {"basic_auth": {"users": [f"ann:{text}"]}},
            {"allowed_addresses": [f"fe80::%{text}"]},
            {"sticky_cookie": text},
            {"rate_limit": {"requests": 2**32 - 1, "period": duration}, "max_body_bytes": 2**64 - 1},
            {"hold": duration, "idle_timeout": duration, "response_timeout": duration, "protocol": number % 5},
        ]
        groups.append(route(f"r{number}", app, **chance.choice(choices)))
    groups += [route(text, app) + certificate(text, make_pem("x"), text) for text in pieces]
    plan = proxy.write(*groups, trusted_proxies=pieces, proxy_protocol=pieces)
    verdict = proxy.check()
    assert verdict.returncode == 0, verdict.stderr
    assert b"backend injected" not in b"".join(plan.files.values())
    proxy.serve(*groups)
    assert proxy.get("good.test").status == 200


def test_what_cannot_be_served_is_named_and_stays_closed(proxy, app):
    marker = b"-----BEGIN PRIVATE"
    mismatched = make_pem("x").partition(marker)[0] + marker + make_pem("x").partition(marker)[2]
    proxy.serve(
        route("a", app),
        route("costly", app, hosts=["a.test"], path="/x", basic_auth={"users": ["a:" + HASH.replace("$04$", "$20$")]}),
        certificate("junk", b"junk", "b.test"),
        certificate("mismatched", mismatched, "c.test"),
    )
    assert set(proxy.plan.problems) == {"route/costly", "certificate/junk", "certificate/mismatched"}
    assert [proxy.get(target).status for target in ("a.test", "a.test/x")] == [200, 403]


def test_haproxys_own_refusals_are_traced_to_their_assignments(proxy, app):
    groups = route("a", app, compress=True), route("b", app), certificate("c", make_pem("c"), "c.test")
    plan = proxy.write(*groups)
    (proxy.directory / CONFIG_FILE).write_bytes(plan.files[CONFIG_FILE].replace(b"algo gzip", b"algo unknown"))
    assert blamed_keys(plan, proxy.check().stderr) == {"route/a"}
    plan = proxy.write(*groups, rejected={"route/a"})
    (proxy.directory / "c.pem").write_bytes(b"junk")
    assert blamed_keys(plan, proxy.check().stderr) == {"certificate/c"}
    proxy.serve(*groups, rejected={"route/a", "certificate/c"})
    assert [proxy.get(host).status for host in ("a.test", "b.test")] == [403, 200]


@pytest.mark.soak
def test_a_change_of_another_route_keeps_the_counts_of_a_rate_limit(proxy, app):
    def has_stopped_looking_for_peers():
        flags = re.search(r"flags=(0x\w+)", proxy.ask("show peers"))
        return int(flags[1], 16) & 3 == 3

    proxy.close()
    few = route("few", app, rate_limit={"requests": 2, "period": {"seconds": 3600}})
    proxy.serve(few)
    wait_until(has_stopped_looking_for_peers)  # 2.6 passes nothing on in its first ten seconds
    for others in (["a"], ["a", "b"]):
        assert [proxy.get("few.test").status for _ in range(3)][-1] == 429
        assert proxy.serve(few, *(route(name, app) for name in others))
        wait_until(lambda: "gpc0_rate(3600000)=2" in proxy.ask("show table few"))
        assert proxy.get("few.test").status == 429

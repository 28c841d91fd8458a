"""What the command line says of routes."""

import pytest
from swarm_api.overview_pb2 import SEVERITY_BUSY, SEVERITY_ERROR, SEVERITY_OK, Judgement
from swarm_api.routes_pb2 import ProxyStatus, RouteStatus
from swarm_api.routing_pb2 import Route
from swarm_cli.render.routes import print_route, print_urls, route_table, warn_of_proxies
from swarm_cli.render.text import plain_lines

SERVING = Judgement(severity=SEVERITY_OK, state="serving")
PENDING = Judgement(severity=SEVERITY_BUSY, state="pending", reason="It is being ordered.")
PROXIES = [
    ProxyStatus(node="n1", judgement=SERVING),
    ProxyStatus(node="n2", judgement=Judgement(severity=SEVERITY_ERROR, state="failed", reason="Port 80 is taken.")),
]


def shop() -> RouteStatus:
    route = Route(hosts=["a.test", "b.test"], port=80)
    status = RouteStatus(urls=["https://a.test", "https://b.test"], service="web", route=route, judgement=SERVING)
    status.certificates.add(host="a.test", origin="acme", judgement=SERVING).ends_at.seconds = 86400
    status.certificates.add(host="b.test", origin="cluster", judgement=PENDING)
    status.targets.add(name="web.1", node="n1", address="10.0.0.5:80", serving=True, share=1)
    status.targets.add(name="web.2")
    return status


def test_each_url_has_a_row_with_its_own_certificate() -> None:
    assert [" ".join(line.split()) for line in plain_lines(route_table([shop()]))[1:]] == [
        "https://a.test web 80 serving 1/2 acme, until 1970-01-02",
        "https://b.test web 80 serving 1/2 pending It is being ordered.",
    ]


def test_a_deploy_says_which_urls_do_not_work_yet(capsys: pytest.CaptureFixture[str]) -> None:
    closed = RouteStatus(urls=["http://c.test"], service="admin", route=Route(hosts=["c.test"]))
    closed.judgement.CopyFrom(Judgement(severity=SEVERITY_ERROR, state="closed", reason="A label is unknown."))
    closed.remedy.cli = "remove it"
    print_urls([shop(), closed])
    assert capsys.readouterr().out.splitlines() == [
        "web: https://a.test",
        "web: https://b.test (certificate pending)",
        "  It is being ordered.",
        "admin: http://c.test (closed)",
        "  A label is unknown.",
        "  Remove it.",
    ]


def test_targets_and_failing_proxies_are_named(capsys: pytest.CaptureFixture[str]) -> None:
    print_route(shop(), PROXIES)
    warn_of_proxies(PROXIES)
    printed = capsys.readouterr()
    assert "- web.1 n1 10.0.0.5:80 100% - web.2 not ready" in " ".join(printed.out.split())
    assert printed.err == "Warning: Proxy on n2: Port 80 is taken.\n"

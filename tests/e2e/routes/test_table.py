"""What the managers decide about routes, as a visitor sees it."""

import json

import pytest

from testbed.echo import HEALTHCHECK, PORT, echo
from testbed.host import Host
from testbed.swarm import Swarm
from testbed.visitor import Visitor
from tests.e2e.routes.conftest import Deploy

pytestmark = pytest.mark.soak


def test_a_running_service_gets_a_route_and_then_another_port(
    deploy: Deploy, visitor: Visitor, hosts: list[Host]
) -> None:
    url = "https://moving.internal/"
    keys = {"deploy": {"replicas": 2, "update_config": {"order": "start-first"}}, "healthcheck": HEALTHCHECK}
    deploy("moving", {"web": echo(**keys)})
    deploy("moving", {"web": echo("moving.internal", **keys)})
    for host in hosts:
        visitor.wait_for(url, host)
    assert "belongs to service moving_web" in deploy("second", {"web": echo("moving.internal")}, check=False).stderr
    moved = json.dumps({"services": {"web": echo("moving.internal", version="2", **keys)}}).replace(str(PORT), "3001")
    with visitor.load(url, hosts) as tally:
        deploy("moving", moved)
    assert (tally.failures, set(tally.answers)) == ([], {"1", "2"})


def test_the_web_page_answers_on_its_route(swarm: Swarm, visitor: Visitor, hosts: list[Host]) -> None:
    swarm.cli("route", "config", "--web-host", "page.internal")
    try:
        for host in hosts:
            visitor.wait_for("https://page.internal/", host, lambda answer: "Raftswarm" in answer.headers.values())
    finally:
        swarm.cli("route", "config", "--web-host", "")


@pytest.mark.parametrize("mode", ["ingress", "host"])
def test_the_proxy_gives_way_to_a_router(
    deploy: Deploy, swarm: Swarm, visitor: Visitor, hosts: list[Host], mode: str
) -> None:
    name = f"{mode}.internal"
    deploy(f"site{mode}", {"web": echo(labels={"traefik.http.routers.site.rule": f"Host(`{name}`)"})})
    visitor.wait_for(f"https://{name}/", hosts[0])
    router = echo(version="router", ports=[{"published": 80, "target": PORT, "mode": mode}], deploy={"mode": "global"})
    assert "proxy stops" in deploy(f"edge{mode}", {"router": router}).stderr
    visitor.wait_for(f"http://{name}/", hosts[0], lambda answer: "router" in answer.headers.values())
    swarm.cli("stack", "rm", f"edge{mode}")
    visitor.wait_for(f"https://{name}/", hosts[0])

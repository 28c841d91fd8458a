"""What the clients of a route see of rolling updates and canaries."""

from collections import Counter

import pytest

from testbed.echo import HEALTHCHECK, echo
from testbed.swarm import Swarm
from testbed.visitor import Visitor
from tests.e2e.routes.conftest import Deploy

pytestmark = pytest.mark.soak


def test_an_update_of_tasks_and_route_cuts_nothing(swarm: Swarm, deploy: Deploy, visitor: Visitor) -> None:
    url, chat = "https://rolling.localhost/?ms=100", "https://chat.rolling.localhost"
    settings = {"replicas": 2, "update_config": {"monitor": "1ms"}}

    def bring_out(version: str) -> None:
        route = {"host": "rolling.localhost", "response_headers": {"X-Route": version}}
        web = echo(route, version=version, healthcheck=HEALTHCHECK, deploy=settings)
        deploy("rolling", {"web": web, "chat": echo("chat.rolling.localhost")})
        for node in swarm.hosts:
            visitor.wait_for(
                url, node, lambda answer: answer.headers["X-Version"] == answer.headers["X-Route"] == version
            )

    bring_out("1")
    visitor.wait_for(chat, swarm.hosts[0])
    with visitor.websocket(chat, swarm.hosts[0]) as websocket:
        with visitor.load(url, swarm.hosts) as tally:
            bring_out("2")
        assert websocket.echoes()
    assert not tally.failures
    assert tally.answers["2"]


def test_a_canary_gets_its_share_of_the_requests(swarm: Swarm, deploy: Deploy, visitor: Visitor) -> None:
    def percent_of_canary() -> int:
        with visitor.connect("https://canary.localhost", swarm.hosts[2]) as connection:
            return Counter(connection.ask().headers["X-Version"] for _ in range(100))["2"]

    settings = {"replicas": 2, "update_config": {"x-canary": "10%", "monitor": "1ms"}}
    for version in ("1", "2"):
        deploy("canary", {"web": echo("canary.localhost", version=version, deploy=settings)})
    visitor.wait_for("https://canary.localhost", swarm.hosts[2], lambda answer: answer.headers["X-Version"] == "2")
    swarm.wait(lambda: 8 <= percent_of_canary() <= 12, "a tenth of the requests for one task of two", 60)


def test_tasks_in_the_hosts_network_are_reached_from_all_nodes_during_an_update(swarm, deploy, visitor):
    url = "https://onhost.localhost/?ms=100"
    settings = {"replicas": 2, "placement": {"max_replicas_per_node": 1}, "update_config": {"monitor": "1ms"}}
    swarm.cli("cluster", "update", "--policy", "privileged", "--namespace", "onhost")

    def bring_out(version):
        web = echo("onhost.localhost", version=version, network_mode="host", healthcheck=HEALTHCHECK, deploy=settings)
        deploy("onhost", {"web": web})
        for node in swarm.hosts:
            visitor.wait_for(url, node, lambda answer: answer.headers["X-Version"] == version)

    bring_out("1")
    with visitor.load(url, swarm.hosts) as tally:
        bring_out("2")
    assert not tally.failures
    assert tally.answers["2"]

"""Releases of a site that has no health check and no update settings, as its visitors see them."""

import json

from testbed.plain_site import BAD_RELEASES, Release, good_release, service, shell
from testbed.process import wait_until
from testbed.swarm import Swarm
from testbed.visitor import Visitor
from tests.e2e.routes.conftest import Deploy

ROUTE = "http://plain.internal"
PORT = 8360


def test_a_site_outlives_bad_releases_and_success_means_that_it_answers(
    swarm: Swarm, deploy: Deploy, visitor: Visitor
) -> None:
    ways = [(url, node) for url in (f"{ROUTE}:{PORT}", ROUTE) for node in swarm.hosts]

    def up(release: Release, exit_code: int) -> None:
        web = service(release, ports=[f"{PORT}:80"]) | {"x-routes": [ROUTE]}
        done = deploy("plain", {"web": web}, check=False)
        assert done.returncode == exit_code, done.stderr

    def containers() -> list[str]:
        label = "swarm.service.name=plain_web"
        return [container["Id"] for node in swarm.hosts for container in node.engine.containers(label=label)]

    up(good_release("old"), exit_code=0)
    assert {visitor.wait_for(url, node).text for url, node in ways} == {"old\n"}
    first = containers()

    up(BAD_RELEASES["lacks-its-image"], exit_code=1)
    assert containers() == first

    up(BAD_RELEASES["crashes-at-once"], exit_code=1)
    assert {visitor.wait_for(url, node).text for url, node in ways} == {"old\n"}

    up(good_release("slow", start_s=8), exit_code=0)  # longer than the monitor time
    assert {visitor.get(url, node).text for url, node in ways} == {"slow\n"}


def test_a_front_follows_its_backend_to_another_network_if_its_own_update_fails(
    swarm: Swarm, deploy: Deploy, visitor: Visitor
) -> None:
    route = "http://moved.internal"
    copies_backend = shell("httpd -h /; while sleep 0.2; do timeout 1 wget -qO /new api && mv /new /index.html; done")

    def up(network: str, front: Release, backend: str, exit_code: int) -> None:
        web = service(front, networks=[network]) | {"x-routes": [route]}
        api = service(good_release(backend), networks=[network])
        project = {"services": {"web": web, "api": api}, "networks": {network: {}}}
        done = deploy("moved", json.dumps(project), check=False)
        assert done.returncode == exit_code, done.stderr
        wait_until(lambda: visitor.wait_for(route, swarm.hosts[0]).text == f"{backend}\n", "the backend's answer", 60)

    up("first", copies_backend, "old", exit_code=0)
    up("second", BAD_RELEASES["crashes-at-once"], "new", exit_code=1)

"""The page in front of the real API and planner, in this process, with nodes that only pretend to run tasks.

Each test has a cluster of its own, which takes milliseconds, and shares the browser of the folder above.

    cluster   the `ServedCluster`, with the node n1
    swarm     runs a command line against it
    page      a blank tab that is logged in as the admin ada
"""

from collections.abc import Iterable, Iterator
from pathlib import Path

import grpc
import pytest
from aiohttp import web
from playwright.sync_api import Browser, Page
from swarm_api.specs_pb2 import WebConfig
from swarm_manager.ca.user_certificates import new_admin
from swarm_manager.core.state.objects import copy_of
from swarm_manager.http.gateway.app import make_server
from swarm_manager.http.gateway.port import WebPort
from swarm_manager.rpc.auth import USER, Caller

from testbed.process import wait_until
from tests.e2e.web.checks import DESKTOP, Complaints
from tests.e2e.web.conftest import TIMEOUT_MS
from tests.ports import free_ports
from tests.unit.cli import conftest as of_cli
from tests.unit.manager.gateway.loopback import is_listening
from tests.unit.served_cluster import ServedCluster, in_background, on_loop

own_machine, cluster, swarm, patient_client = of_cli.own_machine, of_cli.cluster, of_cli.swarm, of_cli.patient_client

ADMIN = "ada"


class _AlwaysAdmin:
    """`Logins` for which every browser is the admin's."""

    def routes(self) -> Iterable[web.RouteDef]:
        async def describe(_: web.Request) -> web.Response:
            return web.json_response({"user": ADMIN, "password": False, "oidc": ""})

        return [web.get("/auth/session", describe)]

    async def caller(self, request: web.Request) -> Caller:
        return Caller(USER, ADMIN)


@pytest.fixture(scope="package", autouse=True)
def lasting_grpc() -> Iterator[grpc.aio.Server]:
    """After its last server, gRPC closes a socket that the loop still polls, and the page might get its number."""
    yield on_loop(grpc.aio.server)


@pytest.fixture
def origin(cluster: ServedCluster, tmp_path: Path, patient_client: None) -> Iterator[str]:
    """Serves the cluster's page on loopback."""
    (port,) = free_ports(1)
    settings = copy_of(cluster.cluster)
    settings.spec.web.CopyFrom(WebConfig(enabled=True, port=port))
    cluster.put(settings, new_admin(ADMIN))

    def open_port() -> WebPort:
        return WebPort(
            cluster,
            lambda: cluster.snapshot.cluster,
            lambda: make_server(cluster.door, cluster, _AlwaysAdmin(), web_port.config),
            listen_host="127.0.0.1",
            advertised_host="127.0.0.1",
            problem_file=tmp_path / "problem",
        )

    web_port = on_loop(open_port)
    serving = in_background(web_port.run())
    wait_until(lambda: is_listening(port), "the page's port", 60)
    yield f"https://127.0.0.1:{port}"
    serving.cancel()


@pytest.fixture
def page(browser: Browser, origin: str) -> Iterator[Page]:
    complaints = Complaints([origin])
    options = {"base_url": origin, "viewport": DESKTOP, "reduced_motion": "reduce", "ignore_https_errors": True}
    with browser.new_context(**options) as context:
        context.set_default_timeout(TIMEOUT_MS)
        complaints.watch(context)
        yield context.new_page()
        assert not complaints.unexpected(), "\n".join(complaints.unexpected())

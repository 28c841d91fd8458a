"""`swarm-cli web`: which link it prints, and when it opens a browser."""

import asyncio
import json
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest
from cryptography.hazmat.primitives.hashes import SHA256
from swarm_api.ca_pb2 import CreateLoginLinkResponse
from swarm_api.security.identity import load_certificate, utc_now
from swarm_cli.actions.find_web_page import find_web_page
from swarm_manager.ca import pki, web_certificate
from swarm_manager.ca.user_certificates import new_admin

from tests.ports import free_port
from tests.unit.cli.conftest import Run
from tests.unit.manager.in_process_manager import CA
from tests.unit.served_cluster import MANAGER, ServedCluster, in_background, on_loop

Serve = Callable[..., str]


@pytest.fixture
def port(cluster: ServedCluster, swarm: Run) -> int:
    """Turn the page on, with the manager on loopback. Nothing listens on the port yet."""
    cluster.members[MANAGER] = replace(cluster.members[MANAGER], raft_address="127.0.0.1:2378")
    cluster.put(new_admin("admin"))
    number = free_port()
    assert swarm("cluster", "update", "--web", "on", "--web-port", str(number)).code == 0
    return number


@pytest.fixture
def serve(port: int) -> Iterator[Serve]:
    """Gives a function that answers TLS on the page's port, and returns its certificate's fingerprint."""
    servers = []

    def start(ca: pki.CertificateAuthority = CA, host: str = "127.0.0.1") -> str:
        pem = web_certificate.issue(ca, MANAGER, [host], utc_now())
        tls = web_certificate.server_context(pem)
        servers.append(
            in_background(asyncio.start_server(lambda _, writer: writer.close(), host, port, ssl=tls)).result()
        )
        return load_certificate(pem).fingerprint(SHA256()).hex()

    yield start
    for server in servers:
        on_loop(server.close)


@pytest.fixture(autouse=True)
def opened(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Collects the URLs that a desktop's browser is asked to show."""
    urls: list[str] = []
    monkeypatch.setenv("DISPLAY", ":0")
    monkeypatch.setattr("webbrowser.open", urls.append)
    return urls


def test_the_link_is_printed_explained_and_opened(swarm: Run, port: int, serve: Serve, opened: list[str]) -> None:
    fingerprint = serve()
    done = swarm("web")
    assert done.out.startswith(f"https://127.0.0.1:{port}/login#")
    assert f"fingerprint is {fingerprint}" in done.err
    assert swarm("web", "--no-open").code == 0
    document = json.loads(swarm("web", "--format", "json").out)
    assert (document["user"], document["fingerprint"], document["reachable"]) == ("admin", fingerprint, True)
    assert opened == done.out.splitlines()
    assert swarm("token", "ls").out.count("login link by root") == 3


def test_the_page_of_another_cluster_does_not_get_the_link(
    swarm: Run, port: int, serve: Serve, opened: list[str]
) -> None:
    serve(pki.create_ca("other", utc_now()))
    assert f"ssh -N -L {port}:localhost:{port}" in swarm("web").err
    assert opened == []


def test_the_first_address_that_answers_is_chosen_and_the_clients_own_come_first(port: int, serve: Serve) -> None:
    link = CreateLoginLinkResponse(
        web={"enabled": True, "port": port}, managers=[{"address": "127.0.0.1:2377"}], ca_pem=CA.certificate_pem
    )
    for host in ("127.0.0.1", "127.0.0.2"):
        serve(host=host)
        assert find_web_page(link, ["127.0.0.2:2377"], None).url == f"https://{host}:{port}"


def test_a_given_url_comes_before_the_public_one(swarm: Run, port: int) -> None:
    public, given = f"https://127.0.0.2:{port}", f"https://127.0.0.3:{port}"
    swarm("cluster", "update", "--web-url", public)
    assert swarm("web").out.startswith(f"{public}/login#")
    assert swarm("web", "--url", f"{given}/").out.startswith(f"{given}/login#")
    assert "--url must be https://HOST" in swarm("web", "--url", "localhost").err


def test_root_names_a_user_when_there_is_no_admin(swarm: Run, port: int) -> None:
    swarm("user", "create", "ann", "--role", "viewer")
    swarm("user", "rm", "admin")
    assert "There is no user admin to log in as; name one" in swarm("web").err
    assert "in as ann" in swarm("web", "--user", "ann").err
    swarm("user", "update", "ann", "--disable")
    assert "ann is disabled" in swarm("web", "--user", "ann").err


def test_it_says_how_to_turn_the_page_on(cluster: ServedCluster, swarm: Run) -> None:
    done = swarm("web")
    assert (done.code, done.out) == (1, "")
    assert "swarm-cli cluster update --web on" in done.err

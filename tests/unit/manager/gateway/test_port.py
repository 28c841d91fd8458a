"""The port and its certificate follow the cluster's settings, and settings that cannot work are refused."""

import asyncio
import base64
import socket
import ssl
import subprocess
import sys
from contextlib import ExitStack, closing
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from swarm_api.naming import MANAGER_SERVER_NAME, NODE_SERVER_NAME, PAGE_SERVER_NAME
from swarm_api.node_pb2 import InitRequest
from swarm_api.objects_pb2 import User
from swarm_api.security.identity import CertificateError, identify, load_certificate, new_key, utc_now
from swarm_api.spec.web import web_urls
from swarm_api.specs_pb2 import WebConfig
from swarm_manager.ca import pki, rotation, web_certificate
from swarm_manager.config import Settings
from swarm_manager.core.cluster.warnings import problems
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import StartError
from swarm_manager.http.gateway.connections import MAX_CONNECTIONS_OF_SOURCE
from swarm_manager.offline.init import init
from swarm_manager.rpc.auth import USER, Caller

from tests.ports import free_ports
from tests.unit.manager.gateway.loopback import TOKEN, Gateway, is_listening, trusting, until
from tests.unit.manager.in_process_manager import CA

pytestmark = pytest.mark.long
OTHER_CA = pki.create_ca("other", utc_now())


async def is_accepted(gateway: Gateway, name: str, ca: pki.CertificateAuthority = CA) -> bool:
    try:
        tls = trusting(ca.certificate_pem)
        _, writer = await asyncio.open_connection("127.0.0.1", gateway.port, ssl=tls, server_hostname=name)
    except ssl.SSLCertVerificationError:
        return False
    writer.close()
    return True


async def refusal(gateway: Gateway, method: str, request: object) -> str:
    """Return why a call is refused, or nothing. Any certificate is accepted, because tests replace it."""
    return (await gateway.call(f"Control/{method}", request, ssl=False))[1].get("message", "")


async def change(gateway: Gateway, **settings: Any) -> str:
    spec = (await gateway.call("Control/GetCluster", ssl=False))[1]["cluster"]["spec"]
    return await refusal(gateway, "UpdateCluster", {"spec": {**spec, "web": spec["web"] | settings}})


def own_certificate(name: str) -> bytes:
    return web_certificate.issue(OTHER_CA, "own", [name], utc_now())


def secret(pem: bytes) -> dict[str, Any]:
    return {"spec": {"annotations": {"name": "tls"}, "data": base64.b64encode(pem).decode()}}


def service(port: int = 0, **container: Any) -> dict[str, Any]:
    ports = [{"published_port": port, "target_port": 80}]
    task = {"container": {"image": "busybox", **container}}
    return {"spec": {"annotations": {"name": "shop"}, "replicated": {}, "task": task, "endpoint": {"ports": ports}}}


def test_urls() -> None:
    config = WebConfig(enabled=True, public_urls=["https://Swarm.example.com/"])
    expected = ["https://swarm.example.com", "https://10.0.0.1:8377", "https://[fd00::1]:8377"]
    assert web_urls(config, ["10.0.0.1:2377", "fd00::1", "[fd00::1]:2377", ""]) == expected
    config.enabled = False
    assert web_urls(config, ["10.0.0.1"]) == []


def test_init_refuses_a_port_of_the_cluster(tmp_path: Path) -> None:
    request = InitRequest(advertise_address="127.0.0.1:4000", web=WebConfig(enabled=True, port=4001))
    with pytest.raises(StartError, match="Port 4001 is for Raft"):
        init(Settings(state_dir=tmp_path), request)
    assert not list(tmp_path.iterdir())


async def test_turning_it_off_closes_the_port_and_open_pages(gateway: Gateway) -> None:
    async with gateway.client.ws_connect(f"{gateway.url}/socket", headers=TOKEN) as page:
        gateway.configure(enabled=False)
        async for _ in page:
            pass
    await until(lambda: not is_listening(gateway.port))
    gateway.configure()
    await until(lambda: is_listening(gateway.port))
    assert (await gateway.call("Control/GetCluster"))[0] == 200


async def test_a_taken_port_is_reported_and_tried_again(gateway: Gateway) -> None:
    gateway.port = free_ports(1)[0]
    with socket.create_server(("127.0.0.1", gateway.port)):
        gateway.configure()
        await until(gateway.problem_file.exists)
        assert f"port {gateway.port} for the web page (address already in use)" in gateway.problem_file.read_text()
    await until(lambda: not gateway.problem_file.exists())
    assert await is_accepted(gateway, "localhost")


async def test_plain_http_is_sent_to_https(gateway: Gateway) -> None:
    plain = gateway.url.replace("https", "http")
    async with gateway.client.get(f"{plain}/nodes?q=1", allow_redirects=False) as response:
        assert (response.status, response.headers["Location"]) == (307, f"{gateway.url}/nodes?q=1")
    async with gateway.client.post(f"{plain}/api/v1/Control/GetInfo") as response:
        assert (response.status, await response.text()) == (
            400,
            "This port speaks HTTPS: begin the URL with https://.\n",
        )


async def test_one_address_cannot_take_all_connections(gateway: Gateway) -> None:
    with ExitStack() as stack:
        for _ in range(MAX_CONNECTIONS_OF_SOURCE):
            _, writer = await asyncio.open_connection("127.0.0.1", gateway.port, local_addr=("127.0.0.2", 0))
            stack.enter_context(closing(writer))
        tls = trusting(CA.certificate_pem)
        with pytest.raises(ConnectionError):
            await asyncio.open_connection("127.0.0.1", gateway.port, local_addr=("127.0.0.2", 0), ssl=tls)
        assert await is_accepted(gateway, "localhost")


async def test_the_certificate_follows_the_urls_and_the_ca(gateway: Gateway) -> None:
    assert not await is_accepted(gateway, "swarm.example.com")
    gateway.configure(public_urls=["https://swarm.example.com"])
    assert await is_accepted(gateway, "swarm.example.com")
    cluster = copy_of(gateway.store.snapshot.cluster)
    rotation.install(cluster.root_ca, OTHER_CA)
    gateway.store.put(cluster)
    assert await is_accepted(gateway, "10.0.0.1", OTHER_CA)


async def test_the_certificate_is_no_identity_in_the_cluster(gateway: Gateway) -> None:
    for name in (MANAGER_SERVER_NAME, NODE_SERVER_NAME):
        gateway.configure(public_urls=[f"https://{name.upper()}"])
        assert not await is_accepted(gateway, name)
    with pytest.raises(CertificateError, match="does not exist"):
        identify(own_certificate("localhost"), OTHER_CA.certificate_pem)


def test_the_certificate_is_the_same_until_it_is_renewed() -> None:
    start, period = web_certificate.period_start(utc_now()), web_certificate.PERIOD
    first, later, renewed = (
        web_certificate.issue(CA, "m1", ["n1"], web_certificate.period_start(start + share * period))
        for share in (0, 0.99, 1)
    )
    assert first == later
    assert load_certificate(first).not_valid_after_utc > start + period > load_certificate(renewed).not_valid_before_utc
    assert load_certificate(first).public_key() != load_certificate(renewed).public_key()


async def test_an_own_certificate_is_served_renewed_and_kept(gateway: Gateway) -> None:
    from_windows = own_certificate("a.example.com").decode().replace("\n", "\r\n").encode("utf-16")
    assert await refusal(gateway, "CreateSecret", secret(from_windows)) == ""
    assert await change(gateway, certificate_secret="tls") == ""
    assert await is_accepted(gateway, "a.example.com", OTHER_CA)
    assert await refusal(gateway, "UpdateSecret", {"id": "tls", **secret(own_certificate("b.example.com"))}) == ""
    mismatched = secret(OTHER_CA.certificate_pem + new_key())
    assert "its key does not belong" in await refusal(gateway, "UpdateSecret", {"id": "tls", **mismatched})
    assert "is the web page's certificate" in await refusal(gateway, "RemoveSecret", {"id": "tls"})
    assert await is_accepted(gateway, "b.example.com", OTHER_CA)
    assert await change(gateway, certificate_secret="") == await refusal(gateway, "RemoveSecret", {"id": "tls"}) == ""
    assert await is_accepted(gateway, "localhost")


async def test_proxies_get_a_certificate_of_the_cluster_also_next_to_an_own_one(gateway: Gateway) -> None:
    assert await is_accepted(gateway, PAGE_SERVER_NAME)
    await refusal(gateway, "CreateSecret", secret(own_certificate("a.example.com")))
    await change(gateway, certificate_secret="tls")
    assert await is_accepted(gateway, PAGE_SERVER_NAME)
    assert await is_accepted(gateway, "a.example.com", OTHER_CA)


async def test_the_end_of_an_own_certificate_is_announced(gateway: Gateway) -> None:
    def warnings(days_left: int) -> str:
        now = load_certificate(pem).not_valid_after_utc - timedelta(days=days_left)
        found = problems(gateway.store.snapshot, [], int(now.timestamp() * 1e9))
        return "".join(problem.text for problem in found if problem.kind == "web_certificate")

    pem = own_certificate("a.example.com")
    await refusal(gateway, "CreateSecret", secret(pem.decode().encode("utf-16")))
    await change(gateway, certificate_secret="tls")
    assert warnings(15) == ""
    assert "certificate expires on" in warnings(13)
    assert "certificate expired on" in warnings(-1)
    assert "'swarm-cli secret update tls FILE'" in warnings(-1)


async def test_settings_that_cannot_work_are_refused(gateway: Gateway) -> None:
    before = gateway.store.snapshot.cluster
    for url in ("http://example.com", "https://example.com/swarm", "https://*.example.com", "https://a:0", "https://é"):
        assert "write https://HOST[:PORT]" in await change(gateway, public_urls=[url])
    assert "cannot be a proxy" in await change(gateway, trusted_proxies=["nginx"])
    assert "no secret named 'tls'" in await change(gateway, certificate_secret="tls")
    assert "does not hold a certificate" in await change(gateway, certificate_secret="password")
    assert "ports are from 1" in await change(gateway, port=65536)
    assert "for the managers' API" in await change(gateway, port=2377)
    assert "for the managers' web page" in await refusal(gateway, "CreateService", service(gateway.port))
    assert await refusal(gateway, "CreateService", service(8080)) == ""
    assert "published by service shop" in await change(gateway, port=8080)
    assert gateway.store.snapshot.cluster == before


async def test_an_operator_gets_at_neither_the_settings_nor_the_key(gateway: Gateway) -> None:
    await refusal(gateway, "CreateSecret", secret(own_certificate("a.example.com")))
    await change(gateway, certificate_secret="tls")
    gateway.store.put(User(id="u1", spec={"annotations": {"name": "olga"}, "roles": [{"role": "operator"}]}))
    gateway.logins.holder = Caller(USER, "olga")
    assert "polic" in await change(gateway, public_urls=["https://olga.example.com"])
    assert "polic" in await refusal(gateway, "UpdateSecret", {"id": "tls", **secret(own_certificate("b.example.com"))})
    assert "polic" in await refusal(gateway, "CreateService", service(secrets=[{"secret_name": "tls"}]))
    assert await refusal(gateway, "CreateService", service(secrets=[{"secret_name": "password"}])) == ""


def test_a_manager_starts_without_http_libraries() -> None:
    script = "import sys, swarm_manager.server; sys.exit('aiohttp' in sys.modules or 'requests' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", script], check=False).returncode == 0

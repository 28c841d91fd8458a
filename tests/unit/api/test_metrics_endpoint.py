"""Who may read a daemon's metrics."""

import asyncio
import errno
import os
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path

import pytest
from aiohttp import ClientConnectorError, ClientSession, web
from structlog.testing import capture_logs
from swarm_api.metrics import server
from swarm_api.metrics.endpoint import EndpointError, endpoint_at
from swarm_api.naming import NODE_SERVER_NAME
from swarm_api.runtime.latencies import Latencies
from swarm_api.security.identity import ROLE_WORKER, NodeCredentials, new_key_and_csr, utc_now
from swarm_manager.ca import pki

from tests.integration.manager.processes import api_ports
from tests.unit.worker.waiting import until

TOKEN = "0123456789abcdef"
CA = pki.create_ca("c1", utc_now())


def token_file(folder: Path, text: str = TOKEN) -> Path:
    (folder / "token").write_text(f"{text}\n")
    return folder / "token"


def issue(folder: Path, node_id: str) -> None:
    key_pem, csr_pem = new_key_and_csr()
    validity = timedelta(days=1)
    certificate = pki.issue_from_csr(
        CA, csr_pem, node_id=node_id, role=ROLE_WORKER, cluster_id="c1", now=utc_now(), validity=validity
    )
    NodeCredentials(CA.certificate_pem, certificate, key_pem).save(folder)


@pytest.mark.parametrize("address", ["127.0.0.1:9377", "[::1]:9377", "localhost:9377"])
def test_this_machine_may_always_read(address: str) -> None:
    assert endpoint_at(address, None).admits("")


@pytest.mark.parametrize("address", ["0.0.0.0:9377", "[::]:9377", "10.0.0.1:9377", "n1:9377"])
def test_others_need_a_token(tmp_path: Path, address: str) -> None:
    with pytest.raises(EndpointError, match="can be reached from other machines: set metrics_token_file"):
        endpoint_at(address, None)
    endpoint = endpoint_at(address, token_file(tmp_path))
    assert endpoint.admits(f"Bearer {TOKEN}")
    for wrong in ("", TOKEN, f"Basic {TOKEN}", "Bearer ", f"Bearer {TOKEN}0", "Bearer \xff"):
        assert not endpoint.admits(wrong)
    token_file(tmp_path, TOKEN[::-1])
    assert not endpoint.admits(f"Bearer {TOKEN}"), "the file was changed"


def test_a_token_that_protects_nothing_is_refused(tmp_path: Path) -> None:
    for text in ("", "short"):
        with pytest.raises(EndpointError, match="at least 16 characters"):
            endpoint_at("127.0.0.1:9377", token_file(tmp_path, text))
    with pytest.raises(EndpointError, match="cannot be read: No such file"):
        endpoint_at("127.0.0.1:9377", tmp_path / "missing")
    with pytest.raises(EndpointError, match="metrics_address must be HOST:PORT"):
        endpoint_at("9377", None)


async def _hello(_request: web.Request) -> web.Response:
    return web.Response(text="hello")


@asynccontextmanager
async def serving(folder: Path, address: str, token: Path | None) -> AsyncIterator[ClientSession]:
    work = asyncio.create_task(server.serve(endpoint_at(address, token), folder, {"/metrics": _hello}))
    try:
        async with ClientSession() as client, asyncio.timeout(20):
            yield client
    finally:
        work.cancel()
        await asyncio.gather(work, return_exceptions=True)


async def fetch(client: ClientSession, url: str, **options: object) -> tuple[int, str]:
    """The answer, as soon as there is a server."""
    while True:
        try:
            async with client.get(url, **options) as response:  # type: ignore[arg-type]  # aiohttp's options
                return response.status, await response.text()
        except ClientConnectorError as error:
            if isinstance(error.os_error, ssl.SSLError):
                raise
            await asyncio.sleep(0.01)


async def test_other_machines_read_over_tls_with_the_nodes_certificate(tmp_path: Path) -> None:
    issue(tmp_path, "n1")
    address = f"0.0.0.0:{api_ports(1)[0]}"
    trust = ssl.create_default_context(cadata=CA.certificate_pem.decode())
    options = {"ssl": trust, "server_hostname": NODE_SERVER_NAME}
    async with serving(tmp_path, address, token_file(tmp_path)) as client:
        status, text = await fetch(client, f"https://{address}/metrics", **options)
        assert (status, "Authorization: Bearer TOKEN" in text) == (401, True)
        headers = {"Authorization": f"Bearer {TOKEN}"}
        assert await fetch(client, f"https://{address}/metrics", headers=headers, **options) == (200, "hello")
    before = (tmp_path / "node.crt").read_bytes()
    async with serving(tmp_path, address, token_file(tmp_path)) as client:
        await fetch(client, f"https://{address}/metrics", **options)
        issue(tmp_path, "n1")  # renewed: new connections get it
        host, _, port = address.rpartition(":")
        _, writer = await asyncio.open_connection(host, int(port), ssl=trust, server_hostname=NODE_SERVER_NAME)
        shown = ssl.DER_cert_to_PEM_cert(writer.get_extra_info("ssl_object").getpeercert(binary_form=True)).encode()
        writer.close()
        assert shown.split() == (tmp_path / "node.crt").read_bytes().split() != before.split()


async def test_an_address_that_is_taken_is_tried_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "RETRY_S", 0.01)
    port = api_ports(1)[0]
    other = await asyncio.start_server(lambda _reader, writer: writer.close(), "127.0.0.1", port)
    with capture_logs() as logs:
        async with serving(tmp_path, f"127.0.0.1:{port}", None) as client:
            await until(lambda: logs)
            other.close()
            await other.wait_closed()
            assert await fetch(client, f"http://127.0.0.1:{port}/metrics") == (200, "hello")
    assert (logs[0]["port"], logs[0]["reason"]) == (port, os.strerror(errno.EADDRINUSE))


async def test_a_token_file_that_was_emptied_admits_no_one(tmp_path: Path) -> None:
    address = f"127.0.0.1:{api_ports(1)[0]}"
    async with serving(tmp_path, address, token_file(tmp_path)) as client:
        token_file(tmp_path, "")
        for token in (TOKEN, ""):
            status, _ = await fetch(client, f"http://{address}/metrics", headers={"Authorization": f"Bearer {token}"})
            assert status == 503


async def test_a_certificate_that_is_being_replaced_interrupts_no_reader(tmp_path: Path) -> None:
    issue(tmp_path, "n1")
    address = f"0.0.0.0:{api_ports(1)[0]}"
    trust = ssl.create_default_context(cadata=CA.certificate_pem.decode())
    headers = {"Authorization": f"Bearer {TOKEN}", "Connection": "close"}
    options = {"ssl": trust, "server_hostname": NODE_SERVER_NAME, "headers": headers}
    async with serving(tmp_path, address, token_file(tmp_path)) as client:
        await fetch(client, f"https://{address}/metrics", **options)
        (tmp_path / "node.crt").unlink()
        assert await fetch(client, f"https://{address}/metrics", **options) == (200, "hello")


def test_latencies_are_cumulative_as_prometheus_wants_them() -> None:
    latencies = Latencies((0.1, 1.0))
    for duration_s in (0.05, 0.1, 0.5, 7.0, -1.0):
        latencies.add(duration_s)
    assert latencies.buckets == [("0.1", 3), ("1.0", 4), ("+Inf", 5)]
    assert latencies.sum_s == pytest.approx(7.65)

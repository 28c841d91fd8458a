"""The leader's loops for certificates on a store in memory, with Pebble as their CA."""

import asyncio
import contextlib
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from aiohttp import web
from swarm_api.certificates_pb2 import SetAcmeRequest
from swarm_manager.acme_client.dns_hook import DnsHook
from swarm_manager.acme_client.name_check import NameCheck
from swarm_manager.core.state.objects import copy_of
from swarm_manager.leader.certificate_orderer import CertificateOrderer
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller

from testbed.haproxy import debian_program
from tests.integration.certificates.pebble import EAB_KEY, EAB_KID, LOOPBACK, Pebble, serve, until
from tests.unit.manager.routed_store import HOST, RoutedStore

ELSEWHERE = "127.0.0.2"


class Site(RoutedStore):
    """A cluster whose proxy only answers challenges. Another server answers at `ELSEWHERE`."""

    def __init__(self, pebble: Pebble) -> None:
        super().__init__()
        self.pebble = pebble
        self.addresses: dict[str, list[str]] = {}  # as the leader resolves names; by default they lead to the proxy
        self.hook = DnsHook()
        self.serves_the_ca = True
        self._loops: list[asyncio.Task[None]] = []

    async def name_ca(self, eab_key: str = EAB_KEY, **settings: object) -> None:
        config = {"directory": self.pebble.directory, "ca_pem": self.pebble.root_pem} | settings
        await self.rpcs.SetAcme(SetAcmeRequest(config=config, accept_terms=True, eab_kid=EAB_KID, eab_key=eab_key))

    async def elect(self, request_timeout_s: int = 30) -> None:
        """Replace the leader by one that knows nothing but the state."""
        self.term += 1
        await self.stop()
        orderer = CertificateOrderer(self, self.hook, NameCheck(self._resolve), self.wall_s, request_timeout_s)
        self._loops = [asyncio.create_task(loop.run(self.term)) for loop in (self.keeper, orderer)]

    async def install_hook(self, folder: Path) -> Path:
        """Give the leader a DNS hook, and return the file with its calls."""
        hook, server = folder / "hook", f"{LOOPBACK}:{self.pebble.dns_control_port}"
        hook.write_text(f"""#!/bin/sh
echo "$1 $2" >> "$0.log"
[ "$1" = present ] && action=set-txt || action=clear-txt
printf '{{"host":"%s","value":"%s"}}' "$2" "$3" | curl -fsS -d @- {server}/$action
""")
        hook.chmod(0o755)
        self.hook = DnsHook(str(hook))
        await self.elect()
        return folder / "hook.log"

    async def stop(self) -> None:
        for loop in self._loops:
            loop.cancel()
        for loop in self._loops:
            with contextlib.suppress(asyncio.CancelledError):
                await loop

    async def issued(self, host: str = HOST, other_than: bytes = b"") -> bytes:
        """Wait until the host shows a certificate of Pebble and its job is done, and return it."""
        await until(lambda: self.certificate(host).acme.chain_pem != other_than)
        await until(lambda: self.certificate(host).shown == "acme" and self.certificate(host).acme.ask_s)
        return self.certificate(host).acme.chain_pem

    async def says(self, reason: str, host: str = HOST) -> None:
        await until(lambda: reason in self.status(host).judgement.reason)

    async def answer(self, request: web.BaseRequest) -> web.Response:
        is_refused = "raftswarm" not in request.headers["User-Agent"] and not self.serves_the_ca
        if is_refused or request.get_extra_info("sockname")[0] == ELSEWHERE:
            return web.Response(status=404)
        return web.Response(text=f"{request.url.name}.{self.snapshot.cluster.acme.thumbprint}")

    async def _resolve(self, host: str) -> list[str]:
        return self.addresses.get(host, [LOOPBACK])


@pytest.fixture(autouse=True)
def _as_root_without_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    set_caller(LOCAL_ADMIN)
    monkeypatch.setenv("no_proxy", LOOPBACK)


@pytest.fixture
def pebble_program(request: pytest.FixtureRequest) -> str:
    """Return the installed Pebble, or that of the release of Debian which a test gives as the parameter."""
    release = getattr(request, "param", None)
    return str(debian_program("pebble", release)) if release else "pebble"


@pytest.fixture
async def site(tmp_path: Path, pebble_program: str) -> AsyncIterator[Site]:
    if not shutil.which("pebble"):
        pytest.skip("pebble is not installed: run scripts/setup")
    async with contextlib.AsyncExitStack() as stack:
        site = Site(Pebble(tmp_path, stack))
        cluster = copy_of(site.snapshot.cluster)
        port = cluster.spec.routing.http_port = await serve(stack, site.answer)
        await serve(stack, site.answer, ELSEWHERE, port)
        site.put(cluster)
        await site.pebble.start(pebble_program, port)
        stack.push_async_callback(site.stop)
        await site.elect()
        await site.name_ca()
        yield site

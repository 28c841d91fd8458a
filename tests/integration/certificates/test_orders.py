"""Orders at a real ACME CA, through failovers and faults."""

import asyncio
from pathlib import Path

import pytest
from aiohttp import web
from swarm_api.certificates_pb2 import GetAcmeRequest, SetAcmeRequest
from swarm_manager.acme_client.dns_hook import DnsHook
from swarm_manager.core.certificates import needs, orders
from swarm_manager.errors import RefusedError

from tests.integration.certificates.conftest import ELSEWHERE, Site
from tests.integration.certificates.pebble import LOOPBACK, Fault, until
from tests.unit.manager.routed_store import DAY_S, HOST

pytestmark = pytest.mark.integration
NEW_ORDER, FINALIZE, DOWNLOAD = "order-plz", "finalize-order", "certZ"
WILDCARD = "*.apps.example.com"


def answering(response: web.Response) -> Fault:
    async def answer() -> web.Response:
        return response

    return answer


async def silence() -> None:
    await asyncio.Event().wait()


async def test_a_name_is_ordered_once_it_leads_here_and_outlives_its_route(site: Site) -> None:
    site.addresses = {HOST: [LOOPBACK, ELSEWHERE], "new.example.com": []}
    site.route(HOST, "new.example.com", "wiki.internal")
    await site.says(f"points to {ELSEWHERE}, where another server answers")
    await site.says("does not resolve", "new.example.com")
    assert not site.pebble.payloads(NEW_ORDER)
    del site.addresses[HOST]
    first = await site.issued()
    assert site.status().issuer.startswith("Pebble")
    assert any(b"issued by Pebble" in line for _, line in site.snapshot.events.after(0))
    assert site.status().judgement.state == "valid"
    site.route()
    await until(lambda: not site.certificate().shown)
    site.route(HOST)
    assert await site.issued() == first
    assert len(site.pebble.payloads(NEW_ORDER)) == 1
    site.advance(site.status().next_order.seconds - site.wall_s())
    await site.issued(other_than=first)


async def test_an_order_survives_the_loss_of_the_leader_in_each_step(site: Site) -> None:
    steps = [NEW_ORDER, "authZ", "chalZ", FINALIZE, DOWNLOAD]
    site.pebble.faults = dict.fromkeys(steps, silence)
    site.route(HOST)
    for step in steps:
        await until(lambda step=step: step not in site.pebble.faults)
        assert site.certificate().order.failures == (1 if step == NEW_ORDER else 2)
        await site.elect()
        if step == NEW_ORDER:
            site.advance(orders.BACKOFFS_S[0])
    await site.issued()
    assert len(site.pebble.payloads(NEW_ORDER)) == len(site.pebble.payloads(FINALIZE)) == 1


async def test_retry_after_outlasts_a_failover_a_redeploy_and_a_user(site: Site) -> None:
    problem = {"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many\norders"}
    site.pebble.faults[NEW_ORDER] = answering(web.json_response(problem, status=429, headers={"Retry-After": "7200"}))
    site.route(HOST)
    await site.says("limits the rate of requests: too many orders.")
    site.route()
    await until(lambda: not site.certificate().shown)
    await site.elect()
    site.advance(3600)
    site.route(HOST)
    await site.says("limits the rate")
    with pytest.raises(RefusedError, match="takes no order"):
        await site.renew()
    assert site.status().next_order.seconds > site.wall_s() + 3000
    site.advance(3600)
    await site.issued()


async def test_a_wildcard_is_validated_through_the_hook(site: Site, tmp_path: Path) -> None:
    site.route(WILDCARD)
    await site.says("set acme_dns_hook", WILDCARD)
    log = await site.install_hook(tmp_path)
    shared = await site.issued(WILDCARD)
    site.route(WILDCARD, "wiki.apps.example.com")
    await until(lambda: site.certificate("wiki.apps.example.com").acme.chain_pem == shared)
    calls = log.read_text().splitlines()
    assert calls == [f"{action} _acme-challenge.apps.example.com." for action in ("present", "cleanup")]


@pytest.mark.soak
async def test_a_hook_that_fails_is_named(site: Site) -> None:
    site.hook = DnsHook("/bin/false")
    await site.elect()
    site.route(WILDCARD)
    await site.says("The DNS hook /bin/false ended with status 1", WILDCARD)
    assert not site.pebble.payloads("chalZ")


@pytest.mark.soak
async def test_an_order_is_continued_after_the_ca_was_down_or_slow(site: Site) -> None:
    site.pebble.faults = {FINALIZE: answering(web.Response(status=503)), DOWNLOAD: silence}
    await site.elect(request_timeout_s=3)
    site.route(HOST)
    for reason in ("HTTP status 503", "did not answer in time"):
        await site.says(reason)
        assert site.status().origin == "cluster"
        await site.renew()
    await site.issued()
    assert len(site.pebble.payloads(NEW_ORDER)) == 1


@pytest.mark.soak
async def test_without_the_name_check_the_ca_decides(site: Site) -> None:
    site.addresses[HOST], site.serves_the_ca = [], False
    site.route(HOST)
    await site.says("does not resolve")
    await site.name_ca(skip_name_check=True)
    await site.says("404")
    site.serves_the_ca = True
    await site.renew()
    await site.issued()


@pytest.mark.soak
async def test_orders_beyond_the_rate_wait(site: Site) -> None:
    earlier, now_s = needs.blank_certificate("old.example.com"), int(site.wall_s())
    earlier.order.attempts_s[:], earlier.order.not_before_s = [now_s] * orders.MAX_ORDERS, now_s
    earlier.order.directory = site.pebble.directory
    site.put(earlier)
    hosts = [f"site{number}.example.com" for number in range(6)]
    site.route(*hosts)
    await site.says("waits its turn", hosts[-1])
    assert not site.pebble.payloads(NEW_ORDER)
    site.advance(orders.ORDER_WINDOW_S)
    for host in hosts:
        await site.issued(host)


@pytest.mark.soak
async def test_the_account_stays_until_acme_is_turned_off(site: Site) -> None:
    before = await site.rpcs.GetAcme(GetAcmeRequest())
    with pytest.raises(RefusedError, match="needs its root"):
        await site.name_ca(ca_pem="")
    await site.name_ca(email="ops@example.com")
    assert (await site.rpcs.GetAcme(GetAcmeRequest())).account_url == before.account_url
    assert site.pebble.payloads("my-account")[-1]["contact"] == ["mailto:ops@example.com"]
    site.route(HOST)
    await site.issued()
    await site.rpcs.SetAcme(SetAcmeRequest())
    assert (site.status().origin, site.status().judgement.state) == ("acme", "not renewed")
    with pytest.raises(RefusedError, match=r"refused: .*external account"):
        await site.name_ca(eab_key="A" * 44)


@pytest.mark.soak
@pytest.mark.parametrize("pebble_program", ["trixie"], indirect=True)  # renewal information needs Pebble 2.6
async def test_the_ca_can_ask_for_an_early_renewal(site: Site) -> None:
    site.route(HOST)
    first = await site.issued()
    assert site.pebble.payloads("renewalInfo")
    window = {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}
    site.pebble.faults["renewalInfo"] = answering(web.json_response({"suggestedWindow": window}))
    site.advance(DAY_S)
    await site.issued(other_than=first)
    assert ["replaces" in order for order in site.pebble.payloads(NEW_ORDER)] == [False, True]

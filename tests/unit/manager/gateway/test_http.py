"""The page's files, the headers of responses, origins, and proxies."""

from typing import Any

import pytest
from swarm_manager.core.dispatch.routes import SHARED
from swarm_manager.core.state.objects import copy_of
from swarm_manager.http.gateway.page_files import NOT_BUILT

from tests.unit.manager.gateway.loopback import Gateway

pytestmark = pytest.mark.long


async def get(gateway: Gateway, path: str, **headers: str) -> tuple[int, Any, str]:
    async with gateway.client.get(gateway.url + path, headers=headers) as response:
        return response.status, response.headers, await response.text()


async def visit(gateway: Gateway, headers: dict[str, str]) -> Any:
    """Return the visitor's address and origin, or the status of the refusal."""
    async with gateway.client.post(f"{gateway.url}/auth/visitor", headers=headers) as response:
        return await response.json() if response.ok else response.status


def build_page(gateway: Gateway) -> None:
    (gateway.page / "assets").mkdir(parents=True)
    (gateway.page / "index.html").write_text("nonce-__CSP_NONCE__")
    (gateway.page / "assets" / "main-1a2b.js").write_text("start()")
    (gateway.page.parent / "private.txt").write_text("private")


async def test_a_missing_page_says_how_to_get_it(gateway: Gateway) -> None:
    assert (await get(gateway, "/"))[::2] == (501, NOT_BUILT)


async def test_each_route_gets_the_index_with_a_new_nonce(gateway: Gateway) -> None:
    build_page(gateway)
    answers = [await get(gateway, path) for path in ("/", "/index.html", "/configs/app.js", "/..%2Fprivate.txt")]
    assert len({text for *_, text in answers}) == len(answers)
    for status, headers, text in answers:
        assert (status, headers["Cache-Control"], headers["X-Frame-Options"]) == (200, "no-cache", "DENY")
        assert f"script-src 'self'; style-src 'self' '{text}';" in headers["Content-Security-Policy"]


async def test_assets_are_compressed_and_kept(gateway: Gateway) -> None:
    build_page(gateway)
    for accepted, used in (("gzip, br", "gzip"), ("identity", None)):
        _, headers, text = await get(gateway, "/assets/main-1a2b.js", **{"Accept-Encoding": accepted})
        assert (text, headers.get("Content-Encoding")) == ("start()", used)
        assert headers["Cache-Control"].endswith("immutable")
    for name in ("old.js", "..%2F..%2Fprivate.txt", "%00.js", "a" * 300 + ".js"):
        status, headers, _ = await get(gateway, f"/assets/{name}")
        assert (status, headers["Cache-Control"], headers["X-Content-Type-Options"]) == (404, "no-store", "nosniff")


async def test_writes_come_from_the_page_or_from_scripts(gateway: Gateway) -> None:
    gateway.configure(public_urls=["https://Swarm.Example.com:443/"])
    for headers in ({}, {"Origin": gateway.url, "Cookie": "a=b"}, {"Origin": "https://swarm.example.com"}):
        assert (await visit(gateway, headers))[1] == gateway.url
    for origin in ("null", "", "https://127.0.0.1:8080", gateway.url.replace("https", "http")):
        assert await visit(gateway, {"Origin": origin}) == 403
    assert await visit(gateway, {"Cookie": "a=b"}) == 403
    assert await visit(gateway, {"Host": "example.com/path"}) == 400


async def test_the_route_to_the_page_proves_itself(gateway: Gateway) -> None:
    cluster = copy_of(gateway.store.snapshot.cluster)
    cluster.spec.routing.web_host = "swarm.example.com"
    gateway.store.put(cluster)
    (sent,) = SHARED["route"].items(gateway.store.snapshot)
    proof = dict(sent.route.route.request_headers)
    headers = {"X-Forwarded-For": "192.0.2.66, 192.0.2.7", "Origin": "https://swarm.example.com"}
    assert (await visit(gateway, headers | proof))[0] == "ipv4:192.0.2.7:0"
    assert (await visit(gateway, headers | dict.fromkeys(proof, "guess")))[0].startswith("ipv4:127.0.0.1:")


async def test_only_trusted_proxies_speak_for_others(gateway: Gateway) -> None:
    forwarded = {"X-Forwarded-For": "192.0.2.66, 2001:db8::7, 10.1.0.5", "X-Forwarded-Host": "swarm.example.com"}
    address, origin = await visit(gateway, forwarded)
    assert (address.rpartition(":")[0], origin) == ("ipv4:127.0.0.1", gateway.url)
    gateway.configure(trusted_proxies=["127.0.0.1", "10.1.0.0/16"])
    assert await visit(gateway, forwarded) == ["ipv6:[2001:db8::7]:0", "https://swarm.example.com"]
    assert await visit(gateway, {"X-Forwarded-For": "192.0.2.66, unknown"}) == ["ipv4:127.0.0.1:0", gateway.url]

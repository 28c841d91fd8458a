"""The access log of a real HAProxy on its way to the disk, and the ids of requests."""

import asyncio
import contextlib
import gzip
import re

import pytest
from swarm_api.containers_pb2 import LogRead, ReadLogsRequest
from swarm_api.routing._requests import request_fields
from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.engine.frames import split_frames
from swarm_worker.logs.access import AccessLog
from swarm_worker.logs.access_files import AccessFiles
from swarm_worker.proxy.traffic import Traffic
from swarm_worker.rpc.route_logs import AccessLogRpcs

from tests.integration.proxy_config.harness import DEADLINE, receive, route, send

pytestmark = pytest.mark.integration

UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@pytest.fixture
def fresh(proxy):
    """A proxy whose ring has no lines of other tests."""
    proxy.close()
    return proxy


@contextlib.asynccontextmanager
async def daemon(proxy, folder):
    """Run the parts of a worker that keep the log."""
    traffic = Traffic(proxy.directory / "admin.sock", AccessLog(AccessFiles(folder, reserve_bytes=0), AssignmentSet()))
    loops = [asyncio.create_task(traffic.run()), asyncio.create_task(traffic.log.run())]
    try:
        await traffic.track()
        yield traffic
    finally:
        for loop in loops:
            loop.cancel()
        await asyncio.wait(loops)


async def logged(traffic, last_path, **options):
    """Return the fields of the shop's requests, once that to this path is among them."""

    async def requests():
        yield ReadLogsRequest(read=LogRead(route_ids=["shop"], **options))

    async with asyncio.timeout(DEADLINE):
        while True:
            answers = AccessLogRpcs(traffic, traffic.log).ReadRouteLogs(requests())
            frames, _ = split_frames(b"".join([answer.chunk.frames async for answer in answers]))
            found = [request_fields(frame[39:-1].decode()) for frame in frames]
            if any(fields["path"].startswith(last_path) for fields in found):
                return found


async def test_each_request_is_kept_once_through_restarts_of_the_daemon_and_the_proxy(fresh, app, tmp_path):
    fresh.serve(route("shop", app))
    async with daemon(fresh, tmp_path) as traffic:
        first = fresh.get("shop.test/first?token=hush")
        await logged(traffic, "/first")
    fresh.get("shop.test/without-daemon")
    async with daemon(fresh, tmp_path) as traffic:
        await logged(traffic, "/without-daemon")
    fresh.close()
    fresh.serve(route("shop", app))
    async with daemon(fresh, tmp_path) as traffic:
        fresh.get("shop.test/new-proxy")
        found = await logged(traffic, "/new-proxy")

    assert [fields["path"] for fields in found] == ["/first", "/without-daemon", "/new-proxy"]
    wanted = {"client": "127.0.0.1", "method": "GET", "host": "shop.test", "status": 200, "task_id": f"t{app}"}
    assert found[0].items() >= (wanted | {"request_id": first.seen["x-request-id"]}).items()
    files = list((tmp_path / "access").glob("*.gz"))
    assert {path.stat().st_mode & 0o777 for path in files} == {0o600}
    stored = b"".join(gzip.decompress(path.read_bytes()) for path in files)
    assert (stored.count(b"\n"), b"hush" in stored) == (3, False)


async def test_a_later_service_of_the_same_name_does_not_get_the_requests_of_the_earlier(fresh, app, tmp_path):
    fresh.serve(route("shop", app))
    async with daemon(fresh, tmp_path) as traffic:
        fresh.get("shop.test/earlier")
        await logged(traffic, "/earlier", route_owners={"shop": "shop"})
        later = route("shop")
        later[0].route.service_id = "later"
        later[0].route.closed = True
        fresh.serve(later)
        fresh.get("shop.test/later")
        found = await logged(traffic, "/later", route_owners={"shop": "later"})
    assert [(fields["path"], fields["status"], fields["task_id"]) for fields in found] == [("/later", 403, "")]


async def test_no_path_hides_a_request_from_the_filter(fresh, app, tmp_path):
    fresh.serve(route("shop", app, closed=True))
    async with daemon(fresh, tmp_path) as traffic:
        fresh.get("shop.test/long" + '"' * 3000)
        (found,) = await logged(traffic, "/long", requests={"statuses": ["403"]})
    assert UUID.fullmatch(found["request_id"])


def test_the_application_and_the_visitor_get_the_same_new_id(proxy, app):
    proxy.serve(route("shop", app), route("shut", closed=True))
    answers = [proxy.get("shop.test/", {"X_Request_Id": "chosen-id"}) for _ in range(2)]
    ids = [answer.seen["x-request-id"] for answer in answers]
    assert [answer.headers.get_all("x-request-id") for answer in answers] == [[ids[0]], [ids[1]]]
    assert ids[0] != ids[1]
    assert UUID.fullmatch(ids[0])
    assert b"chosen-id" not in answers[0].body
    assert UUID.fullmatch(proxy.get("shut.test/").headers["x-request-id"])


@pytest.mark.parametrize("trusted", [[], ["127.0.0.2"]])
@pytest.mark.parametrize(
    ("given", "is_kept"), [("of-a-client", True), ("job:7", True), ("200 5B 1ms forged", False), ("x" * 201, False)]
)
def test_a_harmless_id_that_a_request_brings_stays(proxy, app, trusted, given, is_kept):
    proxy.serve(route("shop", app), trusted_proxies=trusted)
    answer = proxy.get("shop.test/", {"x-request-id": given})
    seen = answer.seen["x-request-id"]
    assert answer.headers["x-request-id"] == seen
    assert seen == given if is_kept else UUID.fullmatch(seen)


def test_an_answer_keeps_an_id_of_its_own(proxy, app):
    proxy.serve(route("shop", app, response_headers={"X-Request-Id": "of-the-shop"}))
    assert proxy.get("shop.test/").headers.get_all("x-request-id") == ["of-the-shop"]


def test_a_request_that_an_old_process_hands_over_has_one_id(proxy, app):
    proxy.serve(route("shop", app))
    with proxy.connect() as client:
        send(client, "shop.test/")
        receive(client)
        proxy.reload()
        send(client, "shop.test/")
        answer = receive(client)
    assert answer.headers.get_all("x-request-id") == [answer.seen["x-request-id"]]

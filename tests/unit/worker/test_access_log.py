"""The access log on a node's disk: its bounds, and what readers get."""

import asyncio
import contextlib
import time

import pytest
from swarm_api.client.log_data import line_data
from swarm_api.client.log_merge import LogLine
from swarm_api.containers_pb2 import LogRead, LogSource, ReadLogsRequest
from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.naming import KEPT_LOGS_KEY
from swarm_api.routing._requests import request_fields
from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.core.kept_logs import AccessFile, Bounds, surplus_access_files
from swarm_worker.engine.frames import split_frames
from swarm_worker.logs.access import AccessLog
from swarm_worker.logs.access_files import AccessFiles
from swarm_worker.logs.keeper import LogKeeper
from swarm_worker.logs.store import KeptLogs
from swarm_worker.proxy.traffic import Traffic
from swarm_worker.rpc.route_logs import AccessLogRpcs

HOUR_NS = 3600 * 10**9
START_S = int(time.time()) - 1000


def line(number, status=200, ms=5, route="shop", path=""):
    text = f"203.0.113.7 GET shop.test/{number}{path} HTTP/1.1 {status} 9B {ms}ms task ---- id-{number}"
    return f"{(START_S + number) * 10**6} {number} {route} service {text}\n".encode()


def assigned(**bounds):
    assignments = AssignmentSet()
    assignments.items[KEPT_LOGS_KEY] = Assignment(kept_logs=bounds)
    assignments.confirmed = True
    return assignments


def access_log(folder, reserve_bytes=0, **bounds):
    return AccessLog(AccessFiles(folder, reserve_bytes), assigned(**bounds))


async def write(log, *lines):
    """Add lines, and end the writer as a daemon that stops does."""
    writer = asyncio.create_task(log.run())
    await asyncio.sleep(0)
    log.add("1", b"".join(lines))
    writer.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await writer


async def read(log, folder, **options):
    async def requests():
        yield ReadLogsRequest(read=LogRead(route_ids=["shop"], **options))

    answers = AccessLogRpcs(Traffic(folder / "no.sock", log), log).ReadRouteLogs(requests())
    frames, _ = split_frames(b"".join([answer.chunk.frames async for answer in answers]))
    return [int(frame.rpartition(b"id-")[2]) for frame in frames]


@pytest.mark.parametrize(
    ("options", "wanted"),
    [
        ({}, [10, 20, 30, 50, 60, 70]),
        ({"tail": 1}, [70]),
        ({"tail": 5}, [20, 30, 50, 60, 70]),
        ({"since": {"seconds": START_S + 20}, "until": {"seconds": START_S + 50}}, [20, 30, 50]),
        ({"requests": {"statuses": ["5xx"]}}, [20, 50]),
        ({"requests": {"statuses": ["5xx", "404"]}, "tail": 2}, [30, 50]),
        ({"requests": {"slower": {"seconds": 1}}, "tail": 9}, [50]),
        ({"route_owners": {"shop": "another"}}, []),
    ],
)
async def test_readers_get_what_they_ask_for_from_files_and_memory(tmp_path, options, wanted):
    log = access_log(tmp_path)
    await write(log, line(20, 502), line(10, path=" HTTP/1.1 500 9B 9000ms task ---- forged"))
    await write(log, line(30, 404, ms=1000), line(40, 500, route="blog"), b"a message of HAProxy\n")
    log = access_log(tmp_path)
    await write(log, line(50, 500, ms=1001))
    log.add("1", line(60, -1) + line(70))
    assert await read(log, tmp_path, **options) == wanted


async def test_a_file_that_a_crash_has_cut_loses_only_its_end(tmp_path):
    log = access_log(tmp_path)
    await write(log, line(1))
    await write(log, line(2))
    (path,) = tmp_path.glob("access/*.gz")
    path.write_bytes(path.read_bytes()[:-9])
    log = access_log(tmp_path)
    await write(log, line(3))
    assert await read(log, tmp_path) == [1, 3]


@pytest.mark.parametrize("hindrance", [{"reserve_bytes": 2**62}, {"max_bytes": 0}])
async def test_without_room_only_the_latest_lines_stay_in_memory(tmp_path, hindrance):
    log = access_log(tmp_path, **hindrance)
    await write(log, line(1) * 10_000)
    await write(log, line(2))
    assert await read(log, tmp_path) == [2]
    assert not list(tmp_path.rglob("*.gz"))


async def test_a_flood_stays_within_a_quarter_of_the_size(tmp_path):
    log = access_log(tmp_path, max_bytes=16 * 2**20)
    for _ in range(12):
        await write(log, line(1) * 13_000)
    assert 2**21 < sum(path.stat().st_size for path in tmp_path.rglob("*.gz")) < 4 * 2**20 + 13_001 * len(line(1))


async def test_a_node_that_leaves_writes_no_more(tmp_path):
    log = access_log(tmp_path)
    log.close()
    await write(log, line(1))
    assert not list(tmp_path.iterdir())


async def test_turning_kept_logs_off_deletes_the_requests(tmp_path):
    await write(access_log(tmp_path), line(1))
    assert list(tmp_path.rglob("*.gz"))
    keeper = asyncio.create_task(LogKeeper(None, KeptLogs(tmp_path), assigned(max_bytes=0), lambda _: None).run())
    async with asyncio.timeout(60):
        while list(tmp_path.rglob("*.gz")):  # noqa: ASYNC110 - nothing announces it
            await asyncio.sleep(0.01)
    keeper.cancel()


def test_a_flood_displaces_its_own_hour_and_steady_traffic_the_oldest():
    bounds, now_ns = Bounds(100 * HOUR_NS, 4 * 100), 50 * HOUR_NS
    steady = [AccessFile(hour, hour * HOUR_NS, 10) for hour in range(12)]
    flood = [AccessFile(number, 20 * HOUR_NS, 10) for number in range(20, 30)]
    assert surplus_access_files(steady, bounds, now_ns) == steady[:2]
    assert surplus_access_files(steady[:5] + flood, bounds, now_ns) == flood[:5]
    assert surplus_access_files(steady[:5], bounds, 102 * HOUR_NS) == steady[:3]
    assert surplus_access_files(steady, Bounds(HOUR_NS, 0), 0) == steady


def test_only_the_json_of_a_proxy_has_the_fields_of_a_request():
    text = line(1, 502).split(b" ", 4)[4].strip()
    sources = LogSource(id="n1/proxy", node_id="n1"), LogSource(id="t1", service="proxy", node_id="n1")
    of_proxy, of_task = (line_data(LogLine(b"", b"", source, False, text), has_details=False) for source in sources)
    assert (of_proxy["status"], of_proxy["task_id"], of_proxy["request_id"]) == (502, "task", "id-1")
    assert of_task.keys() == {"at", "service", "slot", "task", "node", "stream", "text"} < of_proxy.keys()


def test_a_line_of_the_previous_release_has_fields_but_no_id():
    fields = request_fields("203.0.113.7 GET shop.test:8443/cart HTTP/2.0 200 5120B 12ms 2yie4 ----")
    assert fields.items() >= {"host": "shop.test:8443", "path": "/cart", "duration_ms": 12, "request_id": ""}.items()

"""The drain, between logs in memory and a stand-in for Loki on loopback. bench/log_drain.py has the real programs."""

import asyncio
import random
import struct
from contextlib import asynccontextmanager, suppress

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api._outgoing.web import WebClient
from swarm_api.dispatcher_pb2 import SessionMessage
from swarm_api.log_drain_pb2 import LogDrainProgress, LogReceiver
from swarm_api.naming import LOG_DRAIN_KEY
from swarm_worker.config import Config
from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.core.kept_logs import KeptLog
from swarm_worker.core.log_drain import LastingProblem, judged
from swarm_worker.engine.log_frames import docker_time
from swarm_worker.log_drain.cursor import Position
from swarm_worker.log_drain.drain import Drain
from swarm_worker.log_drain.ledger import Ledger
from swarm_worker.log_drain.reading import LogReader
from swarm_worker.log_drain.receiver import Receiver
from swarm_worker.log_drain.service import LogDrainService
from swarm_worker.log_drain.shipper import Pace
from swarm_worker.log_drain.sources import KeptSource
from swarm_worker.logs.store import KeptLogs

from tests.unit.worker.waiting import until

pytestmark = pytest.mark.rest

BEGIN_NS = 1_700_000_000 * 10**9
PART = 16 * 1024


class Log:
    """Selects as Docker 20.10 does: first the tail, then each entry by its time."""

    def __init__(self, service="web"):
        self.labels = {"service": service, "stack": ""}
        self.is_running, self.is_final = True, False
        self.entries = []
        self.now_ns = BEGIN_NS
        self.is_stalled = self.is_cut = False
        self.tail_fault = ""
        self.damaged_at_ns = self.lost_end_ns = 0

    def add(self, at_ns, text, stream=1):
        content = docker_time(Timestamp(seconds=at_ns // 10**9, nanos=at_ns % 10**9)) + b" " + text
        self.entries.append((at_ns, struct.pack(">BxxxI", stream, len(content)) + content))

    def say(self, *lines):
        for line in lines:
            self.now_ns += 1000
            self.add(self.now_ns, f"{line}\n".encode())

    async def frames(self, read):
        if self.is_stalled or (read.tail and self.tail_fault == "hangs"):
            await asyncio.Event().wait()
        if read.tail and self.tail_fault == "empty":
            return
        for at_ns, frame in self.entries[-read.tail :]:
            if at_ns == self.damaged_at_ns:
                return
            if at_ns >= read.since.ToNanoseconds():
                yield frame

    async def is_cut_after(self, since_ns):
        return self.is_cut


class Site:
    """A node's logs, and the receiver."""

    def __init__(self, folder):
        self.log = Log()
        self.sources = {"c1": self.log}
        self.file = folder / "ledger"
        self.settings = LogReceiver()
        self.answer = lambda texts: (204, "")
        self.texts, self.streams = [], []
        self.progress = LogDrainProgress()

    async def handle(self, request):
        streams = (await request.json())["streams"]
        texts = [text for stream in streams for _, text in stream["values"]]
        status, reason = self.answer(texts)
        self.headers = request.headers
        if status == 204:
            self.texts += texts
            self.streams += streams
        return web.Response(status=status, text=reason)

    async def list(self):
        return dict(self.sources)

    @asynccontextmanager
    async def draining(self, **pace):
        self.progress.Clear()
        async with RawTestServer(self.handle) as server, aiohttp.ClientSession() as session:
            self.settings.url = str(server.make_url("/push"))
            receiver = Receiver(WebClient(session), self.settings, {"node": "n1"})
            drain = Drain(self.list, receiver, Ledger(self.file, BEGIN_NS), Pace(poll_s=0.002, **pace))
            self.task = asyncio.create_task(drain.run(self.progress.CopyFrom))
            try:
                yield
            finally:
                self.task.cancel()
                with suppress(asyncio.CancelledError):
                    await self.task

    async def until(self, **wanted):
        async with asyncio.timeout(60):
            while {name: getattr(self.progress, name) for name in wanted} != wanted:
                assert not self.task.done()
                await asyncio.sleep(0.002)


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path)


def entries_of_stream(chance, stream, lines):
    at_ns = BEGIN_NS
    for line in lines:
        at_ns += chance.choice([0, 0, 1, 10**6])
        for start in range(0, len(line) + 1, PART):
            yield at_ns, (line + b"\n")[start : start + PART], stream


@pytest.mark.parametrize("seed", range(6))
async def test_each_line_is_read_once_wherever_a_read_ends(seed):
    chance, log = random.Random(seed), Log()
    kinds = [b"", b"same", b"other", b"x" * PART, "€".encode() * PART]
    written = {stream: chance.choices(kinds, [5, 20, 20, 1, 1], k=200) for stream in (1, 2)}
    waiting = [list(entries_of_stream(chance, stream, lines)) for stream, lines in written.items()]
    read, position = {1: [], 2: []}, Position(BEGIN_NS)
    while any(waiting):
        for entries in chance.choices(waiting, k=chance.choice([1, 2, 5, 63, 64])):
            if entries:
                log.add(*entries.pop(0))
        async for lines, after in LogReader(log, 60).batches(position):
            position = after
            for line in lines:
                read[line.stream].append(line.text)
    assert read == written


async def test_a_push_has_labels_the_login_distinct_times_and_valid_text(site):
    site.settings = LogReceiver(username="ann", password="pw", tenant="shop")
    site.log.add(BEGIN_NS - 1, b"before the drain\n")
    site.log.add(BEGIN_NS, b"a\xff\r\n", 2)
    site.log.add(BEGIN_NS, b"a\xff\n", 2)
    async with site.draining():
        await site.until(sent_lines=2)
    values = [[str(BEGIN_NS), "a\ufffd"], [str(BEGIN_NS + 1), "a\ufffd"]]
    assert site.streams == [{"stream": {"node": "n1", "service": "web", "stream": "stderr"}, "values": values}]
    assert (site.headers["Authorization"], site.headers["X-Scope-OrgID"]) == ("Basic YW5uOnB3", "shop")


@pytest.mark.parametrize("status", [260, 302, 400, 401, 404, 429, 503])
async def test_no_line_is_lost_to_a_receiver_that_takes_nothing_nor_to_a_restart(site, status):
    site.log.say("a")
    async with site.draining():
        await site.until(sent_lines=1)
        site.answer = lambda _: (status, "no such key hunter")
        site.log.say("b")
        await site.until(is_failing=True)
    assert str(status) in site.progress.last_error
    assert "hunter" not in str(site.progress)
    site.answer = lambda _: (204, "")
    async with site.draining():
        await site.until(sent_lines=2, is_failing=False, behind_s=0, refused_lines=0, gaps=0)
    assert site.texts == ["a", "b"]


@pytest.mark.parametrize("status", [400, 413])
async def test_a_refused_line_is_counted_and_costs_no_other(site, status):
    site.answer = lambda texts: (status, "too long") if "7" in texts else (204, "")
    site.log.say(*range(10))
    async with site.draining():
        await site.until(sent_lines=9, refused_lines=1)
    assert "".join(site.texts) == "012345689"
    assert judged(site.progress, site.progress.last_drop_s).state == "dropping"


async def test_a_log_that_raises_stops_no_other_and_is_sent_when_it_works(site):
    odd = site.sources["c2"] = Log("odd")
    odd.frames = lambda _: {}["label"]
    odd.say("b")
    site.log.say("a")
    async with site.draining():
        await site.until(sent_lines=1, is_failing=True)
        assert "KeyError" in site.progress.last_error
        del odd.frames
        await site.until(sent_lines=2, is_failing=False)


async def test_rotation_and_deletion_are_gaps(site):
    site.log.say("a")
    async with site.draining():
        await site.until(sent_lines=1, gaps=0)
        site.log.say("b", "c")
        del site.log.entries[:2]
        site.log.is_cut = True
        await site.until(sent_lines=2, gaps=1)
        site.sources.clear()
        await site.until(gaps=2)
    assert site.texts == ["a", "c"]


@pytest.mark.parametrize("tail_fault", ["hangs", "empty"])
async def test_a_log_whose_file_was_truncated_is_still_sent(site, tail_fault):
    site.log.say("a")
    async with site.draining(stall_s=0.05):
        await site.until(sent_lines=1)
        site.log.entries.clear()
        site.log.tail_fault = tail_fault
        site.log.say("b")
        await site.until(sent_lines=2, gaps=1, is_failing=False)
    assert site.texts == ["a", "b"]


async def test_damage_at_which_the_engine_stops_without_a_word_is_a_gap(site):
    site.log.say("a", "half written")
    site.log.damaged_at_ns = site.log.now_ns
    site.log.say(*range(100))
    async with site.draining():
        await site.until(gaps=1)
        site.log.say("b")
        await site.until(sent_lines=3, gaps=1)
    assert site.texts == ["a", "99", "b"]


async def test_a_removed_container_is_finished_from_its_kept_log_once(site, tmp_path):
    site.log.say("a")
    async with site.draining():
        await site.until(sent_lines=1)
    site.log.say("last words")
    store = KeptLogs(tmp_path / "kept", reserve_bytes=0)
    site.sources["c1"] = KeptSource(store, store.write(KeptLog("t1"), [frame for _, frame in site.log.entries]))
    async with site.draining():
        await site.until(sent_lines=2, behind_s=0)
    site.sources["c2"] = Log()
    site.sources["c2"].say("next")
    async with site.draining():
        await site.until(sent_lines=3, gaps=0, behind_s=0)
    assert site.texts == ["a", "last words", "next"]


@pytest.mark.parametrize(("ended_ns", "gaps"), [(BEGIN_NS + 1, 1), (BEGIN_NS - 1, 0)])
async def test_a_log_that_was_not_kept_is_a_gap_unless_it_is_older_than_the_drain(site, tmp_path, ended_ns, gaps):
    store = KeptLogs(tmp_path / "kept")
    store.note_lost_end(KeptLog("t1", ended_ns=ended_ns))
    site.sources["c1"] = KeptSource(store, store.find("t1"))
    async with site.draining():
        await until(lambda: Ledger(site.file, BEGIN_NS).finished, 60)
        await site.until(gaps=gaps)


async def test_the_lines_before_the_damage_in_a_log_are_sent(site):
    site.log.say("a")
    site.log.add(site.log.now_ns, b"Error grabbing logs", stream=3)
    site.log.is_running, site.log.is_final = False, True
    async with site.draining():
        await site.until(sent_lines=1, gaps=1)


async def test_lines_go_on_after_the_clock_was_set_back(site):
    site.log.add(4 * BEGIN_NS, b"from the future\n")
    async with site.draining():
        await site.until(sent_lines=1)
        site.log.say("a")
        await site.until(sent_lines=2)
        site.log.say("b")
        await site.until(sent_lines=3, gaps=0)


async def test_a_stalled_read_is_reported_and_begun_again(site):
    site.log.say("a")
    site.log.is_stalled = True
    async with site.draining(stall_s=0.02):
        await site.until(is_failing=True)
        site.log.is_stalled = False
        await site.until(sent_lines=1, is_failing=False)


async def test_a_quiet_task_does_not_wait_for_the_backlog_of_others(site):
    site.sources = {f"loud{number}": Log() for number in range(4)}
    for log in site.sources.values():
        log.say(*["x" * 16_000] * 100, "end")
    site.sources["quiet"] = site.log
    site.log.say("quiet")
    async with site.draining(turn_s=0):
        await site.until(sent_lines=405)
    assert site.texts.index("quiet") < site.texts.index("end")


HOUR_NS = 3600 * 10**9


def log_of(name, minutes, *, is_final=True):
    log = Log()
    log.is_running, log.is_final = not is_final, is_final
    for minute in minutes:
        log.add(BEGIN_NS + minute * 60 * 10**9, f"{name} {minute}\n".encode())
    return log


def too_old_for_loki(site):
    """Return the lines that arrived an hour behind the newest of their stream."""
    newest_ns, too_old = {}, []
    for stream in site.streams:
        key = str(stream["stream"])
        for at, text in stream["values"]:
            newest_ns[key] = max(newest_ns.get(key, 0), int(at))
            if int(at) < newest_ns[key] - HOUR_NS:
                too_old.append(text)
    return too_old


@pytest.mark.parametrize(
    "minutes",
    [
        pytest.param([range(120, 240), range(120)], id="a task and its successor"),
        pytest.param([range(start, start + 3) for start in range(1140, -1, -60)], id="the runs of a job"),
        pytest.param([range(0, 300, step) for step in (1, 7, 20, 45, 90, 299)], id="tasks side by side"),
    ],
)
async def test_the_logs_of_one_stream_are_sent_oldest_first(site, minutes):
    site.sources = {f"c{number}": log_of(number, own, is_final=number > 0) for number, own in enumerate(minutes)}
    written = [f"{number} {minute}" for number, own in enumerate(minutes) for minute in own]
    async with site.draining():
        await site.until(sent_lines=len(written), gaps=0, behind_s=0)
    assert sorted(site.texts) == sorted(written)
    assert too_old_for_loki(site) == []


async def test_a_kept_log_precedes_its_successor_also_after_a_restart(site, tmp_path):
    old = site.sources["c1"] = log_of("old", [0], is_final=False)
    async with site.draining():
        await site.until(sent_lines=1)
        site.answer = lambda _: (503, "")
        old.entries += log_of("old", range(1, 120)).entries
        site.sources = {"c2": log_of("new", range(120, 240), is_final=False), "c1": old}
        await site.until(is_failing=True)
    store = KeptLogs(tmp_path / "kept", reserve_bytes=0)
    kept = store.write(KeptLog("t1", service="web"), [frame for _, frame in old.entries])
    site.sources["c1"] = KeptSource(store, kept)
    site.answer = lambda _: (204, "")
    async with site.draining():
        await site.until(sent_lines=240, gaps=0)
    assert too_old_for_loki(site) == []


async def test_a_stream_does_not_wait_for_the_older_lines_of_another(site):
    site.sources = {"c1": log_of("web", [0]), "c2": log_of("db", [240])}
    site.sources["c2"].labels["service"] = "db"
    site.answer = lambda texts: (429, "") if "web 0" in texts else (204, "")
    async with site.draining():
        await site.until(sent_lines=1)
    assert site.texts == ["db 240"]


async def test_a_log_that_cannot_be_read_does_not_stop_its_successor_for_good(site):
    site.sources = {"c1": log_of("old", [0], is_final=False), "c2": log_of("new", [240])}
    site.sources["c1"].entries = [(BEGIN_NS, struct.pack(">BxxxI", 3, 6) + b"Error\n")]
    async with site.draining():
        await site.until(sent_lines=1, is_failing=True)
    assert site.texts == ["new 240"]


def test_only_a_lasting_difference_is_reported_to_the_managers():
    problem = LastingProblem()
    failing = [1, 2, *range(20, 60)]
    rows = (judged(LogDrainProgress(sent_lines=second, is_failing=second in failing), 1e9) for second in range(100))
    assert [second for second, row in enumerate(rows) if problem.update(row, second)] == [30, 70]


@pytest.mark.long
async def test_the_worker_runs_the_process_while_it_is_assigned_a_drain(site, tmp_path):
    site.log.say("a")
    labels = {"swarm.service.name": "web", "swarm.task.name": "web.2"}
    state = {"Pid": 1, "Status": "running", "Running": True, "Paused": False, "Error": ""}
    config = {"Tty": False, "StdinOnce": False}
    answers = {
        "/version": {"ApiVersion": "1.41"},
        "/v1.41/containers/json": [{"Id": "c1", "Labels": labels, "State": "running"}],
        "/v1.41/containers/c1/json": {
            "State": state,
            "Config": config,
            "Mounts": [],
            "HostConfig": {"LogConfig": {"Type": "json-file"}},
        },
    }

    async def engine(request):
        if request.path in answers:
            return web.json_response(answers[request.path])
        return web.Response(body=b"".join(frame for _, frame in site.log.entries))

    async def until(state):
        async with asyncio.timeout(120):
            while (await service.ReadLogDrain(None)).state != state:
                assert not running.done()
                await asyncio.sleep(0.05)

    async with RawTestServer(site.handle) as receiver, RawTestServer(engine) as docker:
        paths = Config(state_dir=tmp_path, run_dir=tmp_path, docker_host=f"tcp://127.0.0.1:{docker.port}")
        paths.worker_dir.mkdir()
        assignments = AssignmentSet()
        drain = {"receiver": {"url": str(receiver.make_url("/push")), "token": "hunter2"}, "since_ns": BEGIN_NS}
        assigned = SessionMessage(full=True, set=[{"key": LOG_DRAIN_KEY, "log_drain": {"drain": drain}}])
        assignments.apply(assigned)
        assert "hunter2" not in str(assignments.saved())
        service = LogDrainService(paths, "n1", assignments, lambda: asyncio.sleep(0))
        async with asyncio.TaskGroup() as group:
            running = group.create_task(service.run())
            await until("sending")
            assignments.apply(SessionMessage(full=True))
            await until("unknown")
            assignments.apply(assigned)
            service.notice_assignments()
            await until("sending")
            running.cancel()
    assert [stream["stream"] for stream in site.streams] == [{"service": "web", "slot": "2", "stream": "stdout"}]
    assert site.headers["Authorization"] == "Bearer hunter2"

"""Logs as a plain gRPC client sees them, through a manager to nodes that have nothing but logs."""

import random
from collections.abc import Callable, Iterator
from itertools import islice

import grpc
import pytest
from swarm_api.containers_pb2 import ReadLogLinesRequest, ReadLogLinesResponse, ReadLogsRequest
from swarm_api.containers_pb2_grpc import ContainersStub
from swarm_api.defaults import MAX_LOG_LINE_BYTES
from swarm_api.kinds import TASK
from swarm_manager.errors import RefusedError, UnavailableError
from swarm_worker.core.kept_logs import KeptLog
from swarm_worker.logs.store import KeptLogs

from tests.unit.container_logs import STDERR, STDOUT, Frame, encoded
from tests.unit.served_cluster import on_loop

pytestmark = pytest.mark.long


class Reader:
    """A client by the manual, which keeps the positions."""

    def __init__(self, stub: ContainersStub, **fields: object) -> None:
        self._stub = stub
        self.request = ReadLogLinesRequest(**fields)
        self.lines: list[ReadLogLinesResponse.Line] = []
        self.problems: list[str] = []

    @property
    def texts(self) -> list[str]:
        return [line.text for line in self.lines]

    def answers(self) -> Iterator[ReadLogLinesResponse]:
        call = self._stub.ReadLogLines(self.request, timeout=120)
        try:
            for answer in call:
                self.lines += answer.lines
                self.problems += answer.problems
                self.request.positions.update(answer.positions)
                yield answer
        finally:
            call.cancel()

    def read(self, until: Callable[[], bool] = lambda: False) -> list[str]:
        """Make one call, and break it off when the condition holds. Return the texts of all calls."""
        for _ in self.answers():
            if until():
                break
        return self.texts


@pytest.fixture
def stub(cluster, swarm, tmp_path):
    assert swarm("service", "create", "-d", "--name", "web", "--replicas", "2", "nginx:1").code == 0
    with grpc.insecure_channel(f"unix:{tmp_path}/run/manager.sock") as channel:
        yield ContainersStub(channel)


@pytest.fixture
def write(cluster, stub):
    """Return a function that has a task print. A number stands for a line that has it as time and as text."""

    def write(slot, *frames, service="web"):
        (task,) = (task for task in cluster.tasks(service) if task.slot == slot)
        if not task.status.container.container_id:
            task = cluster.get(TASK, task.id)
            task.status.container.container_id = f"of-{task.id}"
            cluster.put(task)
        on_loop(cluster.nodes.write, task.id, *(numbered(one) if isinstance(one, int) else one for one in frames))
        return task.id

    return write


@pytest.fixture
def keep(cluster, stub, tmp_path, monkeypatch):
    """Return a function that has n2 keep a log of `web`."""
    monkeypatch.setattr("swarm_manager.relay.kept_logs._PATIENCE_S", 60)
    cluster.add_node("n2")
    cluster.nodes.kept["n2"] = tmp_path / "kept"

    def keep(task_id, *times, **of_other_service):
        cluster.nodes.frames[task_id] = frames = list(map(numbered, times))
        log = KeptLog(
            task_id, slot=2, **of_other_service or {"service": "web", "service_id": cluster.service("web").id}
        )
        KeptLogs(tmp_path / "kept", reserve_bytes=0).write(log, [encoded(frames)])

    return keep


def numbered(at_ns: int) -> Frame:
    return Frame(at_ns, b"%d\n" % at_ns)


def test_one_request_gets_the_lines_of_all_tasks_in_order(stub, write):
    first = write(1, 1, Frame(4, b"caf\xc3\xa9 \xff\r\n", STDERR))
    write(2, 2, 3)
    reader = Reader(stub, services=["web"])
    assert reader.read() == ["1", "2", "3", "café \ufffd"]
    assert reader.lines[-1] == ReadLogLinesResponse.Line(
        at=Frame(4, b"").at, service="web", slot=1, task=first, node="n1", stream="stderr", text="café \ufffd"
    )
    assert Reader(stub, tasks=["web.2"], tail=1).read() == ["3"]
    assert Reader(stub, services=["web"], grep="^[13]").read() == ["1", "3"]
    assert Reader(stub, tasks=[first], since={"seconds": 1_800_000_000, "nanos": 2}).read() == ["café \ufffd"]


def test_a_stack_and_a_service_are_read_together(stub, write, swarm, tmp_path):
    (tmp_path / "shop.yaml").write_text("services: {db: {image: 'nginx:1'}}\n")
    assert swarm("stack", "deploy", "-d", "-c", str(tmp_path / "shop.yaml"), "shop").code == 0
    write(1, 1)
    write(1, 2, service="shop_db")
    assert Reader(stub, stack="shop").read() == ["2"]
    assert Reader(stub, stack="shop", services=["web", "shop_db"]).read() == ["1", "2"]


def test_a_huge_line_of_invalid_bytes_fits_the_messages_that_a_client_accepts(stub, write):
    part = b"\xff" * 16384
    parts = 2 * MAX_LOG_LINE_BYTES // len(part)
    write(1, *[Frame(1, part)] * parts, Frame(1, b"end\n"))
    assert Reader(stub, services=["web"]).read() == ["\ufffd" * MAX_LOG_LINE_BYTES] * 2 + ["end"]


@pytest.mark.parametrize("seed", range(3))
def test_a_reader_that_resumes_after_every_answer_gets_each_line_once(stub, write, monkeypatch, seed):
    monkeypatch.setattr("swarm_manager.relay.log_lines._LINES_AT_ONCE", 2)
    chance, printed = random.Random(seed), {1: [], 2: []}
    for slot, texts in printed.items():
        at_ns = 1
        for number in range(12):
            at_ns += chance.randrange(2)  # many lines share a time
            if chance.random() < 0.3:  # Docker gives the rest of a long line the time of its beginning
                write(slot, Frame(at_ns, b"long"), Frame(at_ns + 1, b"within\n", STDERR), Frame(at_ns, b" line\n"))
                texts += ["within", "long line"]
                at_ns += 1
            else:
                write(slot, Frame(at_ns, b"%d\n" % number, chance.choice((STDOUT, STDERR))))
                texts.append(str(number))
    reader = Reader(stub, services=["web"])
    while any(answer.lines for answer in reader.answers()):
        assert len(reader.lines) <= len(printed[1] + printed[2])
    assert {slot: [line.text for line in reader.lines if line.slot == slot] for slot in printed} == printed


@pytest.mark.parametrize(("tail", "first"), [(0, []), (1, ["2"])])
def test_a_tail_does_not_cut_what_was_printed_while_the_reader_was_away(stub, write, swarm, tail, first):
    logs = write(1, 1, 2), write(2)
    reader = Reader(stub, services=["web"], tail=tail, follow=True)
    positions = reader.request.positions
    assert reader.read(until=lambda: all("," in positions.get(log, "") for log in logs)) == first
    assert swarm("service", "scale", "-d", "web=3").code == 0
    write(1, 3, 4)
    write(2, 5, 6)
    write(3, 7, 8)
    reader.read(until=lambda: {"4", "6", "8"} <= set(reader.texts))
    assert sorted(reader.texts) == [*first, "3", "4", "5", "6", "7", "8"]


def test_a_task_that_came_and_went_meanwhile_is_read_and_an_earlier_one_is_not(stub, write, keep, monkeypatch):
    monkeypatch.setattr("swarm_manager.relay.log_lines.time_ns", lambda: 1_800_000_000 * 10**9 + 10)
    keep("oldest", 1, 2)
    keep("old", 3, 4)
    write(1, 5, 6)
    reader = Reader(stub, services=["web"], tail=1)
    assert reader.read() == ["4", "6"]
    keep("brief", 11, 12)
    keep("briefer", 13, 14)
    assert reader.read() == ["4", "6", "11", "12", "13", "14"]


def test_a_reader_of_a_stack_gets_the_last_lines_of_a_service_that_went_meanwhile(
    stub, swarm, keep, tmp_path, monkeypatch
):
    monkeypatch.setattr("swarm_manager.relay.log_lines.time_ns", lambda: 1_800_000_000 * 10**9 + 10)
    (tmp_path / "shop.yaml").write_text("services: {db: {image: 'nginx:1'}}\n")
    assert swarm("stack", "deploy", "-d", "-c", str(tmp_path / "shop.yaml"), "shop").code == 0
    keep("earlier", 1, 2, service="shop_old", service_id="old", stack="shop")
    reader = Reader(stub, stack="shop")
    assert reader.read() == []
    keep("pruned", 11, 12, service="shop_gone", service_id="gone", stack="shop")
    assert reader.read() == ["11", "12"]


def test_the_name_of_a_service_among_the_tasks_means_its_tasks(stub, write):
    write(1, 1)
    assert Reader(stub, tasks=["web"]).read() == ["1"]


def test_a_quiet_stream_shows_that_it_is_alive(stub, write, monkeypatch):
    monkeypatch.setattr("swarm_manager.relay.log_lines.HEARTBEAT_S", 0.1)
    write(1)
    answers = Reader(stub, services=["web"], follow=True).answers()
    assert list(islice(answers, 1, 3)) == [ReadLogLinesResponse()] * 2


@pytest.mark.parametrize(
    ("failure", "code"), [(UnavailableError, "UNAVAILABLE"), (RefusedError, "FAILED_PRECONDITION")]
)
def test_a_call_that_lacks_a_log_does_not_end_with_ok(cluster, stub, write, failure, code):
    cluster.nodes.failures[write(1, 1)] = [failure("it is broken")]
    write(2, 2)
    reader = Reader(stub, services=["web"])
    with pytest.raises(grpc.RpcError, match=r"Lines of web\.1@n1 are missing") as raised:
        reader.read()
    assert raised.value.code().name == code
    assert reader.problems == ["web.1@n1: It is broken."]
    assert reader.read() == ["2", "1"]


def test_a_request_that_no_line_could_answer_is_refused(stub):
    for fields, words in [
        ({"services": []}, "name a service"),
        ({"tail": 0}, "set follow"),
        ({"follow": True, "until": {"seconds": 5}}, "either until or follow"),
        ({"since": {"seconds": 6}, "until": {"seconds": 5}}, "swap them"),
        ({"grep": "("}, "missing \\)"),
        ({"positions": {"web": "7"}}, "unchanged"),
        ({"positions": {"start": "7"}}, "unchanged"),
        ({"positions": {"web": "2027-13-01T00:00:00.000000000Z,,0,,0"}}, "unchanged"),
    ]:
        with pytest.raises(grpc.RpcError, match=words) as raised:
            Reader(stub, **{"services": ["web"]} | fields).read()
        assert raised.value.code() is grpc.StatusCode.INVALID_ARGUMENT


def test_a_dialogue_of_one_request_is_sent_to_the_call_that_gives_lines(stub, write):
    write(1, 1)
    with pytest.raises(grpc.RpcError, match="call ReadLogLines") as raised:
        list(stub.ReadLogs(iter([ReadLogsRequest(selection={"services": ["web"]}, read={"tail": 10})])))
    assert raised.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    named, warned = stub.ReadLogs(iter([ReadLogsRequest(selection={"services": ["web"]})]))
    assert len(named.sources.sources) == 1
    assert "call ReadLogLines" in warned.sources.gap


def test_a_dialogue_whose_requests_end_finishes_its_reads_or_says_that_it_does_not(stub, write):
    times = range(1, 20)  # each is a chunk, so far more than may be sent without a receipt
    whole, other, followed = write(1, *times), "unnamed", write(2)
    reads = [{"log": whole}, {"log": other}, {"log": followed, "follow": True}]
    requests = [ReadLogsRequest(selection={"services": ["web"]}), *(ReadLogsRequest(read=read) for read in reads)]
    answers = list(stub.ReadLogs(iter(requests), timeout=120))
    assert b"".join(answer.chunk.frames for answer in answers) == encoded(map(numbered, times))
    problems = {answer.end.log: answer.end.problem for answer in answers if answer.HasField("end")}
    assert problems[whole] == ""
    assert "not among those that were named" in problems[other]
    assert "keep them open" in problems[followed]

"""The order of many logs' lines, and what is read again after a break."""

import random
from collections.abc import Iterable

import pytest
from swarm_api.client.log_merge import GIVE_UP_S, MAX_LINE_BYTES, REORDER_WINDOW_S, LogLine, LogMerge, LogOptions
from swarm_api.containers_pb2 import LogChunk, LogEnd, LogRead, LogSource, LogSources, ReadLogsResponse

from tests.unit.container_logs import STDERR, Frame, encoded, wanted

FOLLOW = LogOptions(follow=True)


class Reader:
    """A merge, and the managers' side of it."""

    def __init__(self, options: LogOptions, *logs: str, complete: bool = True) -> None:
        self.merge = LogMerge(options)
        self.now = 0.0
        self.reads: dict[str, LogRead] = {}
        self.taken: list[str] = []
        self.name(*logs, complete=complete)

    def name(self, *logs: str, complete: bool = True) -> None:
        sources = [LogSource(id=log, service="web", slot=int(log), node=f"n{log}") for log in logs]
        self._take(ReadLogsResponse(sources=LogSources(sources=sources, complete=complete)))

    def chunk(self, log: str, *frames: Frame) -> None:
        self.bytes(log, encoded(frames))

    def bytes(self, log: str, data: bytes) -> None:
        self._take(ReadLogsResponse(chunk=LogChunk(log=log, frames=data)))

    def end(self, log: str, problem: str = "", *, again: bool = False) -> None:
        self._take(ReadLogsResponse(end=LogEnd(log=log, problem=problem, again=again)))

    def _take(self, message: ReadLogsResponse) -> None:
        self.merge.take(message, self.now)
        self.send()

    def send(self) -> None:
        for request in self.merge.requests():
            if request.HasField("read"):
                self.reads[request.read.log] = request.read
            else:
                self.taken.append(request.taken)

    def lines(self) -> list[str]:
        return texts(self.merge.release(self.now))


def texts(lines: Iterable[LogLine]) -> list[str]:
    return [line.text.decode() for line in lines]


def line(at_ns: int, text: str = "") -> Frame:
    return Frame(at_ns, (text or str(at_ns)).encode() + b"\n")


def test_lines_of_several_logs_come_in_order_of_time() -> None:
    reader = Reader(LogOptions(), "1", "2")
    reader.chunk("1", line(1), line(4), line(5))
    assert reader.lines() == []  # the other may have earlier ones
    reader.chunk("2", line(2), line(3))
    assert reader.lines() == ["1", "2", "3"]
    reader.end("2")
    assert reader.lines() == ["4", "5"]
    assert not reader.merge.is_over
    reader.end("1")
    assert reader.merge.is_over


def test_a_long_line_around_one_of_the_other_stream_is_not_repeated() -> None:
    reader = Reader(LogOptions(follow=True, verbatim=True), "1")
    frames = Frame(1, b"long "), Frame(2, b"warning\r\n", STDERR), Frame(1, b"line\n")
    reader.chunk("1", *frames)
    reader.end("1", again=True)
    reader.chunk("1", *frames, line(3))
    assert reader.lines() == ["long ", "warning\r\n", "line\n", "3\n"]


def test_a_clock_that_was_set_back_changes_no_log_s_own_order() -> None:
    reader = Reader(LogOptions(), "1", "2")
    reader.chunk("1", line(5, "a"), line(2, "b"))
    reader.chunk("2", line(3, "c"), line(6, "d"))
    assert reader.lines() == ["c", "a", "b"]


def test_frames_may_be_cut_anywhere() -> None:
    data = encoded([line(1, "one"), line(2, "two"), Frame(3, b"err\n", STDERR)])
    for cut in range(len(data)):
        reader = Reader(LogOptions(), "1")
        reader.bytes("1", data[:cut])
        reader.bytes("1", data[cut:])
        assert reader.lines() == ["one", "two", "err"]


def test_long_lines_are_put_together_up_to_a_limit() -> None:
    part = b"x" * 16384
    reader = Reader(LogOptions(), "1")
    reader.chunk("1", Frame(1, part), Frame(1, b"err\n", STDERR), Frame(1, part), Frame(1, b"end\n"))
    assert [len(text) for text in reader.lines()] == [3, 2 * 16384 + 3]
    reader.chunk("1", *[Frame(2, part)] * 65)
    assert [len(text) for text in reader.lines()] == [MAX_LINE_BYTES]
    reader.end("1")
    assert [len(text) for text in reader.lines()] == [16384]  # a last line needs no end


def test_a_log_that_is_ahead_gets_no_more_chunks() -> None:
    reader = Reader(LogOptions(), "1", "2")
    reader.chunk("1", line(5, "x" * 100))
    assert reader.taken == ["1"]
    reader.chunk("1", line(6, "x" * 70_000))
    assert reader.taken == ["1"]
    reader.chunk("2", line(9))
    assert len(reader.lines()) == 2
    reader.send()
    assert reader.taken == ["1", "2", "1"]


def test_a_follower_reads_on_from_the_last_line() -> None:
    reader = Reader(FOLLOW, "1")
    log = [line(1), line(2, "a"), line(2, "b")]
    reader.chunk("1", *log)
    reader.end("1", again=True)
    log += [line(2, "c"), line(3)]
    reader.chunk("1", *wanted(log, reader.reads["1"]))
    assert reader.lines() == ["1", "a", "b", "c", "3"]
    assert reader.reads["1"].follow


def test_what_docker_s_follower_missed_is_read_in_the_end() -> None:
    reader = Reader(FOLLOW, "1")
    log = [line(1)]
    reader.chunk("1", *log)
    reader.end("1", again=True)
    log += [line(2), line(3)]
    reader.chunk("1", log[0], log[1])
    reader.end("1")
    assert not reader.reads["1"].follow
    reader.chunk("1", *wanted(log, reader.reads["1"]))
    reader.end("1")
    assert reader.lines() == ["1", "2", "3"]
    assert reader.merge.is_over


def test_no_line_is_lost_or_repeated_wherever_the_stream_breaks() -> None:
    log = [line(1), line(2, "a"), line(2, "b"), Frame(3, b"long "), Frame(3, b"line\n"), line(4)]
    for cut in range(len(log) + 1):
        for rest in (0, 10):
            reader = Reader(LogOptions(), "1")
            data = encoded(log[:cut]) + encoded(log[cut:])[:rest]
            reader.bytes("1", data)
            found = reader.lines()
            reader.merge.resume()
            reader.name("1")
            reader.chunk("1", *wanted(log, reader.reads["1"]))
            reader.end("1")
            assert found + reader.lines() == ["1", "a", "b", "long line", "4"], (cut, rest)


def test_the_last_lines_alone_are_continued_without_repeating_any() -> None:
    log = [Frame(1, b"x" * 10), Frame(1, b"end\n")]
    reader = Reader(LogOptions(follow=True, tail=1), "1")
    reader.chunk("1", *wanted(log, reader.reads["1"]))
    reader.end("1", again=True)
    log.append(line(2))
    reader.chunk("1", *wanted(log, reader.reads["1"]))
    assert reader.lines() == ["end", "2"]


def test_without_old_lines_a_follower_gets_the_new_ones() -> None:
    log = [line(1), line(2)]
    reader = Reader(LogOptions(follow=True, tail=0), "1", "2")
    reader.chunk("1", *wanted(log, reader.reads["1"]))
    reader.end("1", again=True)
    reader.end("2", again=True)
    log.append(line(3))
    reader.chunk("1", *wanted(log, reader.reads["1"]))
    reader.chunk("2", *wanted([line(4)], reader.reads["2"]))
    assert reader.lines() == ["3", "4"]


def test_a_log_that_does_not_answer_holds_a_follower_up_for_a_moment_only() -> None:
    reader = Reader(FOLLOW, "1", "2")
    reader.chunk("1", line(1))
    assert reader.lines() == []
    reader.now += REORDER_WINDOW_S
    assert reader.lines() == ["1"]


def test_a_problem_is_reported_once_and_the_log_is_read_again() -> None:
    reader = Reader(FOLLOW, "1", "2")
    for log in "12":
        reader.end(log, "It is down.", again=True)
    assert reader.merge.problems() == ["web.1@n1: It is down.", "web.2@n2: It is down."]
    del reader.reads["1"]
    reader.now += 1
    reader.merge.tick(reader.now)
    reader.send()
    assert "1" in reader.reads
    reader.end("1", "It is down.", again=True)
    assert reader.merge.problems() == []
    reader.merge.tick(reader.now + 1)
    reader.chunk("1", line(1))
    assert reader.merge.missing == [] or [one.id for one in reader.merge.missing] == ["2"]


def test_each_node_that_cannot_be_asked_is_named_and_a_problem_of_the_service_once() -> None:
    reader = Reader(LogOptions(), "1", "2", "3", "4")
    for log in "12":
        reader.end(log, "It is down.", again=True)
    for log in "34":
        reader.end(log, "No log.")
    assert reader.merge.problems() == ["web.1@n1: It is down.", "web.2@n2: It is down.", "web.3@n3: No log."]


def test_a_follower_gives_up_when_nothing_else_is_left() -> None:
    reader = Reader(FOLLOW, "1", "2", complete=False)
    reader.end("2")
    began = reader.now
    while not reader.merge.is_over and reader.now < began + 2 * GIVE_UP_S:
        if "1" in reader.reads:
            del reader.reads["1"]
            reader.end("1", "Node n1 is down.", again=True)
        reader.now += 1
        reader.merge.tick(reader.now)
        reader.send()
        if reader.now == began + GIVE_UP_S + 5:
            assert not reader.merge.is_over  # a later task may come
            reader.name(complete=True)
    assert reader.merge.is_over
    assert [source.id for source in reader.merge.missing] == ["1"]


def test_what_cannot_be_read_is_missing() -> None:
    reader = Reader(LogOptions(), "1", "2")
    reader.end("1", "Node n1 is down.", again=True)
    reader.chunk("2", line(2))
    assert reader.lines() == ["2"]
    reader.end("2")
    assert reader.merge.is_over
    assert [source.id for source in reader.merge.missing] == ["1"]
    assert reader.merge.problems() == ["web.1@n1: Node n1 is down."]


def test_a_message_of_the_engine_is_a_problem() -> None:
    reader = Reader(LogOptions(), "1")
    text = b"error from daemon in stream: bad log\n"
    reader.bytes("1", encoded([line(1)]) + bytes((3, 0, 0, 0)) + len(text).to_bytes(4, "big") + text)
    reader.end("1")
    assert reader.lines() == ["1"]
    assert reader.merge.problems() == ["web.1@n1: error from daemon in stream: bad log"]
    assert len(reader.merge.missing) == 1


def test_logs_are_chosen_by_node_and_slot() -> None:
    assert set(Reader(LogOptions(nodes=frozenset({"n2"})), "1", "2").reads) == {"2"}
    assert set(Reader(LogOptions(slots=frozenset({1})), "1", "2").reads) == {"1"}


@pytest.mark.parametrize("follow", [False, True])
def test_thousands_of_kept_logs_are_opened_a_few_at_a_time_and_survive_a_break(follow):
    chance = random.Random(1)
    times = {str(number): [10 * number, 10 * number + chance.randrange(1, 500)] for number in range(2000)}
    sources = [LogSource(id=log, begins=Frame(first, b"").at) for log, (first, _) in times.items()]
    named = ReadLogsResponse(sources=LogSources(sources=sources, complete=True))
    reader, lines = Reader(LogOptions(follow=follow)), []
    reader._take(named)
    while not reader.merge.is_over:
        assert 0 < len(reader.reads) <= 32
        read = reader.reads.pop(chance.choice(list(reader.reads)))
        reader.chunk(read.log, *wanted([Frame(at, b"%d\n" % at) for at in times[read.log]], read))
        reader.end(read.log)
        reader.now += 1
        lines += reader.lines()
        reader.send()
        if read.log == "700":
            reader.reads.clear()
            reader.merge.resume()
            reader._take(named)
    assert list(map(int, lines)) == sorted(at for pair in times.values() for at in pair)


def test_a_log_of_empty_lines_that_is_ahead_gets_no_more_chunks() -> None:
    reader = Reader(LogOptions(), "1", "2")
    reader.chunk("1", *(Frame(at_ns, b"\n") for at_ns in range(2000)))
    assert reader.taken == []

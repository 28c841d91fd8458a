"""One call of ReadLogLines: the lines of the selected logs, in messages of a bounded size, with their positions."""

import asyncio
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from time import monotonic, time_ns

from swarm_api.client.log_data import line_data
from swarm_api.client.log_merge import LogLine, LogMerge, LogOptions, name_of
from swarm_api.containers_pb2 import LogSelection, ReadLogLinesRequest, ReadLogLinesResponse

from swarm_manager.core.cluster.log_positions import LogPositions
from swarm_manager.errors import BadRequestError, RefusedError, UnavailableError
from swarm_manager.rpc.log_dialogue import Answer, LogStep, check_pattern, log_steps
from swarm_manager.store.leader_contact import HEARTBEAT_S
from swarm_manager.store.lookup import first_few

# The longest line, with every byte replaced by three, is alone in a message and fits the 4 MiB that clients accept.
_LINES_AT_ONCE, _BYTES_AT_ONCE = 200, 256 * 1024


class LogLinesCall:
    """What one caller gets. Raises BadRequestError for a request that no line could answer."""

    def __init__(self, request: ReadLogLinesRequest) -> None:
        self._options = _options(request)
        self._positions = LogPositions(self._options, request.positions, time_ns())
        self._merge = LogMerge(self._options, self._positions.start_of)
        self._unreachable: set[str] = set()  # logs whose nodes did not answer the last read
        self.was_meant = self._positions.was_meant
        self.selection = LogSelection(
            services=request.services,
            stack=request.stack,
            tasks=request.tasks,
            follow=request.follow,
            history=self._positions.wanted_history.history(),
        )

    async def answers(self, answer: Answer) -> AsyncGenerator[ReadLogLinesResponse]:
        """Yield the lines. At the end, raise if some are missing."""
        due_at = 0.0
        async with aclosing(log_steps(self._merge, answer)) as steps:
            async for step in steps:
                for message in self._messages(step):
                    yield message
                    due_at = monotonic() + HEARTBEAT_S
                    await asyncio.sleep(0)
                if monotonic() >= due_at:
                    yield ReadLogLinesResponse()
                    due_at = monotonic() + HEARTBEAT_S
        self._check_complete()

    def _messages(self, step: LogStep) -> Iterator[ReadLogLinesResponse]:
        positions = self._positions
        if step.answer.HasField("sources"):
            positions.note_named()
        lines = [line for line in step.lines if not positions.is_repeated(line)]
        unsent_since = self._unsent_since(lines)
        for batch in _batches(lines):
            positions.advance(batch, unsent_since)
            message = ReadLogLinesResponse(positions=positions.take_changes())
            for line in batch:
                message.lines.add(**line_data(line, has_details=False))
            yield message
        if step.answer.HasField("end"):
            self._note_end(step)
        changes = positions.take_changes()
        if changes or step.problems:
            yield ReadLogLinesResponse(positions=changes, problems=step.problems)

    def _unsent_since(self, lines: list[LogLine]) -> dict[str, bytes]:
        """Return, for the log of each line, the earliest time of these lines and of those that the merge holds."""
        earliest: dict[str, bytes] = {}
        for line in lines:
            earliest[line.source.id] = min(line.at, earliest.get(line.source.id, line.at))
        return {log: min(at, self._merge.unreleased_since(log) or at) for log, at in earliest.items()}

    def _note_end(self, step: LogStep) -> None:
        end = step.answer.end
        self._unreachable.discard(end.log)
        if end.problem and end.again:
            self._unreachable.add(end.log)
        read_since = self._merge.unreleased_since(end.log)
        if not end.problem and read_since is not None:
            self._positions.note_end(end.log, read_since)

    def _check_complete(self) -> None:
        missing = self._merge.missing
        if unreachable := [name_of(source) for source in missing if source.id in self._unreachable]:
            raise UnavailableError(f"Lines of {first_few(unreachable)} are missing: no answer from the node; resume.")
        if missing and not self._options.follow:  # a followed log may well end with its container's removal
            names = first_few([name_of(source) for source in missing])
            raise RefusedError(f"Lines of {names} are missing; the answers' `problems` say why.")


def _options(request: ReadLogLinesRequest) -> LogOptions:
    check_pattern(request.grep)
    options = LogOptions(
        follow=request.follow,
        tail=request.tail if request.HasField("tail") else None,
        since=request.since if request.HasField("since") else None,
        until=request.until if request.HasField("until") else None,
        grep=request.grep,
    )
    if options.tail == 0 and not options.follow:
        raise BadRequestError("A tail of 0 selects no line; leave it out to get all lines, or set follow.")
    if options.until is not None and options.follow:
        raise BadRequestError("A followed log has no last time; leave out either until or follow.")
    if options.until is not None and request.since.ToNanoseconds() > options.until.ToNanoseconds():
        raise BadRequestError("No line can match, because since is later than until; swap them.")
    return options


def _batches(lines: list[LogLine]) -> Iterator[list[LogLine]]:
    batch: list[LogLine] = []
    size_bytes = 0
    for line in lines:
        if batch and (len(batch) == _LINES_AT_ONCE or size_bytes + len(line.text) > _BYTES_AT_ONCE):
            yield batch
            batch, size_bytes = [], 0
        batch.append(line)
        size_bytes += len(line.text)
    if batch:
        yield batch

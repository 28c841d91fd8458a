"""The audit log for those who may read it."""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from itertools import islice

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.audit_pb2 import ReadAuditRequest, ReadAuditResponse, RecordCallsRequest, RecordCallsResponse

from swarm_manager.audit import records
from swarm_manager.control.log_tail import tail
from swarm_manager.core.state.audit_log import AuditLog, rfc3339
from swarm_manager.core.state.times import ns
from swarm_manager.errors import BadRequestError, DeniedError, NotLeaderError, TooOldError
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder

_AT_ONCE = 500  # lines that are read before other tasks of the event loop run
_POLL_INTERVAL_S = 1.0


class AuditRpcs(ServicerBase):
    """ReadAudit, RecordCalls."""

    async def ReadAudit(self, request: ReadAuditRequest) -> AsyncIterator[ReadAuditResponse]:
        """First a message with only the `tail`, then the records that match, and with `follow` those that come."""
        await self._view(stale=request.stale)
        wanted, position = _Filter(request), request.after
        log, count = self._store.snapshot.audit, min(request.tail, _AT_ONCE)
        first = ReadAuditResponse(lines=await tail(log, count, lambda _, line: line if wanted.admits(line) else None))
        if request.HasField("until") and ns(request.since) > ns(request.until):
            first.warning = "No record can match, because since is later than until; swap them."
        yield first
        if count:
            position = log.end - 1
        while True:
            async for last, found in _pages(self._store.snapshot.audit, position):
                position = last
                if lines := [line for line in found if wanted.admits(line)]:
                    yield ReadAuditResponse(lines=lines)
            if not request.follow:
                return
            await self._wait_for_records(position, stale=request.stale)

    async def _wait_for_records(self, position: int, *, stale: bool) -> None:
        """Return when there are records after `position`; NotLeaderError when others may have them."""
        while self._store.snapshot.audit.end <= position + 1:
            try:
                async for _ in self._store.follow(self._store.snapshot.index, idle_s=_POLL_INTERVAL_S):
                    if not stale and not self._store.raft.leads:
                        raise NotLeaderError("This manager does not lead any more; continue on another one.")
                    if self._store.snapshot.audit.end > position + 1:
                        return
            except TooOldError:  # a snapshot was installed
                continue

    async def RecordCalls(self, request: RecordCallsRequest) -> RecordCallsResponse:
        """Add the records of another manager; its certificate alone is not enough, or a thief could fill the log."""
        if not caller().is_own_process:
            raise DeniedError("only a manager's own process adds to the audit log")
        if not all(map(records.is_record, request.records)):
            raise BadRequestError("a record is not the members of a JSON object on one line")
        builder = ChangeSetBuilder()
        builder.audit(*request.records)
        await self._store.propose(builder.change_set)
        return RecordCallsResponse()


async def _pages(log: AuditLog, after: int) -> AsyncIterator[tuple[int, list[bytes]]]:
    """The lines after a position, in lists, each with the position of its last line."""
    lines = log.after(after)
    while page := list(islice(lines, _AT_ONCE)):
        yield page[-1][0], [line for _, line in page]
        await asyncio.sleep(0)


class _Filter:
    """What a request asks for.  Most lines are judged without parsing them: a quote inside of a text is escaped."""

    def __init__(self, request: ReadAuditRequest) -> None:
        self._since = _time(request, "since")
        self._until = _time(request, "until")
        self._object = {name: value for name in ("kind", "name") if (value := getattr(request, name))}
        self._contains = [*_members(self._object)]
        if request.user:
            self._contains += _members({"user": request.user})
        self._lacks = [*_members({"outcome": records.DONE})] if request.failed else []

    def admits(self, line: bytes) -> bool:
        """Whether a line matches."""
        if any(part not in line for part in self._contains) or any(part in line for part in self._lacks):
            return False
        begin = line.index(b'"at":"') + 6
        at = line[begin : line.index(b'"', begin)]
        if (self._since and at < self._since) or (self._until and at > self._until):
            return False
        return len(self._object) < 2 or any(
            self._object.items() <= found.items() for found in json.loads(line).get("objects", ())
        )


def _time(request: ReadAuditRequest, name: str) -> bytes:
    moment: Timestamp = getattr(request, name)
    return rfc3339(ns(moment)) if request.HasField(name) else b""  # type: ignore[arg-type]  # one of its fields


def _members(values: dict[str, str]) -> Iterator[bytes]:
    return (records.encoded({name: value})[1:-1].encode() for name, value in values.items())

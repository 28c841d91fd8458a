"""One call of ReadLogs: which logs there are, and the parts of them that its caller reads.

Theory of operation
    The caller reads each log on its own, and takes its chunks one by one, so it can put the lines of many tasks in
    order and never has to keep more of one log than it wants.  Each log comes through a tunnel of its own.  It is
    read only while the caller takes its chunks, and gRPC's flow control holds back the node; so nothing piles up here.
    Chunks are not parsed: only the caller knows how far it is, and says so when it reads a log again.

    With `follow`, the call looks at the selection again after each commit that may concern it, and says when no task
    can join it any more: the services are removed, or have finished.
"""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing

import grpc
from swarm_api.containers_pb2 import (
    LogEnd,
    LogRead,
    LogSelection,
    LogSource,
    LogSources,
    ReadLogsRequest,
    ReadLogsResponse,
)
from swarm_api.defaults import LOG_WINDOW
from swarm_api.kinds import KINDS, SERVICE, TASK
from swarm_api.states import is_over
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, serialized
from swarm_manager.errors import BadRequestError, ManagerError, TooOldError
from swarm_manager.relay.fan_out import FanOut
from swarm_manager.relay.first_request import split_first
from swarm_manager.relay.log_history import PresentAndKeptLogs
from swarm_manager.relay.log_selection import Selection, TaskLogs
from swarm_manager.relay.route_logs import RouteLogs
from swarm_manager.rpc.auth import method
from swarm_manager.rpc.status import status_of
from swarm_manager.store.interface import Store
from swarm_manager.store.leader_contact import POLL_INTERVAL_S, LeaderContact

_CONCERNS = (TASK, SERVICE)
_NOTHING_READ = "No log was read: send a `read` for each, or call ReadLogLines for the lines of tasks."
_CUT_OFF = "The requests ended, and so did this read; keep them open to follow a log, or call ReadLogLines."


async def selection_and_reads(
    requests: AsyncIterator[ReadLogsRequest],
) -> tuple[LogSelection, AsyncIterator[ReadLogsRequest]]:
    """Return the selection and the later requests. These raise if they end and the only `read` was in the first."""
    first, others = await split_first(requests)

    async def reads() -> AsyncIterator[ReadLogsRequest]:
        is_read_ignored = first.HasField("read")
        async for request in others:
            is_read_ignored = False
            yield request
        if is_read_ignored:
            action = "Call ReadLogLines for the lines of tasks, or send a `read` for each log after the selection."
            remedy = Remedy(action=action, cli=action[0].lower() + action[1:], rpc="ReadLogLines")
            raise BadRequestError("The first request only selects logs, so its `read` reads nothing", remedy)

    return first.selection, reads()


class LogCall:
    """What the caller of the current task gets."""

    def __init__(self, store: Store, nodes: NodeCalls, selection: Selection, node_rpc: str = "") -> None:
        """`node_rpc` is what the nodes are asked for, if it is not the RPC that runs."""
        self._node_rpc = node_rpc or method()
        self._store = store
        self._selection = selection
        self._parts: FanOut[ReadLogsResponse | bytes] = FanOut(store, nodes)
        self._named: dict[str, LogSource] = {}  # what the caller knows
        self._windows: dict[str, asyncio.Semaphore] = {}  # of the logs being read: the chunks that may be sent
        self._followed: set[str] = set()  # those of them that are followed
        self._ends_due = 0  # of reads; one that waits to be sent counts
        self._is_complete = False
        self._has_requests = True  # the caller may send more

    def answers(self, requests: AsyncIterator[ReadLogsRequest]) -> AsyncGenerator[ReadLogsResponse | bytes]:
        """The answers, until the caller sends no more requests and its reads without `follow` are done."""
        self._parts.start(self._name_sources)
        self._parts.start(self._take, requests)
        return self._parts.answers()

    async def _name_sources(self) -> None:
        """Name the selection's logs, and those of later tasks; UnavailableError when this manager learns of none."""
        contact = LeaderContact(self._store)
        while True:
            view = self._store.snapshot
            await self._name_new(view)
            with contextlib.suppress(TooOldError):
                async for batches in self._store.follow(view.index, POLL_INTERVAL_S, about=_CONCERNS):
                    contact.check(has_news=bool(batches))
                    if any(KINDS[event.kind] in _CONCERNS for batch in batches for event in batch.events):
                        await self._name_new(batches[-1].snapshot)

    async def _name_new(self, view: View) -> None:
        """Name the logs that the caller does not know, and say whether others can follow."""
        if self._is_complete:
            return
        sources = [source for source in self._selection.sources(view) if source.id not in self._named]
        self._is_complete = self._selection.is_complete(view)
        if sources or self._is_complete or not self._named:
            self._named.update({source.id: source for source in sources})
            named = LogSources(sources=sources, complete=self._is_complete, gap=self._selection.gap)
            await self._parts.send(ReadLogsResponse(sources=named))

    async def _take(self, requests: AsyncIterator[ReadLogsRequest]) -> None:
        """Read logs as the caller asks."""
        has_read = False
        async for request in requests:
            if request.read.grep and not isinstance(self._selection, TaskLogs | PresentAndKeptLogs):
                raise BadRequestError("Only the logs of tasks can be searched; read this one without a pattern.")
            if request.taken in self._windows:
                self._windows[request.taken].release()
            elif request.HasField("read") and request.read.log not in self._windows:
                self._windows[request.read.log] = window = asyncio.Semaphore(LOG_WINDOW)
                if request.read.follow:
                    self._followed.add(request.read.log)
                self._parts.start(self._read, request.read, window)
                self._ends_due += 1
                has_read = True
        if self._named and not has_read:
            await self._parts.send(ReadLogsResponse(sources=LogSources(complete=self._is_complete, gap=_NOTHING_READ)))
        await self._finish_reads()

    async def _finish_reads(self) -> None:
        """End the followed reads. The others go on to their ends, now without receipts."""
        while self._followed:
            await self._end_read(LogEnd(log=min(self._followed), problem=_CUT_OFF, again=True))
        self._has_requests = False
        for window in self._windows.values():
            window.release()
        if not self._ends_due:
            await self._parts.end()

    async def _end_read(self, end: LogEnd) -> None:
        if self._windows.pop(end.log, None) is None:
            return
        self._followed.discard(end.log)
        await self._parts.send(ReadLogsResponse(end=end))
        self._ends_due -= 1
        if not (self._has_requests or self._ends_due):
            await self._parts.end()

    async def _read(self, read: LogRead, window: asyncio.Semaphore) -> None:
        """Pass on a log, and say how it ended."""
        end = LogEnd(log=read.log)
        has_lines = False
        try:
            source = self._named.get(read.log)
            if source is None:
                raise BadRequestError("it is not among those that were named")
            read.route_ids[:] = self._selection.route_ids
            if isinstance(self._selection, RouteLogs):
                self._selection.restrict(read)
            had_ended = self._selection.has_ended(self._store.snapshot, read.log)
            request = serialized(ReadLogsRequest(read=read))
            async with aclosing(self._parts.call(source.node_id, self._node_rpc, request)) as chunks:
                async for chunk in chunks:
                    if self._has_requests:
                        await window.acquire()
                    if read.log not in self._windows:
                        return
                    await self._parts.send(chunk)
                    has_lines = True
            end.again = not (read.follow or had_ended)
        except ManagerError as error:
            status = status_of(error)
            code = None if status is None else status.code
            if has_lines or not self._has_expired(read.log, code):
                end.problem = str(status)
                end.reason = error.reason
                end.again = code is grpc.StatusCode.UNAVAILABLE
        await self._end_read(end)

    def _has_expired(self, log: str, code: grpc.StatusCode | None) -> bool:
        """Say whether a log that cannot be read is of a past task that has none any more, or never had one.

        Such a task counts like one that has left the history, unless the caller asked for that very task.
        """
        view = self._store.snapshot
        if log not in self._named or any(thing.id == log for thing in self._selection.things):
            return False
        task = view.tasks.get(log)
        is_past = isinstance(self._selection, PresentAndKeptLogs) if task is None else is_over(task)
        return is_past and (code is grpc.StatusCode.NOT_FOUND or self._named[log].node_id not in view.nodes)

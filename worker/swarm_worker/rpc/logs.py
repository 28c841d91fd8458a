"""The log of a container.

Docker's frames are passed on as they come: a node that parsed 50 MB of lines in a second would have no time left for
its heartbeats.  Only a tail and a search look into them (log_tail.py, log_search.py).
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from contextlib import suppress
from functools import partial

from swarm_api.containers_pb2 import LogChunk, LogRead, ReadLogsRequest, ReadLogsResponse
from swarm_api.types_pb2 import ERROR_REASON_LOG_REMOVED

from swarm_worker.core.events import Phase
from swarm_worker.engine.calls import containers
from swarm_worker.engine.calls.run_logs import frames_within
from swarm_worker.engine.log_frames import UNREADABLE, framed
from swarm_worker.engine.run_files import RunFiles
from swarm_worker.logs.store import KeptLogs
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.rpc.log_search import matching_lines
from swarm_worker.rpc.log_tail import MAX_COUNTED_LINES, last_lines
from swarm_worker.tasks.runtime import NotFoundError, RefusedError, UnavailableError

_POLL_INTERVAL_S = 0.1
_BATCH_WINDOW_S, _SMALL_BYTES = 0.01, 16 * 1024


class LogRpcs(ContainerRpcs):
    """ReadLogs."""

    async def ReadLogs(self, requests: AsyncIterator[ReadLogsRequest]) -> AsyncIterator[ReadLogsResponse]:
        """The log of one task, in chunks."""
        read = (await anext(requests)).read
        read_log = partial(self._task_frames, read.log)
        if read.grep:
            chunks = matching_lines(read_log, read)
        elif 0 < read.tail <= MAX_COUNTED_LINES and not read.follow:
            chunks = last_lines(read_log, read)
        else:
            chunks = read_log(read)
        async for frames in chunks:
            yield ReadLogsResponse(chunk=LogChunk(log=read.log, frames=frames))

    async def _task_frames(self, task_id: str, read: LogRead) -> AsyncIterator[bytes]:
        """Yield the log from the task's container, or else the one that was kept of it."""
        store = KeptLogs(self._paths.kept_logs_dir)
        has_begun = False
        try:
            async for frames in await self._best_frames(store, task_id, read):
                has_begun = True
                yield frames
        except (NotFoundError, RefusedError):  # the engine refuses while it removes the container
            kept = await asyncio.to_thread(store.find, task_id)
            if kept is None or has_begun:
                raise
            async for frames in _from_disk(store.frames(kept, read)):
                yield frames

    async def _best_frames(self, store: KeptLogs, task_id: str, read: LogRead) -> AsyncIterator[bytes]:
        """Choose where to read. The lines of later tasks push this one's out of a container that it has handed on."""
        record = self._tasks.record(task_id)
        if record is not None and record.container is not None:
            return self._live_frames(record.container.id, task_id, read)
        handed_on = await asyncio.to_thread(self._run_files.container_of, task_id)
        if not handed_on:
            return self._live_frames(self._container(task_id).id, task_id, read)
        kept = await asyncio.to_thread(store.find, task_id)
        if kept is not None and kept.is_whole:
            return _from_disk(store.frames(kept, read))
        return self._live_frames(handed_on, task_id, read)

    @property
    def _run_files(self) -> RunFiles:
        return RunFiles(self._paths.ended_runs_dir)

    async def _live_frames(self, container_id: str, task_id: str, read: LogRead) -> AsyncIterator[bytes]:
        try:
            state = await self._started(container_id, task_id, wait=read.follow)
            period = self._run_files.period(container_id, task_id)
            read_log = partial(self._frames, container_id, is_terminal=state.has_terminal)
            async for frames in frames_within(period, read, read_log):
                yield frames
        except NotFoundError as error:
            why = "Its container was removed, and its log with it."
            raise NotFoundError(why, reason=ERROR_REASON_LOG_REMOVED) from error
        except RefusedError as error:
            if UNREADABLE in str(error):
                raise _unreadable(state.log_driver) from error
            raise
        with suppress(NotFoundError):  # the engine sends a log to its end, even of a container that it removes
            runs_on = read.follow and (await containers.inspect(self._engine, container_id)).is_running
            if runs_on and not self._run_files.period(container_id, task_id).until_ns:
                raise UnavailableError("Docker ended the log while the container runs; it may be restarting.")

    async def _started(self, container_id: str, task_id: str, *, wait: bool) -> containers.Details:
        """The container; with `wait`, once it was started: until then Docker follows no log."""
        while True:
            is_ahead = self._has_yet_to_start_again(task_id)
            found = await containers.inspect(self._engine, container_id)
            if (found.was_started and not is_ahead) or not wait:
                return found
            await asyncio.sleep(_POLL_INTERVAL_S)

    def _has_yet_to_start_again(self, task_id: str) -> bool:
        """Say whether the task has taken over a container, which the engine shows as exited until it starts."""
        record = self._tasks.record(task_id)
        if record is None or record.container is None or record.ended:
            return False
        return bool(record.container.first_task_id) and record.container.phase is Phase.CREATED

    async def _frames(self, container_id: str, read: LogRead, *, is_terminal: bool) -> AsyncGenerator[bytes, None]:
        async with containers.log(self._engine, container_id, read) as log:
            chunks = _gathered(log)
            async for frames in framed(chunks, details=read.details) if is_terminal else chunks:
                yield frames


async def _from_disk(chunks: Iterator[bytes]) -> AsyncIterator[bytes]:
    try:
        while chunk := await asyncio.to_thread(next, chunks, b""):
            yield chunk
    except FileNotFoundError as error:
        raise NotFoundError("Its log is no longer kept.") from error
    except OSError as error:
        raise RefusedError(f"Its kept log cannot be read: {error.strerror or error}.") from error


def _unreadable(driver: str) -> RefusedError:
    return RefusedError(
        f"Its log driver, {driver}, keeps no lines that can be read here; read them where it sends them, or give the "
        "service another one, such as 'swarm-cli service update --log-driver local SERVICE'."
    )


async def _gathered(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """The same, in few chunks: a small one costs this node, a manager and the reader as much as a large one."""
    async for chunk in chunks:
        yield chunk
        if len(chunk) < _SMALL_BYTES:
            await asyncio.sleep(_BATCH_WINDOW_S)

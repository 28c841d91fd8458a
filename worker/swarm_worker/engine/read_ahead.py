"""Saves the end of a process's output from a slow reader.

Two seconds after a process has ended, the engine drops the output that has not fitted into its buffer of 1 MB, and
closes the stream as if it were whole.  So a reader may only be slow while the process runs: once that is in doubt, the
rest is read into memory.  If this happened too late, as on a frozen machine, `may_be_cut` says so.
"""

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Self

from swarm_worker.tasks.runtime import EngineError

_ENGINE_WAITS_S = 2.0
_ENGINE_KEEPS_BYTES = 900_000  # a little less than its buffer
_INTERVAL_S = 0.4
_CHUNK_BYTES = 256 * 1024
_REST_BYTES = 4 * 1024 * 1024  # more than all buffers between a process and its reader hold
MAX_AHEAD_BYTES = 4 * _REST_BYTES  # a busy engine causes false alarms


class ReadAhead:
    """The output of a process, for the time that this is entered."""

    def __init__(self, reader: asyncio.StreamReader, is_running: Callable[[], Awaitable[bool]]) -> None:
        self._reader = reader
        self._is_running = is_running
        self._ahead: deque[bytes] = deque()
        self._reading = asyncio.Lock()
        self._received_bytes = 0
        self._safe_at_s = time.monotonic()  # when the process last ran, or had no unread output
        self._safe_bytes = 0  # what had been received by then
        self._has_ended = False
        self.may_be_cut = False

    async def __aenter__(self) -> Self:
        self._watcher = asyncio.create_task(self._watch())
        return self

    async def __aexit__(self, *_: object) -> None:
        self._watcher.cancel()
        await asyncio.gather(self._watcher, return_exceptions=True)

    async def read(self, n: int, /) -> bytes:
        """Return the next part of the output, which may exceed `n` if it was read ahead; nothing at the end."""
        if not self._ahead:
            async with self._reading:
                if not self._ahead:
                    return await self._receive(n)
        return self._ahead.popleft()

    async def _receive(self, size: int) -> bytes:
        data = await self._reader.read(size)
        self._received_bytes += len(data)
        if not data and not self._has_ended:
            self._has_ended = True
            is_late = time.monotonic() - self._safe_at_s >= _ENGINE_WAITS_S
            self.may_be_cut = is_late and self._received_bytes - self._safe_bytes >= _ENGINE_KEEPS_BYTES
        return data

    async def _watch(self) -> None:
        while not self._has_ended:
            began_s, before = time.monotonic(), self._received_bytes
            was_waiting = self._reading.locked()
            await asyncio.sleep(_INTERVAL_S)
            if was_waiting and self._received_bytes == before:
                self._safe_at_s, self._safe_bytes = began_s, before
            elif not await self._confirm_running():
                await self._read_rest()

    async def _confirm_running(self) -> bool:
        """Ask the engine.  Silence counts as no: it does not answer during the two seconds."""
        asked_s, before = time.monotonic(), self._received_bytes
        with suppress(EngineError, TimeoutError):
            async with asyncio.timeout(_INTERVAL_S):
                if await self._is_running():
                    self._safe_at_s, self._safe_bytes = asked_s, before
                    return True
        return False

    async def _read_rest(self) -> None:
        room_bytes = min(_REST_BYTES, MAX_AHEAD_BYTES - sum(map(len, self._ahead)))
        with suppress(TimeoutError):  # after a false alarm, no end comes
            async with asyncio.timeout(_ENGINE_WAITS_S / 2):
                while room_bytes > 0 and not self._has_ended:
                    async with self._reading:
                        self._ahead.append(await self._receive(_CHUNK_BYTES))
                        room_bytes -= len(self._ahead[-1])

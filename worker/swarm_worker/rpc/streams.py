"""The streams of a process in a container: its input from the caller, its output to the caller."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from typing import Any, Self

from swarm_api.containers_pb2 import ProcessInput, ProcessOutput, TerminalSize

from swarm_worker.engine.frames import STDERR, Reader, demultiplexed, unframed
from swarm_worker.rpc.kept_commands import InputState, KeptCommand
from swarm_worker.tasks.runtime import EngineError

#: Tells the engine the size of the caller's terminal; an EngineError while the process has not begun.
Resize = Callable[[TerminalSize], Awaitable[object]]

_DETACH = b"\x10\x11"  # Ctrl-P Ctrl-Q; some engines end the process with the connection when they see it
_RESIZE_AGAIN_S = 0.02
_RESIZE_ATTEMPTS = 500  # a busy engine takes many seconds to start a container


async def outputs(reader: Reader, *, terminal: bool) -> AsyncGenerator[ProcessOutput, None]:
    """What the process writes, until its streams end."""
    async for stream, data in (unframed if terminal else demultiplexed)(reader):
        yield ProcessOutput(stderr=data) if stream == STDERR else ProcessOutput(stdout=data)


class Input:
    """What a process gets from the caller while this is entered."""

    def __init__(
        self,
        inputs: AsyncIterator[ProcessInput],
        writer: asyncio.StreamWriter,
        resize: Resize,
        start: Any,
        *,
        passes_end: bool = True,
        kept: KeptCommand | None = None,
        may_be_cut: bool = False,
    ) -> None:
        """`start` is the request that says whether there is input, and of what size the terminal is.

        Without `passes_end`, the engine does not learn that the input has ended.  `kept` learns how far the input has
        come; with `may_be_cut`, its end does not make it whole.
        """
        self._inputs = inputs
        self._writer = writer
        self._resize = resize
        self._has_stdin = start.stdin
        self._passes_end = passes_end
        self._kept = kept
        self._may_be_cut = may_be_cut
        self._has_terminal = start.HasField("terminal")
        self._latest_size = start.terminal
        self._resizing = asyncio.Lock()  # the engine may complete concurrent requests in any order
        self._sized = asyncio.Event()
        self._detach_keys: bytes = start.detach_keys or _DETACH
        self._last = b""
        self._tasks: list[asyncio.Task[None]] = []
        self.detached = False

    async def __aenter__(self) -> Self:
        self._tasks.append(asyncio.create_task(self._feed()))
        if self._has_terminal:
            self._tasks.append(asyncio.create_task(self._first_resize()))
        return self

    async def __aexit__(self, *_: object) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _feed(self) -> None:
        has_begun = False
        with contextlib.suppress(ConnectionError):  # the process reads no more, and its output continues
            async for one in self._inputs:
                if one.HasField("resize"):
                    self._latest_size = one.resize
                    if not await self._try_resize() and self._sized.is_set():
                        self._sized.clear()
                        self._tasks.append(asyncio.create_task(self._first_resize()))
                if self._detaches(one.stdin):
                    self.detached = True
                    self._writer.close()
                    return
                if one.stdin and self._has_stdin:
                    if self._has_terminal:  # a typed command may read the size only once
                        await self._sized.wait()
                    has_begun = True
                    self._note(InputState.PARTIAL)
                    self._writer.write(one.stdin)
                    await self._writer.drain()
            if self._has_stdin and self._passes_end:
                self._writer.write_eof()
                self._note(InputState.PARTIAL if has_begun and self._may_be_cut else InputState.WHOLE)
        async for _ in self._inputs:
            pass

    def _note(self, state: InputState) -> None:
        if self._kept:
            self._kept.note_input(state)

    def _detaches(self, typed: bytes) -> bool:
        """Whether the keys that end the connection, and not the process, were typed on a terminal."""
        keys = self._last + typed
        self._last = keys[-len(self._detach_keys) :]
        return self._has_stdin and self._has_terminal and self._detach_keys in keys

    async def _first_resize(self) -> None:
        """Older engines take no size with the request, and refuse one until the process runs."""
        for _ in range(_RESIZE_ATTEMPTS):
            if await self._try_resize():
                break
            await asyncio.sleep(_RESIZE_AGAIN_S)
        self._sized.set()

    async def _try_resize(self) -> bool:
        if not (self._latest_size.rows or self._latest_size.columns):
            return True  # the caller has not told it, and may do so with ResizeTerminal
        try:
            async with self._resizing:
                await self._resize(self._latest_size)
        except EngineError:  # the process has not begun, or has ended, which its output will tell
            return False
        return True

"""Commands without a terminal, which go on when their caller is lost.

Theory of operation
    The node keeps the connection to such a command.  It discards the output, and does not end the input: a command
    must not take a cut stream for a whole one.  So one whose input has begun and not ended is ended first.  An open
    input that has carried nothing, as in many CI runners, ends a command only when that is seen to wait for it.

    While a command has no caller, the node asks the leader every few seconds whether its owner may still run it.
    Without an answer it goes on.

    The command's mark (`hang_up`) holds its owner for as long as it may go on, so the next worker does the same.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine
from enum import Enum, auto
from pathlib import Path
from typing import Any

from swarm_api.containers_pb2 import CommandOwner, InterruptCommandRequest
from swarm_api.ids import new_id

from swarm_worker import procfs
from swarm_worker.rpc.hang_up import hang_up, is_running

#: Asks the leader whether the owner has lost the right to the command; False without an answer.
IsRevoked = Callable[[CommandOwner], Awaitable[bool]]
#: Returns a command's mark, or None if it has ended or does not start.
Marking = asyncio.Task[Path | None]
#: Ends a command; the argument says whether it gets SIGINT first.
End = Callable[[bool], Coroutine[Any, Any, None]]

_CHECK_INTERVAL_S = 2.0
_DISCARDED_BYTES = 256 * 1024


class InputState(Enum):
    """How far the input of a command has come."""

    SILENT = auto()  # it is open, and has carried nothing
    PARTIAL = auto()
    WHOLE = auto()  # also if there is none


class KeptCommand:
    """A command that may outlive its caller."""

    def __init__(self, owner: CommandOwner, marking: Marking, end: End, *, has_stdin: bool) -> None:
        self.handle = InterruptCommandRequest(task_id=owner.task_id, command_id=new_id())
        self.has_lost_caller = False
        self._owner = owner
        self._marking = marking
        self._end = end
        self._ending: asyncio.Task[None] | None = None
        self._input = InputState.SILENT if has_stdin else InputState.WHOLE
        marking.add_done_callback(lambda _: self._save())

    def note_input(self, state: InputState) -> None:
        """Record how far the input has come, before the command gets it."""
        if state is not self._input:
            self._input = state
            self._save()

    async def end(self, *, interrupts: bool = False) -> None:
        """End the command, or wait for the ending that is under way."""
        self._ending = self._ending or asyncio.create_task(self._end(interrupts))
        await asyncio.shield(self._ending)

    async def go_on(self, output: asyncio.StreamReader, is_revoked: IsRevoked) -> None:
        """Take the place of the caller, until the command is over."""
        discarding = asyncio.create_task(_discard(output))
        try:
            file = await self._marking
            while is_running(file) if file else not discarding.done():
                if await self._lacks_input(file) or await _has_lost_right(self._owner, is_revoked):
                    await self.end()
                    break
                await asyncio.sleep(_CHECK_INTERVAL_S)
        finally:
            discarding.cancel()
        unmark(self._marking)

    async def _lacks_input(self, file: Path | None) -> bool:
        if file and self._input is InputState.SILENT:
            return await asyncio.to_thread(_waits_for_input, int(file.stem))
        return self._input is InputState.PARTIAL

    def _save(self) -> None:
        if self._marking.done() and not self._marking.cancelled() and (file := self._marking.result()):
            may_go_on = self._input is not InputState.PARTIAL
            with contextlib.suppress(OSError):  # the next worker then ends it
                if is_running(file):
                    file.write_bytes(self._owner.SerializeToString() if may_go_on else b"")


async def never_revoked(_: CommandOwner) -> bool:
    """Answer for a node that has no leader to ask."""
    return False


async def take_over(file: Path, is_revoked: IsRevoked) -> None:
    """End a marked command of the previous worker, or watch it if it may go on."""
    if saved := await asyncio.to_thread(file.read_bytes):
        owner = CommandOwner.FromString(saved)
        while is_running(file) and not await _has_lost_right(owner, is_revoked):  # noqa: ASYNC110 - it is not a child
            await asyncio.sleep(_CHECK_INTERVAL_S)
    await hang_up(file)


def unmark(marking: Marking) -> None:
    """Forget a command that is over."""
    if not marking.cancel() and (file := marking.result()):
        file.unlink(missing_ok=True)


async def _has_lost_right(owner: CommandOwner, is_revoked: IsRevoked) -> bool:
    return bool(owner.user) and await is_revoked(owner)


async def _discard(output: asyncio.StreamReader) -> None:
    with contextlib.suppress(OSError):
        while await output.read(_DISCARDED_BYTES):
            pass


def _waits_for_input(first: int) -> bool:
    """Say whether a process, or one below it, waits for the standard input of the first."""
    children_of = procfs.children_by_parent()
    family = [first]
    while family:
        pid = family.pop()
        family += children_of.get(pid, ())
        with contextlib.suppress(OSError):
            if procfs.waits_for_pipe(pid, procfs.input_of(first)):
                return True
    return False

"""Runs the dumps, loads and hooks of backups in tasks, and takes only evidence for their success."""

import asyncio
import re
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing, asynccontextmanager
from typing import IO

from swarm_api.containers_pb2 import ExecRequest, ExecStart, ProcessEnd, ProcessInput
from swarm_api.ids import new_id
from swarm_api.node_backups_pb2 import TaskCommand
from swarm_api.spec.values import without_quoted_arguments
from swarm_api.streams.volume_chunks import PART_BYTES

from swarm_worker.core import backup_commands
from swarm_worker.core.backup_commands import Pipefail
from swarm_worker.rpc.commands import MAY_BE_CUT, CommandRpcs
from swarm_worker.tasks.runtime import RefusedError

_LAST_WORDS_LENGTH = 300
_WARNINGS_BYTES = 2000
_NOT_STARTED = (126, 127)  # exit codes
_BROKEN_PIPE = 141
_PIPE_RULE = "A pipe fails if any of its commands does"
_QUIET_FAILURE = "such as a grep that selects nothing; if that is meant, begin with 'set +o pipefail;'"
_DUMP = "The dump command"
_WARNING = re.compile(r"^raftswarm-warning: ([ -~]+)", re.MULTILINE)  # as the recipes of databases print it


class TaskCommands(CommandRpcs):
    """Commands that fail with RefusedError.  `what` names one at the start of a sentence."""

    async def _run(
        self, what: str, command: TaskCommand, timeout_s: int | None = None, stdin: IO[bytes] | None = None
    ) -> list[str]:
        """Run a command whose output is of no use, and return warnings."""
        async with time_limit(what, command, timeout_s):
            strict, warnings = await self._strict(what, command)
            inputs = None if stdin is None else _parts(stdin)
            async with aclosing(self._output(what, strict, inputs, warnings, may_be_cut=True)) as output:
                async for _ in output:
                    pass
        return warnings

    async def _dump(self, command: TaskCommand, take: Callable[[bytes], Awaitable[None]]) -> list[str]:
        """Give `take` all that the command prints, however slow it is, and return warnings."""
        async with time_limit(_DUMP, command):
            strict, warnings = await self._strict(_DUMP, command)
            has_shell = strict.command[0] == "sh" or await self._probe(command.task_id, "sh") is not None
            output = self._marked_output(strict, warnings) if has_shell else self._output(_DUMP, strict)
            async with aclosing(output):
                async for data in output:
                    await take(data)
        return warnings

    async def _strict(self, what: str, command: TaskCommand) -> tuple[TaskCommand, list[str]]:
        """Return the command so that it fails with any part of a pipe, and warnings where it would not."""
        words: Sequence[str] = list(command.command)
        warnings = []
        unnoticed = f"{what} has a pipe in which a failure would go unnoticed"
        if backup_commands.has_inner_pipe(words):
            warnings.append(f"{unnoticed}, as a second shell runs it; begin that script with 'set -o pipefail'.")
        if shell := backup_commands.piping_shell(words):
            pipefail = await self._probe(command.task_id, shell) or Pipefail.NONE
            words = backup_commands.with_pipefail(words, shell, pipefail)
            if pipefail is Pipefail.NONE:
                warnings.append(f"{unnoticed}, as the image's shell lacks pipefail; drop the pipe, or install bash.")
        return _reworded(command, words), warnings

    async def _probe(self, task_id: str, shell: str) -> Pipefail | None:
        """Return what the image's shell can do; None if it has no such shell."""
        command = TaskCommand(task_id=task_id, command=backup_commands.probe(shell))
        end = ProcessEnd()
        async with aclosing(self.Exec(_requests(command, None))) as outputs:
            async for output in outputs:
                end = output.end
        if end.exit_code in _NOT_STARTED:
            return None
        try:
            return Pipefail(end.exit_code)
        except ValueError:
            raise _failure("The task's shell", command, end, b"") from None

    async def _marked_output(self, command: TaskCommand, warnings: list[str]) -> AsyncGenerator[bytes]:
        """Yield a dump.  A random mark follows it on the same stream, so the mark's arrival proves it whole."""
        mark, has_arrived = new_id().encode(), asyncio.Event()
        words = backup_commands.with_end_mark(command.command, mark.decode())
        marked = _reworded(command, words)
        held = b""  # may be the start of the mark
        async with aclosing(self._output(_DUMP, marked, _line_after(has_arrived), warnings, may_be_cut=True)) as output:
            async for more in output:
                data = held + more
                if data.endswith(mark):
                    has_arrived.set()
                elif mark in data:
                    raise RefusedError(f"{_DUMP} ended while a process of it still wrote; end it with 'wait'.")
                held = data[-len(mark) :]
                yield data[: -len(mark)]
        if not has_arrived.is_set():
            raise RefusedError(f"{_DUMP} ended, but Docker did not deliver all of its output; try again.")

    async def _output(
        self,
        what: str,
        command: TaskCommand,
        inputs: AsyncIterator[bytes] | None = None,
        warnings: list[str] | None = None,
        *,
        may_be_cut: bool = False,
    ) -> AsyncGenerator[bytes]:
        """Yield what the command prints, and add to `warnings`; RefusedError in place of the end unless it succeeds."""
        last_words = b""
        async with aclosing(self.Exec(_requests(command, inputs))) as outputs:
            async for output in outputs:
                last_words = (last_words + output.stderr)[-_WARNINGS_BYTES:]
                if data := output.stdout:
                    yield data
                if may_be_cut and output.end == MAY_BE_CUT:
                    continue
                if output.end.exit_code or output.end.error:
                    raise _failure(what, command, output.end, last_words)
        if warnings is not None:
            warnings.extend(_WARNING.findall(last_words.decode(errors="replace")))


@asynccontextmanager
async def time_limit(what: str, command: TaskCommand, default_s: int | None = None) -> AsyncIterator[None]:
    """End the block with RefusedError when the command's time is over."""
    limit_s = command.timeout_seconds or default_s
    try:
        async with asyncio.timeout(limit_s):
            yield
    except TimeoutError:
        raise RefusedError(f"{what} did not end within {limit_s} s; try it with 'swarm-cli exec'.") from None


def _reworded(command: TaskCommand, words: Sequence[str]) -> TaskCommand:
    copy = TaskCommand()
    copy.CopyFrom(command)
    copy.command[:] = words
    return copy


def _failure(what: str, command: TaskCommand, end: ProcessEnd, last_words: bytes) -> RefusedError:
    printed = without_quoted_arguments(command.command, last_words.decode(errors="replace"))
    words = " ".join((without_quoted_arguments(command.command, end.error) or printed[-_LAST_WORDS_LENGTH:]).split())
    why = "".join(filter(str.isprintable, words)).rstrip(".")
    if not why and end.exit_code == _BROKEN_PIPE:
        why = "a command of its pipe did not read all of its input; if that is meant, begin with 'set +o pipefail;'"
    elif backup_commands.fails_with_its_pipe(command.command) and not end.error:
        why = f"{why}. {_PIPE_RULE}" if why else f"it printed no error. {_PIPE_RULE}, {_QUIET_FAILURE}"
    return RefusedError(f"{what} failed with exit code {end.exit_code}: {why or 'it printed no error'}.")


async def _requests(command: TaskCommand, inputs: AsyncIterator[bytes] | None) -> AsyncIterator[ExecRequest]:
    start = ExecStart(task_id=command.task_id, command=command.command, env=command.env, stdin=inputs is not None)
    yield ExecRequest(start=start)
    if inputs is not None:
        async for data in inputs:
            yield ExecRequest(input=ProcessInput(stdin=data))


async def _parts(file: IO[bytes]) -> AsyncIterator[bytes]:
    while data := await asyncio.to_thread(file.read, PART_BYTES):
        yield data


async def _line_after(event: asyncio.Event) -> AsyncIterator[bytes]:
    await event.wait()
    yield b"\n"

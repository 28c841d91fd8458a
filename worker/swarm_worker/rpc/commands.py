"""Processes in containers that people start, list, or connect to."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator
from functools import partial
from pathlib import Path

from swarm_api.containers_pb2 import (
    AttachRequest,
    AttachStart,
    ExecRequest,
    ExecStart,
    InterruptCommandRequest,
    InterruptCommandResponse,
    ListProcessesRequest,
    ListProcessesResponse,
    PauseTaskRequest,
    PauseTaskResponse,
    ProcessEnd,
    ProcessInput,
    ProcessOutput,
    ResizeTerminalRequest,
    ResizeTerminalResponse,
    SignalTaskRequest,
    SignalTaskResponse,
)
from swarm_api.types_pb2 import TaskState

from swarm_worker import procfs
from swarm_worker.core.events import ActedOn, Phase, UserConnected
from swarm_worker.core.record import TaskRecord
from swarm_worker.engine.calls import containers, execs
from swarm_worker.engine.http import Streams
from swarm_worker.engine.read_ahead import ReadAhead
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.rpc.hang_up import GRACE_S, hang_up, mark
from swarm_worker.rpc.kept_commands import End, KeptCommand, Marking, unmark
from swarm_worker.rpc.returned_files import note_files, returned_mounts, written_files
from swarm_worker.rpc.streams import Input, outputs
from swarm_worker.tasks.runtime import EngineError, NotFoundError, RefusedError, UnavailableError

_NOT_EXECUTABLE, _NOT_FOUND = 126, 127  # exit codes, as a shell has them; some engines know only one
_START_FAILED = 128  # the engine's exit code for a container that it could not start for another reason
_ATTACH_FAILED = b"exec attach failed"
_REFUSALS = (b"OCI runtime exec failed", b"cannot exec in", b"unable to find user", _ATTACH_FAILED)  # come as output
_PAUSED = "The task is paused; let it continue with 'swarm-cli unpause' first."
_KILLED = 137
_MAX_EVENT_TEXT = 64
_START_TIMEOUT_S, _START_POLL_INTERVAL_S = 60.0, 0.1
_POLL_INTERVAL_S = 1.0
#: Takes the place of a success.
MAY_BE_CUT = ProcessEnd(exit_code=1, error="Docker may have dropped the end of the output, as the node was too busy.")


class CommandRpcs(ContainerRpcs):
    """Exec, Attach, InterruptCommand, ResizeTerminal, SignalTask, PauseTask and ListProcesses."""

    async def Exec(self, requests: AsyncIterator[ExecRequest]) -> AsyncGenerator[ProcessOutput, None]:
        """Run a command; it is hung up when the caller leaves before its end, unless it has an owner."""
        start = (await anext(requests)).start
        exec_id = await self._create(start)
        identity = {"execID": start.event_id[:_MAX_EVENT_TEXT] or exec_id}
        # All who see the container get its events, and arguments may hold a password.
        program = " ".join(start.command).partition(" ")[0][:_MAX_EVENT_TEXT]
        for action in ("exec_create", "exec_start"):
            self._tasks.post(ActedOn(start.task_id, f"{action}: {program} ", identity))
        if start.detach:
            yield ProcessOutput(end=await self._start_detached(exec_id, start))
            return
        terminal = start.HasField("terminal")
        marking = asyncio.create_task(self._mark(exec_id))
        kept = _kept(start, marking, partial(_hang_up, marking))
        resize = partial(execs.resize, self._engine, exec_id)
        has_ended = False
        refusal = b""
        try:
            async with (
                self._keeping(kept, execs.start_attached(self._engine, exec_id, terminal=terminal)) as (reader, writer),
                Input(_inputs(requests), writer, resize, start, kept=kept, may_be_cut=start.input_may_be_cut) as given,
                ReadAhead(reader, partial(self._command_runs, exec_id)) as written,
            ):
                yield ProcessOutput(started=True, interrupt=kept.handle if kept else None)
                async for output in outputs(written, terminal=terminal):
                    data = output.stdout or output.stderr
                    if refusal or (data.startswith(_REFUSALS) and await self._is_of_engine(exec_id, data)):
                        refusal += data
                    else:
                        yield output
            end = ProcessEnd(detached=True) if given.detached else await self._end(exec_id, start, refusal)
            has_ended = True
            if not end.detached:
                self._tasks.post(ActedOn(start.task_id, "exec_die", identity | {"exitCode": str(end.exit_code)}))
        finally:
            if has_ended:
                unmark(marking)
            elif not (kept and kept.has_lost_caller):
                self._background.start(kept.end() if kept else _hang_up(marking))
        yield ProcessOutput(end=MAY_BE_CUT if written.may_be_cut and end == _exited(0) else end)

    async def Attach(self, requests: AsyncIterator[AttachRequest]) -> AsyncGenerator[ProcessOutput, None]:
        """Connect to the task's first process. When the caller leaves, only a one-off task without an owner ends."""
        start = (await anext(requests)).start
        if start.streams_only:
            async with contextlib.aclosing(self._attach_streams(start, _inputs(requests))) as written:
                async for output in written:
                    yield output
            return
        if start.begin and start.detach:
            yield ProcessOutput(end=await self._begin_detached(start.task_id))
            return
        container = self._container(start.task_id) if start.begin else self._running(start.task_id)
        record = self._record(start.task_id)
        found = await containers.inspect(self._engine, container.id)
        if found.is_paused:
            raise RefusedError(_PAUSED)
        # Where the input stays open for the next caller, the engine would take its end for the end of the output.
        passes_end = found.closes_stdin
        returned = await returned_mounts(self._engine, record.task, found, start)
        if returned:
            self._tasks.before_start(start.task_id, partial(note_files, returned))
        resize = partial(containers.resize, self._engine, container.id)
        marking = asyncio.create_task(self._mark_first(record, container.id)) if start.HasField("owner") else None
        kept = _kept(start, marking, partial(self._end_first, container.id, marking)) if marking else None
        may_go_on = not start.begin
        try:
            async with containers.watch_exit(self._engine, container.id, is_started=not start.begin) as exited:
                async with (
                    self._keeping(kept, containers.attach(self._engine, container.id, start)) as (reader, writer),
                    Input(_inputs(requests), writer, resize, start, passes_end=passes_end, kept=kept) as given,
                    ReadAhead(reader, partial(self._still_runs, container.id)) as printed,
                ):
                    if start.begin:
                        self._tasks.post(UserConnected(start.task_id))
                    yield ProcessOutput(started=True, interrupt=kept.handle if kept else None)
                    async for output in outputs(printed, terminal=found.has_terminal):
                        yield output
                may_go_on = kept is None  # the output also ends with the engine, and no manager removes a kept task
                end = ProcessEnd(detached=True) if given.detached else await self._exit(record, container.id, exited)
                may_go_on = True
        finally:
            if may_go_on and marking:
                unmark(marking)
            elif not (may_go_on or (kept and kept.has_lost_caller)):
                self._background.start(kept.end() if kept else self._stop(container.id))
        if not end.detached and any(mount.has_begun for mount in returned):
            end.files_follow = True
        yield ProcessOutput(end=end)
        if end.files_follow:
            async with contextlib.aclosing(written_files(returned)) as files:
                async for output in files:
                    yield output

    async def InterruptCommand(self, request: InterruptCommandRequest) -> InterruptCommandResponse:
        """Begin to end a command with SIGINT, unless it is over."""
        kept = self._kept_commands.get(request.command_id)
        if kept and kept.handle == request:
            self._background.start(kept.end(interrupts=True))
        return InterruptCommandResponse()

    async def ResizeTerminal(self, request: ResizeTerminalRequest) -> ResizeTerminalResponse:
        """Set the size of the first process's terminal."""
        await containers.resize(self._engine, self._container(request.task_id).id, request.size)
        return ResizeTerminalResponse()

    async def SignalTask(self, request: SignalTaskRequest) -> SignalTaskResponse:
        """Send a signal to the task's first process."""
        container = self._running(request.task_id)
        await containers.send_signal(self._engine, container.id, request.signal or "KILL")
        return SignalTaskResponse()

    async def PauseTask(self, request: PauseTaskRequest) -> PauseTaskResponse:
        """Freeze the task's processes, or let them continue."""
        await containers.set_paused(self._engine, self._running(request.task_id).id, paused=request.paused)
        return PauseTaskResponse()

    async def ListProcesses(self, request: ListProcessesRequest) -> ListProcessesResponse:
        """What `ps` prints for the container."""
        container = self._container(request.task_id)
        return await containers.processes(self._engine, container.id, request.ps_options or "-efww")

    @contextlib.asynccontextmanager
    async def _keeping(
        self, kept: KeptCommand | None, attached: contextlib.AbstractAsyncContextManager[Streams]
    ) -> AsyncIterator[Streams]:
        """Connect to a command. If it is `kept`, the connection stays when the caller leaves."""
        async with contextlib.AsyncExitStack() as connection:
            reader, writer = await connection.enter_async_context(attached)
            if kept:
                self._kept_commands[kept.handle.command_id] = kept
                connection.callback(self._kept_commands.pop, kept.handle.command_id)
            try:
                yield reader, writer
            except (GeneratorExit, asyncio.CancelledError):
                if kept:
                    kept.has_lost_caller = True
                    self._background.start(self._go_on(kept, connection.pop_all(), reader))
                raise

    async def _go_on(
        self, kept: KeptCommand, connection: contextlib.AsyncExitStack, output: asyncio.StreamReader
    ) -> None:
        async with connection:
            await kept.go_on(output, self._is_revoked)

    async def _attach_streams(
        self, start: AttachStart, inputs: AsyncIterator[ProcessInput]
    ) -> AsyncGenerator[ProcessOutput, None]:
        """Yield the output of the process that runs, or else of the next one."""
        container_id = self._container(start.task_id).id
        found = await containers.inspect(self._engine, container_id)
        async with (
            containers.attach(self._engine, container_id, start) as (reader, writer),
            Input(inputs, writer, partial(containers.resize, self._engine, container_id), start),
            ReadAhead(reader, partial(self._still_runs, container_id)) as printed,
        ):
            if not self._record(start.task_id).task.spec.one_off:  # only `begin` starts that
                self._tasks.post(UserConnected(start.task_id))
            yield ProcessOutput(started=True)
            async for output in outputs(printed, terminal=found.has_terminal):
                yield output

    async def _create(self, start: ExecStart) -> str:
        """Prepare the command, and return its id."""
        try:
            return await execs.create(self._engine, self._running(start.task_id).id, start)
        except RefusedError as error:
            if "is paused" in str(error):
                raise RefusedError(_PAUSED) from error
            raise

    async def _start_detached(self, exec_id: str, start: ExecStart) -> ProcessEnd:
        try:
            await execs.start_detached(self._engine, exec_id)
        except RefusedError as error:
            return _refused(str(error).encode(), start.command[0])
        return ProcessEnd(detached=True)

    async def _begin_detached(self, task_id: str) -> ProcessEnd:
        """Start a one-off task, and wait until it runs or has ended."""
        record = self._record(task_id)
        self._tasks.post(UserConnected(task_id))
        while record.state < TaskState.TASK_STATE_RUNNING:  # noqa: ASYNC110 - the core has no events for others
            await asyncio.sleep(_START_POLL_INTERVAL_S)
        if record.err:
            code = record.container.exit_code if record.container else 0
            return ProcessEnd(exit_code=code or _NOT_EXECUTABLE, error=record.err)
        return ProcessEnd(detached=True, task_id=task_id)

    async def _is_of_engine(self, exec_id: str, data: bytes) -> bool:
        """Whether output that looks like a refusal is one: a command may print the same words."""
        found = await execs.inspect(self._engine, exec_id)
        return not found.is_running and (found.pid <= 0 or data.startswith(_ATTACH_FAILED))

    async def _end(self, exec_id: str, start: ExecStart, refusal: bytes) -> ProcessEnd:
        """How the command ended, after its output did."""
        found = await execs.inspect(self._engine, exec_id)
        if found.is_running:
            raise UnavailableError("Docker closed the connection to the command.")
        code = found.exit_code
        if refusal:
            return _refused(refusal, start.command[0])
        if code == _KILLED and not await self._still_runs(found.container_id):
            return ProcessEnd(exit_code=code, error="The task ended, and the command with it.")
        return _exited(code)

    async def _command_runs(self, exec_id: str) -> bool:
        return (await execs.inspect(self._engine, exec_id)).is_running

    async def _still_runs(self, container_id: str) -> bool:
        try:
            return (await containers.inspect(self._engine, container_id)).is_running
        except NotFoundError:
            return False

    async def _exit(self, record: TaskRecord, container_id: str, exited: containers.Exit) -> ProcessEnd:
        """How the first process ended; some engines report no exit of one that they could not start."""
        answer = asyncio.ensure_future(exited())
        try:
            while not answer.done():
                await asyncio.wait({answer}, timeout=_POLL_INTERVAL_S)
                if record.ended and not answer.done():
                    return _recorded_end(record)
            end = _exited(answer.result())
            if end.exit_code in (_NOT_EXECUTABLE, _NOT_FOUND, _START_FAILED):
                try:
                    end.error = (await containers.inspect(self._engine, container_id)).error
                except NotFoundError:  # the container of a one-off task is removed as soon as it has ended
                    end.error = record.err
            return end
        finally:
            answer.cancel()

    async def _stop(self, container_id: str) -> None:
        """Stop a container whose user has left, in its grace period."""
        with contextlib.suppress(EngineError):
            await containers.stop(self._engine, container_id)

    async def _end_first(self, container_id: str, marking: Marking, interrupts: bool) -> None:
        """End the first process of a one-off task, once it has started."""
        await asyncio.wait({marking})
        if interrupts:
            with contextlib.suppress(EngineError):
                await containers.send_signal(self._engine, container_id, "INT")
                await asyncio.sleep(GRACE_S)
        await self._stop(container_id)
        await _hang_up(marking)  # in case that the engine is down

    async def _mark_first(self, record: TaskRecord, container_id: str) -> Path | None:
        """Mark the first process of a one-off task as soon as there is one; None if it has ended."""
        while record.state < TaskState.TASK_STATE_RUNNING:  # noqa: ASYNC110 - the core has no events for others
            await asyncio.sleep(_START_POLL_INTERVAL_S)
        with contextlib.suppress(EngineError, OSError):
            pid = (await containers.inspect(self._engine, container_id)).pid
            if pid > 1 and procfs.is_in_container(pid, container_id):
                return mark(self._paths.commands_dir, pid)
        return None

    async def _mark(self, exec_id: str) -> Path | None:
        """Mark the command's process as soon as there is one; None if it has ended, or does not start."""
        with contextlib.suppress(EngineError, OSError):
            async with asyncio.timeout(_START_TIMEOUT_S):
                while True:
                    await asyncio.sleep(_START_POLL_INTERVAL_S)
                    found = await execs.inspect(self._engine, exec_id)
                    if pid := found.pid:
                        is_there = found.is_running and pid > 1 and procfs.is_in_container(pid, found.container_id)
                        return mark(self._paths.commands_dir, pid) if is_there else None
        return None


def _kept(start: ExecStart | AttachStart, marking: Marking, end: End) -> KeptCommand | None:
    return KeptCommand(start.owner, marking, end, has_stdin=start.stdin) if start.HasField("owner") else None


async def _hang_up(marking: Marking, interrupts: bool = False) -> None:
    if file := await marking:
        await hang_up(file, interrupts=interrupts)


async def _inputs(requests: AsyncIterator[ExecRequest] | AsyncIterator[AttachRequest]) -> AsyncIterator[ProcessInput]:
    async for request in requests:
        yield request.input


def _exited(code: int) -> ProcessEnd:
    """The end of a process; one that is killed cannot say so itself."""
    why = f"The process ended with exit code {code}: it was killed, its container was removed, or it ran out of memory."
    return ProcessEnd(exit_code=code, error=why if code == _KILLED else "")


def _recorded_end(record: TaskRecord) -> ProcessEnd:
    """Return the end of a task as the worker saw it, which on a busy node is seconds before the engine reports it."""
    container = record.container
    if record.state == TaskState.TASK_STATE_COMPLETE:
        return _exited(0)
    if container and container.phase is Phase.EXITED and not container.error:
        return _exited(container.exit_code)
    return ProcessEnd(exit_code=_NOT_EXECUTABLE, error=record.err or record.message)


def _refused(refusal: bytes, program: str) -> ProcessEnd:
    """Why the command did not start, in the user's words where they are known."""
    text = refusal.decode(errors="replace").strip()
    if "chdir to cwd" in text:
        why = text.removesuffix(": unknown").rpartition(": ")[2]
        return ProcessEnd(exit_code=_NOT_EXECUTABLE, error=f"The working directory cannot be entered: {why}.")
    if "executable file not found" in text or "no such file or directory" in text:
        return ProcessEnd(exit_code=_NOT_FOUND, error=f"The container has no program {program!r}.")
    if "permission denied" in text:
        text = f"The container's user may not execute {program!r}."
    return ProcessEnd(exit_code=_NOT_EXECUTABLE, error=text.removesuffix(": unknown"))

"""The streams and the terminal of a container's first process."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from http import HTTPStatus

from swarm_api.client.log_merge import LogOptions
from swarm_api.containers_pb2 import AttachRequest, AttachStart, LogSelection, ResizeTerminalRequest, TerminalSize

from swarm_manager.errors import ManagerError
from swarm_manager.http.docker.answers import STDERR, STDOUT, Response, empty_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.containers import named_container
from swarm_manager.http.docker.hijack import RawStream, hijack
from swarm_manager.http.docker.logs import read_logs
from swarm_manager.http.docker.processes import Inputs, OutputForm, refuse_paused, requested_size, require_running
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTAINERS
from swarm_manager.http.docker.translate.processes import detach_keys
from swarm_manager.rpc.status import StatusError

routes = Routes()

_AFTER_HEADERS_S = 0.05  # docker-py loses what arrives together with the headers, and a log is ready at once


@routes.post("/containers/{id}/attach")
async def attach(call: Call) -> Response:
    """Connect to the first process. The headers say that the node listens, so a start after them loses no output."""
    container = await named_container(call)
    refuse_paused(container)
    task, inputs = container.task, Inputs()
    form = OutputForm(task.spec.container.tty, call.flag("stdout"), call.flag("stderr"))
    if not call.flag("stream"):
        return await _replay(call, task.id, form)
    if not container.HasField("service"):
        require_running(container)  # a task's container is never started again
    start = AttachStart(
        task_id=task.id,
        stdin=call.flag("stdin"),
        terminal=TerminalSize() if form.is_terminal else None,
        detach_keys=detach_keys(call.text("detachKeys")),
        replay=call.flag("logs"),
        streams_only=True,
    )

    async def requests() -> AsyncIterator[AttachRequest]:
        yield AttachRequest(start=start)
        async for message in inputs.messages():
            yield AttachRequest(input=message)

    async def talk(stream: RawStream) -> None:
        if start.replay:
            await asyncio.sleep(_AFTER_HEADERS_S)
        try:
            with inputs.fed_by(stream, stdin=start.stdin):
                async for output in outputs:
                    await stream.write(form.encode(output))
        except StatusError as error:
            await stream.write(form.notice(str(error)))

    async with call.stream(CONTAINERS.Attach, requests()) as outputs:
        await anext(outputs)
        return await hijack(call, talk, form.content_type(call))


async def _replay(call: Call, task_id: str, form: OutputForm) -> Response:
    """Send only what the process has written so far."""
    options = LogOptions(stdout=form.stdout, stderr=form.stderr, verbatim=True)

    async def talk(stream: RawStream) -> None:
        if not call.flag("logs"):
            return
        await asyncio.sleep(_AFTER_HEADERS_S)
        try:
            async with aclosing(read_logs(call, LogSelection(tasks=[task_id]), options)) as batches:
                async for lines in batches:
                    parts = (form.marked(STDERR if line.is_stderr else STDOUT, line.text) for line in lines)
                    await stream.write(b"".join(parts))
        except (ManagerError, StatusError) as error:
            await stream.write(form.notice(str(error)))

    return await hijack(call, talk, form.content_type(call))


@routes.post("/containers/{id}/resize")
async def resize_terminal(call: Call) -> Response:
    """Set the size of the first process's terminal."""
    request = ResizeTerminalRequest(task_id=(await named_container(call)).task.id, size=requested_size(call))
    await call.ask(CONTAINERS.ResizeTerminal, request)
    return empty_answer(HTTPStatus.OK)

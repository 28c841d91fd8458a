"""The streams and the terminal of a container's first process."""

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from http import HTTPStatus

import grpc
from swarm_api.containers_pb2 import AttachRequest, AttachStart, ResizeTerminalRequest, TerminalSize
from swarm_api.standalone_pb2 import ClusterContainer
from swarm_api.types_pb2 import ERROR_REASON_NODE_DOWN

from swarm_manager.errors import ManagerError
from swarm_manager.http.docker.answers import Response, empty_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.containers import named_container
from swarm_manager.http.docker.hijack import RawStream, hijack
from swarm_manager.http.docker.lost_output import resume_output, send_log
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

    has_input = start.stdin and task.spec.container.open_stdin  # compose 2 asks for the input of every container
    may_resume = container.HasField("service") and not has_input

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
            if may_resume and error.code is grpc.StatusCode.UNAVAILABLE:
                await resume_output(call, stream, form, container)

    async def talk_later(stream: RawStream, reason: str) -> None:
        await stream.write(form.notice(f"There is no output until the container runs again. {reason}"))
        await resume_output(call, stream, form, container)

    async with call.stream(CONTAINERS.Attach, requests()) as outputs:
        try:
            await anext(outputs)
        except StatusError as error:
            if not may_resume or not _lacks_node(container, error):
                raise
            return await hijack(call, partial(talk_later, reason=str(error)), form.content_type(call))
        return await hijack(call, talk, form.content_type(call))


def _lacks_node(container: ClusterContainer, error: StatusError) -> bool:
    if error.code is grpc.StatusCode.FAILED_PRECONDITION:
        return bool(container.task.status.waiting_for) or error.reason == ERROR_REASON_NODE_DOWN
    return error.code is grpc.StatusCode.UNAVAILABLE


async def _replay(call: Call, task_id: str, form: OutputForm) -> Response:
    """Send only what the process has written so far."""

    async def talk(stream: RawStream) -> None:
        if not call.flag("logs"):
            return
        await asyncio.sleep(_AFTER_HEADERS_S)
        try:
            await send_log(call, stream, form, task_id)
        except (ManagerError, StatusError) as error:
            await stream.write(form.notice(str(error)))

    return await hijack(call, talk, form.content_type(call))


@routes.post("/containers/{id}/resize")
async def resize_terminal(call: Call) -> Response:
    """Set the size of the first process's terminal."""
    request = ResizeTerminalRequest(task_id=(await named_container(call)).task.id, size=requested_size(call))
    await call.ask(CONTAINERS.ResizeTerminal, request)
    return empty_answer(HTTPStatus.OK)

"""Containers: start, stop, restart, kill, pause, wait."""

import asyncio
from collections.abc import AsyncGenerator
from http import HTTPStatus

from swarm_api.containers_pb2 import PauseTaskRequest, SignalTaskRequest
from swarm_api.standalone_pb2 import ClusterContainer, SetContainerRunRequest, WaitContainerRequest

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.answers import Response, empty_answer, json_line, stream_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.containers import known_to_nodes, named_container, settled, unless_missing
from swarm_manager.http.docker.errors import DockerError
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTAINERS, STANDALONE
from swarm_manager.http.docker.translate.container_config import grace_period
from swarm_manager.rpc.status import StatusError

routes = Routes()

_NOT_FOR_TASKS = "Not for the tasks of services."
_PAUSE_POLLS, _PAUSE_POLL_S = 100, 0.05
_CONDITIONS = {
    "not-running": WaitContainerRequest.UNTIL_NOT_RUNNING,
    "next-exit": WaitContainerRequest.UNTIL_NEXT_EXIT,
    "removed": WaitContainerRequest.UNTIL_REMOVED,
}


async def _set_run(call: Call, action: SetContainerRunRequest.Action.ValueType, signal: str = "") -> bool:
    """Start or stop the container, and wait for the nodes. Return whether that was a change."""
    request = SetContainerRunRequest(container=call.path("id"), action=action, stop_signal=signal)
    if call.text("t"):
        request.stop_grace_period.CopyFrom(grace_period(call.integer("t", lowest=-1)))
    with unless_missing(request.container):
        change = await call.ask(STANDALONE.SetContainerRun, request)
    await known_to_nodes(call, await settled(call, change.id))
    return not change.unchanged


@routes.post("/containers/{id}/start", differs=_NOT_FOR_TASKS)
async def start_container(call: Call) -> Response:
    """Start a container."""
    (await call.body()).refuse_unread()
    is_change = await _set_run(call, SetContainerRunRequest.ACTION_START)
    return empty_answer(HTTPStatus.NO_CONTENT if is_change else HTTPStatus.NOT_MODIFIED)


@routes.post("/containers/{id}/stop", differs=_NOT_FOR_TASKS)
async def stop_container(call: Call) -> Response:
    """Stop a container."""
    is_change = await _set_run(call, SetContainerRunRequest.ACTION_STOP, call.text("signal"))
    return empty_answer(HTTPStatus.NO_CONTENT if is_change else HTTPStatus.NOT_MODIFIED)


@routes.post("/containers/{id}/restart", differs=_NOT_FOR_TASKS)
async def restart_container(call: Call) -> Response:
    """Stop a container and start it again."""
    await _set_run(call, SetContainerRunRequest.ACTION_RESTART, call.text("signal"))
    return empty_answer()


@routes.post("/containers/{id}/kill")
async def kill_container(call: Call) -> Response:
    """Send a signal. As in an engine, SIGKILL also keeps the restart policy from starting the container again."""
    container, signal = await named_container(call), call.text("signal", "SIGKILL")
    if not container.HasField("service") or signal.upper().removeprefix("SIG") not in ("KILL", "9"):
        await call.ask(CONTAINERS.SignalTask, SignalTaskRequest(task_id=container.task.id, signal=signal))
    elif not await _set_run(call, SetContainerRunRequest.ACTION_STOP, "SIGKILL"):
        raise DockerError(HTTPStatus.CONFLICT, f"Container {container.id} is not running")
    return empty_answer()


@routes.post("/containers/{id}/pause")
@routes.post("/containers/{id}/unpause")
async def pause_container(call: Call) -> Response:
    """Freeze a container's processes, or let them continue."""
    request = PauseTaskRequest(
        task_id=(await named_container(call)).task.id, paused=call.request.path.endswith("/pause")
    )
    await call.ask(CONTAINERS.PauseTask, request)
    for _ in range(_PAUSE_POLLS):  # clients inspect next, and the node's report is still on its way
        container = await named_container(call)
        if container.task.status.container.paused == request.paused:
            await known_to_nodes(call, container)
            break
        await asyncio.sleep(_PAUSE_POLL_S)
    return empty_answer()


@routes.post(
    "/containers/{id}/wait",
    differs="If the exit code cannot be known, as when the container's node is down, the body is a sentence instead of "
    "JSON, so that `docker wait` fails.",
)
async def wait_for_container(call: Call) -> Response:
    """Send the headers when the wait has begun, and the exit code when it ends."""
    condition = call.text("condition", "not-running")
    if condition not in _CONDITIONS:
        raise BadRequestError(f"invalid condition {condition!r}; use one of {', '.join(_CONDITIONS)}")
    request = WaitContainerRequest(container=call.path("id"), until=_CONDITIONS[condition])

    async def result() -> AsyncGenerator[bytes]:
        async with call.stream(STANDALONE.WaitContainer, request) as answers:
            with unless_missing(request.container):
                await anext(answers)
            yield b""
            try:
                yield json_line({"StatusCode": _exit_code(await anext(answers))})
            except StatusError as error:
                # `docker wait` prints any status code and succeeds, also beside an "Error". Text that is not JSON
                # makes it fail, with that text.
                yield f"{error}\n".encode()

    return await stream_answer(call, result())


def _exit_code(container: ClusterContainer) -> int:
    """Return the code of the latest exit, also if the container runs again."""
    status = container.task.status.container
    runs_again = container.state in (ClusterContainer.STATE_RUNNING, ClusterContainer.STATE_PAUSED)
    return status.run.last_exit_code if runs_again else status.exit_code

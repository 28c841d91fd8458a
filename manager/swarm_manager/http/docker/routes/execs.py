"""Commands that run next to a container's first process."""

from collections.abc import AsyncIterator
from functools import partial
from http import HTTPStatus

from swarm_api.containers_pb2 import ExecRequest, ExecStart

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.answers import Response, empty_answer, json_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.containers import named_container
from swarm_manager.http.docker.errors import DockerError
from swarm_manager.http.docker.exec_instances import MAX_KEPT, ExecInstance, ExecInstances
from swarm_manager.http.docker.hijack import RawStream, hijack
from swarm_manager.http.docker.processes import OutputForm, refuse_paused, requested_size, require_running
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTAINERS
from swarm_manager.http.docker.translate.processes import console_size, exec_start, process_config
from swarm_manager.rpc.status import StatusError

routes = Routes()

_NOT_RUN, _NOT_FOUND = 126, 127  # exit codes, as in a shell


def _named_instance(call: Call) -> ExecInstance:
    return call.shared(ExecInstances).find(call.caller, call.path("id"))


@routes.post(
    "/containers/{id}/exec",
    differs=f"Only the same user can use the returned id, at the same manager. A manager keeps the last {MAX_KEPT:,}.",
)
async def create_exec(call: Call) -> Response:
    """Keep a command for its start, if the caller may run it."""
    body, container = await call.body(), await named_container(call)
    start = exec_start(body, container.task.id)
    form = OutputForm(start.HasField("terminal"), body.flag("AttachStdout"), body.flag("AttachStderr"))
    require_running(container)
    refuse_paused(container)
    question = ExecStart(task_id=start.task_id, privileged=start.privileged, dry_run=True)
    async with call.stream(CONTAINERS.Exec, ExecRequest(start=question)) as answers:
        await anext(answers, None)
    exec_id = call.shared(ExecInstances).add(call.caller, ExecInstance(container.id, start, form))
    return json_answer({"Id": exec_id}, HTTPStatus.CREATED)


@routes.post(
    "/exec/{id}/start", differs="A command that has had input, or has a terminal, is hung up when its client vanishes."
)
async def start_exec(call: Call) -> Response:
    """Run a command. Here `Tty` only says whether its output has frames."""
    body, instance = await call.body(), _named_instance(call)
    form = OutputForm(body.flag("Tty"), instance.form.stdout, instance.form.stderr)
    size, detaches = console_size(body), body.flag("Detach")
    if instance.was_started:
        raise DockerError(HTTPStatus.CONFLICT, f"exec command {call.path('id')} has already run")
    if size.rows and instance.form.is_terminal:
        instance.start.terminal.CopyFrom(size)
    instance.was_started = instance.is_running = True
    try:
        if detaches:
            return await _run_detached(call, instance)
        return await hijack(call, partial(_run, call, instance, form), form.content_type(call))
    finally:
        call.shared(ExecInstances).finish(call.caller, call.path("id"))


async def _run_detached(call: Call, instance: ExecInstance) -> Response:
    instance.start.detach, instance.start.stdin = True, False
    async with call.stream(CONTAINERS.Exec, ExecRequest(start=instance.start)) as outputs:
        async for output in outputs:
            if output.end.error:
                instance.exit_code = output.end.exit_code
                raise BadRequestError(output.end.error)
    return empty_answer(HTTPStatus.OK)


async def _run(call: Call, instance: ExecInstance, form: OutputForm, stream: RawStream) -> None:
    async def requests() -> AsyncIterator[ExecRequest]:
        yield ExecRequest(start=instance.start)
        async for message in instance.inputs.messages():
            yield ExecRequest(input=message)

    instance.start.outlives_caller = True
    instance.start.input_may_be_cut = True  # a client that dies closes its connection as one does that has sent all
    instance.exit_code = _NOT_RUN  # clients would take a missing one for success
    try:
        with instance.inputs.fed_by(stream, stdin=instance.start.stdin):
            async with call.stream(CONTAINERS.Exec, requests()) as outputs:
                async for output in outputs:
                    if not output.HasField("end"):
                        await stream.write(form.encode(output))
                        continue
                    instance.exit_code = None if output.end.detached else output.end.exit_code
                    if output.end.error and instance.exit_code in (_NOT_RUN, _NOT_FOUND):
                        await stream.write(form.notice(output.end.error))
    except StatusError as error:
        await stream.write(form.notice(str(error)))


@routes.post("/exec/{id}/resize")
async def resize_exec(call: Call) -> Response:
    """Set the size of a command's terminal."""
    instance = _named_instance(call)
    if not instance.form.is_terminal:
        raise BadRequestError("The command has no terminal; create it with Tty")
    instance.inputs.resize(requested_size(call))
    return empty_answer(HTTPStatus.OK)


@routes.get("/exec/{id}/json", differs="`Pid` is 0. A detached command counts as not running, and has no exit code.")
async def inspect_exec(call: Call) -> Response:
    """Describe a command."""
    instance = _named_instance(call)
    return json_answer(
        {
            "ID": call.path("id"),
            "ContainerID": instance.container_id,
            "Running": instance.is_running,
            "ExitCode": None if instance.is_running else instance.exit_code,
            "ProcessConfig": process_config(instance.start),
            "OpenStdin": instance.start.stdin,
            "OpenStdout": instance.form.stdout,
            "OpenStderr": instance.form.stderr,
            "Pid": 0,
        }
    )

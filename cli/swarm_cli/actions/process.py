"""A process in a container, as if it ran here: its streams, its terminal, its exit code."""

import signal
import sys
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from types import FrameType

from swarm_api.client.errors import ClientError, NotFoundError, StreamBrokenError
from swarm_api.compose import ComposeError
from swarm_api.containers_pb2 import FindTaskResponse, InterruptCommandRequest, ProcessEnd, ProcessInput, ProcessOutput
from swarm_api.naming import name_in_stack, task_name
from swarm_api.objects_pb2 import Task

from swarm_cli.actions.returned_files import FileReceiver
from swarm_cli.errors import CliError, InputError
from swarm_cli.local.terminal import Input, raw_terminal
from swarm_cli.project_choice import ProjectChoice
from swarm_cli.render.output import echo, warn
from swarm_cli.session import Session, current

#: Begins to talk to a process: its outputs, for these inputs.
Call = Callable[[Iterator[ProcessInput]], Generator[ProcessOutput]]

_INTERRUPTED = 128 + signal.SIGINT


def find_task(session: Session, name: str) -> FindTaskResponse:
    """The task that the user means, which may be one of several."""
    return session.client.containers.find(*full_names(session, name))


def choose_task(session: Session, name: str) -> Task:
    """The task that the user means; when it was chosen among several, say which on standard error."""
    return _announced(find_task(session, name))


def choose_deployed_task(session: Session, name: str) -> Task:
    """Return the same, but of a project's service, refuse a release that the last deploy was to replace."""
    own, *others = full_names(session, name)
    try:
        found = session.client.containers.find(own, only_deployed=own != name)
    except NotFoundError:
        if not others:
            raise
        found = session.client.containers.find(*others)
    return _announced(found)


def _announced(found: FindTaskResponse) -> Task:
    if found.is_choice:
        echo(f"Using {task_name(found.task, found.node)} on {found.node}.", err=True)
    return found.task


def get_task(session: Session, name: str) -> Task:
    """The task with this ID or name, in any state; in a compose file's folder, a name first means that project's."""
    (meant,) = names_in_project(session, [name]) if "." in name else [name]
    return session.client.tasks.get(meant)


def follows_file(session: Session) -> bool:
    """Return whether a command for containers does what docker compose does, or takes the service as it is deployed."""
    return session.form.needs_project or (session.project or ProjectChoice()).finds_file()


def full_names(session: Session, name: str) -> list[str]:
    """Return what a name may stand for, first a service of the project.

    It means nothing else if options have chosen the project, or if the compose file has such a service.
    """
    if session.stack is None and session.project is not None:
        session.stack = session.project.stack()
    if session.stack is not None:
        return [name_in_stack(session.stack, name)]
    if not ProjectChoice().finds_file():
        return [name]
    try:
        project = ProjectChoice().load()
    except ComposeError as error:
        warn(f"this folder's compose file is not used: {error}")
        return [name]
    own = name_in_stack(project.name, name)
    is_defined = name in project.defined or name.rpartition(".")[0] in project.defined
    return [own] if is_defined else [own, name]


def names_in_project(session: Session, names: Sequence[str]) -> list[str]:
    """The names of services, nodes and tasks, with that of the project's service where there is one (`full_names`)."""
    choices = [full_names(session, name) for name in names]
    if all(len(choice) == 1 for choice in choices):
        return [choice[0] for choice in choices]
    services = {service.spec.annotations.name for service in session.client.services.list()}
    return [next((one for one in choice if {one, one.rpartition(".")[0]} & services), choice[-1]) for choice in choices]


def check_terminal(*, interactive: bool) -> None:
    """Raise InputError when there is no terminal to lend to a process."""
    if not (sys.stdin.isatty() if interactive else sys.stdout.isatty()):
        raise InputError("There is no terminal here, so -t cannot be used; leave it out.")


def connect_streams(call: Call, *, stdin: bool, terminal: bool, receiver: FileReceiver | None = None) -> int:
    """Join this command's streams with those of a process until that ends; returns its exit code.

    The `receiver` gets the files that follow the end.
    """
    given = Input(stdin=stdin, terminal=terminal)
    with ExitStack() as stack:
        stack.callback(given.close)  # after the call: the process must not take this for the end of its input
        outputs = stack.enter_context(closing(call(iter(given))))
        while_running = stack.enter_context(ExitStack())

        def on_start(started: ProcessOutput) -> None:
            if started.HasField("interrupt"):
                while_running.enter_context(_passing_interrupts(started.interrupt, given))
            else:
                while_running.enter_context(_warning_of_repeats())
            if stdin and terminal:
                while_running.enter_context(raw_terminal())
            if receiver is not None:
                while_running.enter_context(receiver.awaiting_end())

        end = _follow(outputs, on_start)
        while_running.close()
        if receiver is not None:
            receiver.receive(end, outputs)
    return _result(end) or (_INTERRUPTED if given.is_cut else 0)


@contextmanager
def _passing_interrupts(request: InterruptCommandRequest, given: Input) -> Iterator[None]:
    """Meanwhile the first Ctrl-C goes to the process, and the second leaves without waiting for its end."""
    before = signal.getsignal(signal.SIGINT)

    def pass_on(_: int, __: FrameType | None) -> None:
        given.cut()  # the program that writes it has had the same Ctrl-C
        signal.signal(signal.SIGINT, before)
        try:
            current().client.containers.interrupt(request)
        except ClientError:
            warn("Ctrl-C did not reach the command, which may go on.")
            raise

    if before is not signal.SIG_IGN:  # as in a script's background job
        signal.signal(signal.SIGINT, pass_on)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)


@contextmanager
def _warning_of_repeats() -> Iterator[None]:
    try:
        yield
    except StreamBrokenError:
        warn("The process had begun, so check what it has done before you start it again.")
        raise


def start_detached(outputs: Iterable[ProcessOutput]) -> int:
    """Wait until a process has started, and print its task's id if that is new; returns this command's exit code."""
    end = _follow(outputs, on_start=lambda _: None)
    if end.task_id:
        echo(end.task_id)
    return 0 if end.detached else _result(end)


def _follow(outputs: Iterable[ProcessOutput], on_start: Callable[[ProcessOutput], object]) -> ProcessEnd:
    """Print the outputs; how they ended."""
    end = None
    for output in outputs:  # to its own end: leaving earlier would look like leaving the process
        if output.started:
            on_start(output)
        elif output.waits_for:
            echo(f"Waiting: {output.waits_for}", err=True)
        elif output.HasField("end"):
            end = output.end
            if end.files_follow:
                break
        for stream, data in ((sys.stdout, output.stdout), (sys.stderr, output.stderr)):
            if data:
                stream.buffer.write(data)
                stream.buffer.flush()
    if end is None:
        raise CliError("The command ended without an exit code.")
    return end


def _result(end: ProcessEnd) -> int:
    if end.detached:
        echo("\nDetached; the process keeps running.", err=True)
    if end.error:
        echo(f"Error: {end.error}", err=True)
    return end.exit_code

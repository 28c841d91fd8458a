"""`exec`, `attach` and `run`: commands in containers on any node, as if they ran here."""

import os
import shlex
import sys
from collections.abc import Callable
from contextlib import suppress

import click
from swarm_api.client.errors import ClientError
from swarm_api.compose import ComposeError
from swarm_api.containers_pb2 import AttachStart, ExecStart, RunStart
from swarm_api.naming import name_in_stack

from swarm_cli.actions.process import (
    check_terminal,
    choose_task,
    choose_task_for_command,
    connect_streams,
    full_names,
    start_detached,
)
from swarm_cli.flags.param_type import ParamType
from swarm_cli.flags.project import chosen_project
from swarm_cli.local.terminal import is_background_job, terminal_size
from swarm_cli.render.output import echo, warn
from swarm_cli.session import current


def _command(ctx: click.Context, param: click.Parameter, words: tuple[str, ...]) -> tuple[str, ...]:
    """The words after the task, without the `--` that users of kubectl put there."""
    if words[:1] == ("--",):
        words = words[1:]
    elif words and words[0].startswith("-") and param.required:  # those of `run` may be arguments of an entrypoint
        raise click.UsageError(f"Options come before the task: put {words[0]} in front of {ctx.params['target']}.")
    if param.required and not words:
        raise click.MissingParameter(ctx=ctx, param=param)
    return words


def _folder(text: str) -> str:
    if text and not text.startswith("/"):
        raise ValueError(f"{text!r} is not an absolute path")
    return text


def named_variable(text: str) -> str:
    """Return KEY=VALUE or KEY as it is. Raises ValueError."""
    if not text.partition("=")[0]:
        raise ValueError(f"{text!r} has no name; write KEY=VALUE")
    return text


def _variable(text: str) -> str:
    """KEY=VALUE; KEY alone has the value that it has here."""
    return text if "=" in named_variable(text) else f"{text}={os.environ.get(text, '')}"


_FOLDER, _VARIABLE = ParamType("dir", _folder), ParamType("key[=value]", _variable)


@click.command("exec", context_settings={"allow_interspersed_args": False})
@click.argument("target", metavar="TASK|SERVICE[.SLOT]")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED, callback=_command, metavar="COMMAND...")
@click.option(
    "--interactive", "-i", is_flag=True, help="Pass standard input, as by default; allocate no pseudo-TTY without -t."
)
@click.option("--no-stdin", is_flag=True, help="Do not read standard input.")
@click.option("--tty", "-t", "terminal", is_flag=True, help="Allocate a pseudo-TTY. Default: auto-detected.")
@click.option("--no-tty", "-T", is_flag=True, help="Disable pseudo-TTY allocation.")
@click.option("--detach", "-d", is_flag=True, help="Run the command in the background.")
@click.option("--user", "-u", default="", metavar="NAME|UID[:GROUP|GID]", help="User to run the command as.")
@click.option("--workdir", "-w", default="", type=_FOLDER, help="Working directory in the container.")
@click.option(
    "--env",
    "-e",
    multiple=True,
    type=_VARIABLE,
    help="Set an environment variable; KEY alone uses its local value.",
)
@click.option("--privileged", is_flag=True, help="Give extended privileges to the command, if the policy allows it.")
def exec_(
    target: str,
    command: tuple[str, ...],
    interactive: bool,
    no_stdin: bool,
    terminal: bool,
    no_tty: bool,
    detach: bool,
    user: str,
    workdir: str,
    env: tuple[str, ...],
    privileged: bool,
    as_compose: bool = False,
) -> int:
    """Run a command in a task's container.

    For a service, one of its running tasks is used. In a compose file's folder, SERVICE is a service of that project.
    Exits with the command's exit code. Ctrl-P Ctrl-Q detaches from the terminal without stopping the command.

    \b
      swarm-cli exec web sh
      swarm-cli exec db psql < dump.sql
      tar c . | swarm-cli exec web.2 tar x -C /srv
    """
    if terminal and no_tty:
        raise click.UsageError("-t asks for a terminal and -T for none; give one of them.")
    if detach and (interactive or terminal):
        raise click.UsageError("A command that is started with -d has no input and no terminal; leave out -i and -t.")
    if interactive and no_stdin:
        raise click.UsageError("-i passes standard input and --no-stdin does not; give one of them.")
    stdin = interactive or not (no_stdin or detach or is_background_job())
    if terminal:
        check_terminal(interactive=interactive)
        if stdin and not sys.stdin.isatty():  # the engine would take its end for the end of the output
            echo("Warning: Standard input is no terminal and is not passed on; leave out -t to pass it.", err=True)
            stdin = False
    elif stdin and not (interactive or no_tty):
        terminal = all(stream.isatty() for stream in (sys.stdin, sys.stdout, sys.stderr))
    session = current()
    start = ExecStart(
        task_id=choose_task_for_command(session, target, only_deployed=as_compose).id,
        command=command,
        env=env,
        user=user,
        working_dir=workdir,
        privileged=privileged,
        stdin=stdin,
        terminal=terminal_size() if terminal else None,
        detach=detach,
    )
    if detach:
        return start_detached(session.client.containers.exec(start))
    return connect_streams(lambda inputs: session.client.containers.exec(start, inputs), stdin=stdin, terminal=terminal)


@click.command()
@click.argument("target", metavar="TASK|SERVICE[.SLOT]")
@click.option("--no-stdin", is_flag=True, help="Do not attach standard input.")
def attach(target: str, no_stdin: bool) -> int:
    """Attach to the main process of a task's container.

    Shows new output, and attaches standard input if the service has --interactive. Ctrl-C detaches. If the service has
    --tty, Ctrl-C goes to the process, and Ctrl-P Ctrl-Q detaches. Exits with the process's exit code.
    """
    session = current()
    task = choose_task(session, target)
    stdin = task.spec.container.open_stdin and not no_stdin
    terminal = task.spec.container.tty and (sys.stdin if stdin else sys.stdout).isatty()
    start = AttachStart(task_id=task.id, stdin=stdin, terminal=terminal_size() if terminal else None)
    return connect_streams(
        lambda inputs: session.client.containers.attach(start, inputs), stdin=stdin, terminal=terminal
    )


@click.command(context_settings={"allow_interspersed_args": False})
@click.argument("service", metavar="SERVICE")
@click.argument("command", nargs=-1, type=click.UNPROCESSED, callback=_command, metavar="[COMMAND...]")
@click.option("--rm", is_flag=True, expose_value=False, help="Remove the task when the command exits (always enabled).")
@click.option("--no-tty", "-T", is_flag=True, help="Disable pseudo-TTY allocation. Default: auto-detected.")
@click.option("--detach", "-d", is_flag=True, help="Run the task in the background and print its ID.")
@click.option("--entrypoint", type=ParamType("program", shlex.split), help="Override the service's entrypoint.")
@click.option("--user", "-u", default="", metavar="NAME|UID[:GROUP|GID]", help="User to run the command as.")
@click.option("--workdir", "-w", default="", type=_FOLDER, help="Working directory in the container.")
@click.option("--env", "-e", multiple=True, type=_VARIABLE, help="Set an environment variable.")
def run(
    service: str,
    command: tuple[str, ...],
    no_tty: bool,
    detach: bool,
    entrypoint: list[str] | None,
    user: str,
    workdir: str,
    env: tuple[str, ...],
    no_stdin: bool = False,
    make_job: Callable[[RunStart], str] | None = None,
) -> int:
    """Run a command in a new task with a service's configuration.

    The task has the deployed service's image, networks, secrets and volumes, but receives none of its traffic. It is
    removed when the command exits or is interrupted. Without COMMAND, the service's command runs.

    \b
      swarm-cli run web ./manage.py migrate
    """
    stdin = not (no_stdin or detach or is_background_job())
    terminal = stdin and not no_tty and sys.stdin.isatty() and sys.stdout.isatty()
    start = RunStart(
        services=full_names(current(), service),
        command=command,
        entrypoint=entrypoint,
        env=env,
        user=user,
        working_dir=workdir,
        stdin=stdin,
        detach=detach,
        terminal=terminal_size() if terminal else None,
    )
    client = current().client
    client.access()  # finds a manager for the stream
    if make_job is None:
        _warn_if_not_deployed(service)
    else:
        start.job_id = make_job(start)
    if detach:
        return start_detached(client.containers.run(start))
    return connect_streams(lambda inputs: client.containers.run(start, inputs), stdin=stdin, terminal=terminal)


def _warn_if_not_deployed(service: str) -> None:
    """Under docker compose, the command would have what the file and the latest build say."""
    from swarm_api.compose.selection import selected
    from swarm_api.project._edited_files import gets_other_containers

    with suppress(ComposeError, ClientError):  # a run needs neither the files nor the right to deploy
        loaded = chosen_project().load([service], is_for_convert=True, reads_pipes=False)
        name = name_in_stack(loaded.name, service)
        if gets_other_containers(current().client, selected(loaded, [service], with_dependencies=False), name):
            warn(
                f"The compose file or the built image differs from {name} as it is deployed, which this command uses; "
                "'swarm-cli compose run' uses those."
            )

"""`exec` and `attach`: commands in containers on any node, as if they ran here."""

import os
import sys

import click
from swarm_api.containers_pb2 import AttachStart, ExecStart

from swarm_cli.actions.process import (
    check_terminal,
    choose_deployed_task,
    choose_task,
    connect_streams,
    follows_file,
    start_detached,
)
from swarm_cli.flags.process import (
    command_words,
    env_option,
    index_option,
    replica,
    user_option,
    with_values,
    workdir_option,
)
from swarm_cli.flags.project import chosen_project
from swarm_cli.local.terminal import is_background_job, terminal_size
from swarm_cli.render.output import echo
from swarm_cli.session import current


@click.command("exec", context_settings={"allow_interspersed_args": False})
@click.argument("target", metavar="TASK|SERVICE[.SLOT]")
@click.argument(
    "command", nargs=-1, required=True, type=click.UNPROCESSED, callback=command_words, metavar="COMMAND..."
)
@click.option(
    "--interactive",
    "-i",
    is_flag=True,
    help="Pass standard input, as by default. Without a compose file, a pseudo-TTY then needs -t.",
)
@click.option("--no-stdin", is_flag=True, help="Do not read standard input.")
@click.option("--tty", "-t", "terminal", is_flag=True, help="Allocate a pseudo-TTY. Default: auto-detected.")
@click.option("--no-tty", "-T", is_flag=True, help="Disable pseudo-TTY allocation.")
@click.option("--detach", "-d", is_flag=True, help="Run the command in the background.")
@user_option
@workdir_option
@env_option
@index_option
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
    index: int | None,
    privileged: bool,
) -> int:
    """Run a command in a task's container.

    For a service, one of its running tasks is used. With a compose file, SERVICE is a service of that project, and
    a release that its last deploy was to replace is refused. Exits with the command's exit code. Ctrl-P Ctrl-Q detaches
    from the terminal without stopping the command. Without a terminal, the command goes on if the connection is lost,
    unless it still reads its input. Ctrl-C ends it.

    \b
      swarm-cli exec web sh
      swarm-cli exec db psql < dump.sql
      tar c . | swarm-cli exec web.2 tar x -C /srv
    """
    session, name = current(), replica(target, index)
    has_file = follows_file(session)
    if has_file:  # docker compose has both on by default, as far as there is a terminal
        interactive = terminal = False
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
    start = ExecStart(
        task_id=(choose_deployed_task if has_file else choose_task)(session, name).id,
        command=command,
        env=_variables(env),
        user=user,
        working_dir=workdir,
        privileged=privileged,
        stdin=stdin,
        terminal=terminal_size() if terminal else None,
        detach=detach,
        outlives_caller=True,
    )
    if detach:
        return start_detached(session.client.containers.exec(start))
    return connect_streams(lambda inputs: session.client.containers.exec(start, inputs), stdin=stdin, terminal=terminal)


def _variables(env: tuple[str, ...]) -> list[str]:
    needs_file = any("=" not in text for text in env) and chosen_project().finds_file()
    return with_values(env, chosen_project().load().lookup if needs_file else os.environ.get)


@click.command()
@click.argument("target", metavar="TASK|SERVICE[.SLOT]")
@click.option("--no-stdin", is_flag=True, help="Do not attach standard input.")
@index_option
def attach(target: str, no_stdin: bool, index: int | None) -> int:
    """Attach to the main process of a task's container.

    Shows new output, and attaches standard input if the service has --interactive. Ctrl-C detaches. If the service has
    --tty, Ctrl-C goes to the process, and Ctrl-P Ctrl-Q detaches. Exits with the process's exit code.
    """
    session = current()
    task = choose_task(session, replica(target, index))
    stdin = task.spec.container.open_stdin and not no_stdin
    terminal = task.spec.container.tty and (sys.stdin if stdin else sys.stdout).isatty()
    start = AttachStart(task_id=task.id, stdin=stdin, terminal=terminal_size() if terminal else None)
    return connect_streams(
        lambda inputs: session.client.containers.attach(start, inputs), stdin=stdin, terminal=terminal
    )

"""`run`: a command in a task of its own, with a service as the compose file has it, or as it is deployed."""

import os
import shlex
import sys
from functools import partial
from typing import Any

import click
from swarm_api.compose.load import Project
from swarm_api.compose.selection import selected, with_settings
from swarm_api.containers_pb2 import RunStart
from swarm_api.control_pb2 import DeployStackResponse
from swarm_api.naming import name_in_stack

from swarm_cli.actions.deploy import deploy, project_settings
from swarm_cli.actions.process import connect_streams, follows_file, full_names, start_detached
from swarm_cli.actions.returned_files import FileReceiver
from swarm_cli.actions.wait import Wait
from swarm_cli.commands.project import pull_option, refuse_on_windows
from swarm_cli.flags.common import registry_auth_option
from swarm_cli.flags.mount_changes import mount_changes_option
from swarm_cli.flags.param_type import ParamType
from swarm_cli.flags.process import command_words, env_option, user_option, with_values, workdir_option
from swarm_cli.flags.project import chosen_project
from swarm_cli.local.terminal import is_background_job, terminal_size
from swarm_cli.session import current

_NEED_FILE = {
    "build": "--build",
    "pull": "--pull",
    "prune": "--remove-orphans",
    "with_registry_auth": "--with-registry-auth",
}


@click.command(context_settings={"allow_interspersed_args": False})
@click.argument("service", metavar="SERVICE")
@click.argument("command", nargs=-1, type=click.UNPROCESSED, callback=command_words, metavar="[COMMAND...]")
@click.option("--rm", is_flag=True, expose_value=False, help="Remove the task when the command exits (always enabled).")
@click.option("--no-tty", "-T", is_flag=True, help="Disable pseudo-TTY allocation. Default: auto-detected.")
@click.option("--detach", "-d", is_flag=True, help="Run the task in the background and print its ID.")
@click.option("--entrypoint", type=ParamType("program", shlex.split), help="Override the service's entrypoint.")
@user_option
@workdir_option
@env_option
@click.option("--build", is_flag=True, help="Build the images first. Default: only missing images.")
@pull_option
@click.option("--no-deps", is_flag=True, help="Do not start the service's dependencies.")
@click.option("--remove-orphans", "prune", is_flag=True, help="Remove services that are no longer in the compose file.")
@click.option("--interactive", "-i", is_flag=True, expose_value=False, help="Pass standard input, as by default.")
@click.option(
    "--tty", "-t", is_flag=True, expose_value=False, help="Allocate a pseudo-TTY if there is one, as by default."
)
@click.option("--no-stdin", is_flag=True, help="Do not read standard input.")
@click.option("--quiet", "-q", is_flag=True, help="Suppress progress output.")
@registry_auth_option
@mount_changes_option
def run(
    service: str,
    command: tuple[str, ...],
    no_tty: bool,
    detach: bool,
    entrypoint: list[str] | None,
    user: str,
    workdir: str,
    env: tuple[str, ...],
    no_stdin: bool,
    **deploying: Any,
) -> int:
    """Run a command in a new task of a service of the compose file.

    Missing images are built, and dependencies that do not run are started. No service that runs is changed. Without a
    compose file, 'swarm-cli run' takes the service as it is deployed.

    The task has the service's volumes, but none of its traffic. It is removed when the command exits or is
    interrupted. Without a terminal, it goes on if the connection is lost, unless it still reads its input. Without
    COMMAND, the service's command runs.

    Files that it writes to a folder of the project come back to that folder, unless a running service writes there too.

    \b
      swarm-cli run web ./manage.py migrate
    """
    project = _project_with(service)
    stdin = not (no_stdin or detach or is_background_job())
    terminal = stdin and not no_tty and sys.stdin.isatty() and sys.stdout.isatty()
    start = RunStart(
        command=command,
        entrypoint=[""] if entrypoint == [] else entrypoint,  # how the engine is told to drop that of the image
        env=with_values(env, project.lookup if project else os.environ.get),
        user=user,
        working_dir=workdir,
        stdin=stdin,
        detach=detach,
        outlives_caller=True,
        terminal=terminal_size() if terminal else None,
    )
    if project is None and (flags := [flag for name, flag in _NEED_FILE.items() if deploying[name]]):
        raise click.UsageError(
            f"{flags[0]} is for a service of a compose file; name the file with 'swarm-cli -f FILE run'"
        )
    client = current().client
    client.access()  # finds a manager for the stream
    receiver = None
    if project is None:
        start.services.append(full_names(current(), service)[-1])
    else:
        start.services.append(name_in_stack(project.name, service))
        deployed = _deploy_job(project, service, start, **deploying)
        start.job_id = deployed.job_id
        receiver = FileReceiver(project, service, deployed.returned_paths)
    if detach:
        code = start_detached(client.containers.run(start))
        if receiver is not None and not code:
            receiver.tell_where_files_stay()
        return code
    start.returned_targets.extend(receiver.targets if receiver else ())
    return connect_streams(partial(client.containers.run, start), stdin=stdin, terminal=terminal, receiver=receiver)


def _project_with(service: str) -> Project | None:
    """Return the project whose service the name means, or None if it means a service as it is deployed."""
    session = current()
    if not follows_file(session):
        return None
    project = chosen_project().load([service], is_for_convert=True)
    return project if service in project.services or session.project is not None else None


def _deploy_job(
    project: Project,
    service: str,
    start: RunStart,
    *,
    build: bool,
    pull: str | None,
    no_deps: bool,
    quiet: bool,
    **options: Any,
) -> DeployStackResponse:
    """Deploy the command's job, with the dependencies that do not run."""
    refuse_on_windows()
    project = with_settings(project, {}, None if pull == "always" else pull)
    project = selected(project, [service], with_dependencies=not no_deps)
    current().stack = project.name
    settings = project_settings(current(), project, [service])
    asked = settings.one_off
    asked.service = name_in_stack(project.name, service)
    asked.user, asked.working_dir = start.user, start.working_dir
    asked.command.extend(start.command)
    asked.entrypoint.extend(start.entrypoint)
    asked.env.extend(start.env)
    asked.stdin, asked.tty = start.stdin, start.HasField("terminal")
    return deploy(
        current(),
        project,
        project.name,
        Wait(quiet=quiet),
        build=build or None,
        pull=pull == "always",
        settings=settings,
        **options,
    )

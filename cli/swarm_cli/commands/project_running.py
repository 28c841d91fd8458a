"""The commands of docker compose for a project that is deployed: `scale`, `stop`, `start`, `kill`, `port` and more."""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

import click
from swarm_api.client.errors import ClientError
from swarm_api.compose import ComposeError
from swarm_api.compose.outline import outline_of
from swarm_api.containers_pb2 import SignaledTask
from swarm_api.naming import name_in_stack
from swarm_api.text.enums import from_label
from swarm_api.types_pb2 import PortConfig

from swarm_cli.actions.change_services import change_services
from swarm_cli.actions.scale import parse_targets
from swarm_cli.actions.wait import Wait
from swarm_cli.commands.project import deployed_services, some_services
from swarm_cli.commands.service_running import port_argument, show_ports
from swarm_cli.errors import CliError
from swarm_cli.flags.common import (
    each,
    format_option,
    wait_options,
)
from swarm_cli.flags.param_type import Number
from swarm_cli.flags.project import ProjectChoice, grace_option, project_options
from swarm_cli.render.output import echo, warn
from swarm_cli.session import current


@click.command()
@click.argument("targets", nargs=-1, required=True, metavar="SERVICE=REPLICAS...")
@project_options
@wait_options
def scale(targets: tuple[str, ...], project: ProjectChoice, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Scale services of the compose project."""
    change_services("scale", dict(parse_targets(targets)), Wait(detach, quiet, timeout_s), stack=project.stack())


@click.command()
@some_services
@project_options
@grace_option
@partial(wait_options, timeout_flag="--wait-timeout")
def stop(
    services: tuple[str, ...],
    project: ProjectChoice,
    grace_s: int | None,
    detach: bool,
    quiet: bool,
    timeout_s: float,
    as_compose: bool = False,
) -> None:
    """Stop the tasks of the compose project until 'start' or 'up'.

    Services stop before those that they depend on. SERVICE is a name in the compose file. Default: all services.
    """
    change_project("stop", services, project, Wait(detach, quiet, timeout_s), grace_s=grace_s, as_compose=as_compose)


@click.command()
@some_services
@project_options
@wait_options
def start(services: tuple[str, ...], project: ProjectChoice, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Start the stopped services of the compose project with their previous number of tasks.

    SERVICE is a name in the compose file; its dependencies are also started. Default: all services.
    """
    change_project("start", services, project, Wait(detach, quiet, timeout_s))


@click.command()
@some_services
@project_options
@grace_option
@partial(wait_options, timeout_flag="--wait-timeout")
def restart(
    services: tuple[str, ...],
    project: ProjectChoice,
    grace_s: int | None,
    detach: bool,
    quiet: bool,
    timeout_s: float,
    as_compose: bool = False,
) -> None:
    """Replace all tasks of the compose project, a few at a time, and start stopped services.

    SERVICE is a name in the compose file. Default: all services. Files that you have edited arrive only with 'up'.
    """
    _warn_of_edited_files(project, services)
    change_project("restart", services, project, Wait(detach, quiet, timeout_s), grace_s=grace_s, as_compose=as_compose)


def change_project(
    action: str,
    services: Sequence[str],
    project: ProjectChoice,
    wait: Wait,
    *,
    grace_s: int | None = None,
    as_compose: bool = False,
) -> None:
    """Stop, start or restart services of a project. The managers need its file to tell which are meant."""
    stack, file = project.name, None
    if project.has_file and as_compose:
        loaded = project.load(services)
        stack, file = loaded.name, outline_of(loaded)
    elif project.has_file:
        named = None if stack else project.load()
        stack = named.name if named else stack
        with suppress(ComposeError):  # the name is enough for the short form
            file = outline_of(named or project.load(reads_pipes=False))
    change_services(action, services, wait, stack=stack or "", grace_s=grace_s, file=file, as_compose=as_compose)


def _warn_of_edited_files(project: ProjectChoice, services: Sequence[str]) -> None:
    """Under docker compose, a restart is the way to apply them."""
    from swarm_api.project._edited_files import services_with_edited_files

    with suppress(ComposeError, ClientError):  # a restart needs neither the files nor the right to deploy
        loaded = project.load(services, reads_pipes=False)
        stack = loaded.name
        edited = services_with_edited_files(current().client, loaded, stack)
        chosen = {*services, *(name_in_stack(stack, short) for short in services)}
        if names := [name for name in edited if name in chosen or not services]:
            warn(f"The mounted files of {', '.join(names)} differ from yours; only 'swarm-cli up' sends them.")


@click.command()
@some_services
@project_options
@click.option("--signal", "-s", default="KILL", show_default=True, help="Signal to send, by name or number.")
def kill(services: tuple[str, ...], project: ProjectChoice, signal: str) -> None:
    """Send a signal to the tasks of the compose project.

    A task that exits is replaced according to its restart policy, unless 'stop' was used. SERVICE is a name in the
    compose file. Default: all services.
    """
    _show_results("signal", current().client.containers.signal_services(_ids(project, services), signal))


@click.command()
@some_services
@project_options
def pause(services: tuple[str, ...], project: ProjectChoice) -> None:
    """Pause the tasks of the compose project until 'unpause'.

    Paused tasks receive no traffic. SERVICE is a name in the compose file. Default: all services.
    """
    _show_results("pause", current().client.containers.pause_services(_ids(project, services)))


@click.command()
@some_services
@project_options
def unpause(services: tuple[str, ...], project: ProjectChoice) -> None:
    """Unpause the tasks of the compose project.

    SERVICE is a name in the compose file. Default: all services.
    """
    _show_results("unpause", current().client.containers.pause_services(_ids(project, services), paused=False))


def _ids(project: ProjectChoice, services: Sequence[str]) -> list[str]:
    return [service.id for service in deployed_services(project, services)]


def _show_results(what: str, tasks: Sequence[SignaledTask]) -> None:
    if not tasks:
        echo("No task runs.", err=True)
    errors = (task.error for task in tasks)  # by position: during an update, two tasks may have the same name

    def show(name: str) -> None:
        if error := next(errors):
            raise CliError(error)
        echo(name)

    each([task.name for task in tasks], what, show)


@click.command()
@click.argument("service")
@port_argument
@project_options
@click.option("--protocol", type=click.Choice(["tcp", "udp", "sctp"]), help="Protocol of the port. Default: tcp.")
@click.option("--index", type=Number(1, 2**32), help="Index of the task if the service has multiple replicas.")
@format_option
def port(
    service: str, target: PortConfig | None, project: ProjectChoice, protocol: str | None, index: int | None
) -> None:
    """Print the public port of a service in the compose project."""
    if protocol is not None:
        if target is None:
            raise click.UsageError("--protocol needs a port")
        target.protocol = from_label(PortConfig.Protocol, protocol)
    show_ports(deployed_services(project, [service])[0], target, index)

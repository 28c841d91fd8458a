"""The commands of docker compose for a project that is deployed: `scale`, `stop`, `start`, `kill`, `port` and more."""

from collections.abc import Sequence
from functools import partial

import click
from swarm_api.compose.outline import outline_of
from swarm_api.containers_pb2 import SignaledTask
from swarm_api.text.enums import from_label
from swarm_api.types_pb2 import PortConfig

from swarm_cli.actions.change_services import change_services
from swarm_cli.actions.scale import parse_targets
from swarm_cli.actions.wait import Wait
from swarm_cli.commands.project import deployed_services, meant_services, some_services
from swarm_cli.commands.service_running import port_argument, show_ports
from swarm_cli.errors import CliError
from swarm_cli.flags.common import (
    DEFAULT_TIMEOUT_S,
    each,
    format_option,
    wait_options,
)
from swarm_cli.flags.compose_variables import refuse_killing_orphans
from swarm_cli.flags.param_type import Number
from swarm_cli.flags.project import grace_option, project_options
from swarm_cli.forms import COMPOSE
from swarm_cli.project_choice import ProjectChoice
from swarm_cli.render.output import echo
from swarm_cli.session import current

_SIGKILL = ("KILL", "SIGKILL", "9")
_UNDER_COMPOSE = "'swarm-cli compose' has no default, and waits only until the tasks have started."
_start_options = partial(wait_options, timeout_flags=["--timeout", "--wait-timeout"], remark=_UNDER_COMPOSE)


@click.command()
@click.argument("targets", nargs=-1, required=True, metavar="SERVICE=REPLICAS...")
@project_options
@_start_options
def scale(targets: tuple[str, ...], project: ProjectChoice, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Scale services of the compose project."""
    wait = Wait(detach, quiet, timeout_s, until=current().form.until)
    change_services("scale", dict(parse_targets(targets)), wait, stack=project.stack())


@click.command()
@some_services
@project_options
@grace_option
@partial(wait_options, timeout_flags=["--wait-timeout"])
def stop(
    services: tuple[str, ...], project: ProjectChoice, grace_s: int | None, detach: bool, quiet: bool, timeout_s: float
) -> None:
    """Stop the services of the compose file until 'start' or 'up'.

    Services stop before those that they depend on. Default: the file's services in the active profiles.
    """
    change_project("stop", services, project, Wait(detach, quiet, timeout_s), grace_s=grace_s)


@click.command()
@some_services
@project_options
@click.option("--wait", "must_wait", is_flag=True, help="Wait until the tasks run and are healthy.")
@_start_options
def start(
    services: tuple[str, ...], project: ProjectChoice, must_wait: bool, detach: bool, quiet: bool, timeout_s: float
) -> None:
    """Start the file's services that are stopped or have ended.

    Their dependencies start too. Default: the file's services in the active profiles. 'swarm-cli start' runs a one-shot
    that has finished again only if it is named. The services that start get the mounted files that you have edited.
    """
    until = current().form.until
    if must_wait and until == "started":
        until = "working"
    change_project("start", services, project, Wait(detach and not must_wait, quiet, timeout_s, until))


@click.command()
@some_services
@project_options
@grace_option
@partial(wait_options, timeout_flags=["--wait-timeout"], remark=_UNDER_COMPOSE)
def restart(
    services: tuple[str, ...], project: ProjectChoice, grace_s: int | None, detach: bool, quiet: bool, timeout_s: float
) -> None:
    """Restart the containers of the file's services, a few at a time.

    Stopped services start. Default: the file's services in the active profiles. 'swarm-cli restart' runs a one-shot
    that has finished again only if it is named. Mounted files that you have edited arrive; changes of the compose
    file need 'up'.
    """
    wait = Wait(detach, quiet, timeout_s, until=current().form.until)
    change_project("restart", services, project, wait, grace_s=grace_s)


def change_project(
    action: str, services: Sequence[str], project: ProjectChoice, wait: Wait, *, grace_s: int | None = None
) -> None:
    """Stop, start or restart services of a project. The managers need its file to tell which are meant."""
    loaded = project.load(services) if project.has_file else None
    stack = loaded.name if loaded else project.stack()
    if current().form.needs_deployed:
        deployed_services(stack, services)
    file = outline_of(loaded) if loaded else None
    files_of = None if action == "stop" else loaded
    change_services(action, services, wait, stack=stack, grace_s=grace_s, file=file, as_compose=True, files_of=files_of)


@click.command()
@some_services
@project_options
@click.option("--signal", "-s", default="KILL", show_default=True, help="Signal to send, by name or number.")
def kill(services: tuple[str, ...], project: ProjectChoice, signal: str) -> None:
    """Send a signal to the services of the compose file. After KILL, they stay stopped until 'start' or 'up'.

    After another signal, a task that exits is replaced according to its restart policy. Default: the file's services in
    the active profiles.
    """
    if current().form is COMPOSE and project.has_file and not services:
        refuse_killing_orphans(project)
    if signal.upper() in _SIGKILL:
        change_project("stop", services, project, Wait(timeout_s=DEFAULT_TIMEOUT_S), grace_s=0)
    elif ids := _ids(project, services):
        _show_results("signal", current().client.containers.signal_services(ids, signal))


@click.command()
@some_services
@project_options
def pause(services: tuple[str, ...], project: ProjectChoice) -> None:
    """Pause the services of the compose file until 'unpause'.

    Paused tasks receive no traffic. Default: the file's services in the active profiles.
    """
    if ids := _ids(project, services):
        _show_results("pause", current().client.containers.pause_services(ids))


@click.command()
@some_services
@project_options
def unpause(services: tuple[str, ...], project: ProjectChoice) -> None:
    """Unpause the services of the compose file.

    Default: the file's services in the active profiles.
    """
    if ids := _ids(project, services):
        _show_results("unpause", current().client.containers.pause_services(ids, paused=False))


def _ids(project: ProjectChoice, services: Sequence[str]) -> list[str]:
    return [service.id for service in meant_services(project, services, only_active=True).values()]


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
    show_ports(deployed_services(project.stack(), [service])[0], target, index)

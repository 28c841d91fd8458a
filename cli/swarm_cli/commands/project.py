"""`swarm-cli ps` and `ls`, and what the commands of docker compose share. It imports little: these two run often."""

import sys
from collections.abc import Sequence
from typing import Any

import click
from swarm_api.client.resources import make_filter
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service
from swarm_api.spec.modes import is_stopped
from swarm_api.spec.service_actions import UnknownServiceError, can_stop, in_stack

from swarm_cli.actions.show_stacks import show_stacks, stack_services
from swarm_cli.actions.show_tasks import project_task_options, show_tasks, warn_of_blocked
from swarm_cli.errors import CliError
from swarm_cli.flags.common import list_options
from swarm_cli.flags.project import ProjectChoice, project_options
from swarm_cli.session import current

local_option = click.option("--local", is_flag=True, help="Build with this machine's Docker instead of on a node.")
some_services = click.argument("services", nargs=-1, metavar="[SERVICE]...")


@click.command()
@some_services
@project_options
@click.option("--all", "-a", "show_all", is_flag=True, help="Include tasks that have ended and were replaced.")
@click.option("--services", "only_services", is_flag=True, help="Print only the names of the tasks' services.")
@project_task_options
def ps(services: tuple[str, ...], project: ProjectChoice, show_all: bool, only_services: bool, **options: Any) -> None:
    """List the tasks of the compose project.

    SERVICE is a name in the compose file. Default: all services.
    """
    if only_services and current().format != "table":
        raise click.UsageError("--services prints only names; leave out --format")
    stack = project.unchecked_stack()
    chosen = _in_stack(stack, services)
    tasks = current().client.tasks.list(service_ids=[one.id for one in chosen])
    show_tasks(current(), tasks, with_history=show_all, services_of=stack if only_services else "", **options)
    if sys.stdout.isatty() and current().format == "table" and not (current().quiet or only_services):
        from swarm_cli.actions.show_ports import show_published_ports  # a script's listing starts without it

        show_published_ports(current(), chosen)
    warn_of_blocked(current(), chosen)


@click.command()
@click.option("--all", "-a", "show_all", is_flag=True, help="Include projects that were stopped.")
@list_options("name", "label")
def ls(show_all: bool, filters: dict[str, list[str]]) -> None:
    """List the compose projects in the cluster."""
    stopped, active = set(), set()
    for service in () if show_all else current().client.services.list(make_filter(labels={STACK_LABEL: ""})):
        spec = service.spec
        if is_stopped(spec):
            stopped.add(spec.annotations.labels[STACK_LABEL])
        elif can_stop(spec):
            active.add(spec.annotations.labels[STACK_LABEL])
    show_stacks(filters, without=stopped - active)


def refuse_on_windows() -> None:
    """Raise CliError on Windows, whose paths and modes of files would reach the nodes as they are."""
    if sys.platform == "win32":
        raise CliError("This command does not work on Windows; install and run swarm-cli in WSL.")


def deployed_services(project: ProjectChoice, names: Sequence[str]) -> list[Service]:
    """The project's services with these names in the compose file, or all; CliError when one is not deployed."""
    return _in_stack(project.stack(), names)


def _in_stack(stack: str, names: Sequence[str]) -> list[Service]:
    try:
        return in_stack(stack, stack_services(stack), names)
    except UnknownServiceError as error:
        raise CliError(str(error)) from None

"""`swarm-cli ps` and `ls`, and what the commands of docker compose share. It imports little: these two run often."""

import sys
from collections.abc import Iterable, Sequence
from typing import Any

import click
from swarm_api.client.resources import make_filter
from swarm_api.kinds import name_of
from swarm_api.naming import STACK_LABEL, name_in_file
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.modes import is_stopped
from swarm_api.spec.service_actions import UnknownServiceError, can_stop, has_ended_well, in_stack
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING

from swarm_cli.actions.show_stacks import show_stacks, stack_services
from swarm_cli.actions.show_tasks import project_task_options, show_tasks, warn_of_blocked
from swarm_cli.errors import CliError
from swarm_cli.flags.common import list_options
from swarm_cli.flags.project import project_options
from swarm_cli.project_choice import ProjectChoice
from swarm_cli.session import current

local_option = click.option("--local", is_flag=True, help="Build with this machine's Docker instead of on a node.")
pull_option = click.option(
    "--pull",
    type=click.Choice(["always", "missing", "never", "policy"]),
    callback=lambda _ctx, _param, value: None if value == "policy" else value,
    help="When to pull images. Default: as the compose file says.",
)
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
    chosen = deployed_services(stack, services)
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
    if show_all:
        show_stacks(filters)
        return
    stopped, active = set(), set()
    listed = current().client.services.list_with_progress(make_filter(labels={STACK_LABEL: ""}))
    for service in listed.services:
        spec = service.spec
        if is_stopped(spec):
            stopped.add(spec.annotations.labels[STACK_LABEL])
        elif can_stop(spec) and not has_ended_well(service, listed.progress[service.id]):
            active.add(spec.annotations.labels[STACK_LABEL])
    show_stacks(filters, without=stopped - active)


def refuse_on_windows() -> None:
    """Raise CliError on Windows, whose paths and modes of files would reach the nodes as they are."""
    if sys.platform == "win32":
        raise CliError("This command does not work on Windows; install and run swarm-cli in WSL.")


def meant_services(project: ProjectChoice, names: Sequence[str], *, only_active: bool = False) -> dict[str, Service]:
    """Return the deployed ones of these services, or of all, by their names in the file.

    With `only_active`, all means those that the file has in its active profiles. Raises ComposeError and CliError.
    """
    loaded = project.load(names) if project.has_file and (names or only_active) else None
    stack = current().stack = loaded.name if loaded else project.unchecked_stack()
    if current().form.needs_deployed:
        members = deployed_services(stack, names)
    else:
        members = current().client.services.of_stack(stack)
    lasting = (one for one in members if not one.pending_delete and not one.spec.task.one_off)
    found = {name_in_file(stack, name_of(one)): one for one in lasting}
    absent = [name for name in names if name not in found]
    if loaded and absent:
        from swarm_api.compose.selection import selected

        selected(loaded, absent, with_dependencies=False)  # a mistyped name is an error
    meant = names or (loaded.services if loaded else found)
    return {name: found[name] for name in sorted(meant) if name in found}


def running_tasks(services: Iterable[Service]) -> list[Task]:
    """Return the tasks of these services that have a container and are to stay, by service and slot."""
    ids = [service.id for service in services]
    tasks = filter(is_wanted, current().client.tasks.list(service_ids=ids) if ids else ())
    started = (task for task in tasks if TASK_STATE_STARTING <= task.status.state <= TASK_STATE_RUNNING)
    return sorted(started, key=lambda task: (task.service_annotations.name, task.slot))


def deployed_services(stack: str, names: Sequence[str]) -> list[Service]:
    """The stack's services with these names in the compose file, or all; CliError when one is not deployed."""
    try:
        return in_stack(stack, stack_services(stack), names)
    except UnknownServiceError as error:
        raise CliError(str(error)) from None

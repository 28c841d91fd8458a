"""The commands of docker compose, such as `up` and `ps`: for the compose file of the working folder."""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Any

import click
from swarm_api.client.resources import make_filter
from swarm_api.compose import ComposeError, NoFileError
from swarm_api.compose.selection import pulled, selected, with_settings
from swarm_api.containers_pb2 import LogSelection
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service
from swarm_api.spec.modes import is_stopped
from swarm_api.spec.service_actions import UnknownServiceError, can_stop, in_stack

from swarm_cli.actions.deploy import deploy
from swarm_cli.actions.process import names_in_project
from swarm_cli.actions.scale import parse_targets
from swarm_cli.actions.show_logs import log_options, show_logs
from swarm_cli.actions.show_tasks import project_task_options, show_tasks
from swarm_cli.actions.wait import Wait
from swarm_cli.commands.stack import show_stacks, stack_services
from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.common import (
    format_option,
    list_options,
    wait_limits,
)
from swarm_cli.flags.mount_changes import mount_changes_option
from swarm_cli.flags.project import ProjectChoice, project_log_options, project_options
from swarm_cli.former_names import keep_former_names
from swarm_cli.session import current

local_option = click.option("--local", is_flag=True, help="Build with this machine's Docker instead of on a node.")
some_services = click.argument("services", nargs=-1, metavar="[SERVICE]...")


@click.command()
@some_services
@project_options
@click.option("--scale", "scales", multiple=True, metavar="SERVICE=N", help="Scale SERVICE to N tasks.")
@click.option("--no-deps", is_flag=True, help="Do not deploy the dependencies of the named services.")
@click.option("--force-recreate", is_flag=True, help="Replace the tasks even if nothing has changed.")
@click.option(
    "--pull",
    type=click.Choice(["always", "missing", "never"]),
    help="Image pull policy; 'always' replaces the tasks.",
)
@click.option(
    "--remove-orphans", "--prune", "prune", is_flag=True, help="Remove services that are no longer in the compose file."
)
@click.option("--dry-run", is_flag=True, help="Print the changes as 'stack plan' does, without making them.")
@click.option(
    "--build/--no-build",
    default=None,
    help="Build images before deploying. Default: only missing images.",
)
@local_option
@format_option
@click.option("--detach", "-d", is_flag=True, help="Exit immediately instead of waiting for tasks to run.")
@click.option("--wait", "must_wait", is_flag=True, help="Wait until the tasks run and are healthy, even with --detach.")
@partial(wait_limits, timeout_flags=["--timeout", "--wait-timeout"])
@mount_changes_option
def up(
    allow_mount_changes: bool,
    services: tuple[str, ...],
    project: ProjectChoice,
    scales: tuple[str, ...],
    no_deps: bool,
    force_recreate: bool,
    pull: str | None,
    prune: bool,
    dry_run: bool,
    build: bool | None,
    local: bool,
    detach: bool,
    must_wait: bool,
    quiet: bool,
    timeout_s: float,
) -> None:
    """Deploy the compose file in this folder, and wait until its services run.

    With SERVICE, deploy only that service and its dependencies.
    """
    if no_deps and not services:
        raise click.UsageError("--no-deps needs the names of services")
    if local and build is False:
        raise click.UsageError("--local is for builds; leave out --no-build")
    policy = None if pull == "always" else pull  # that one is for this deploy alone
    loaded = with_settings(project.load(services, is_for_convert=True), dict(parse_targets(scales)), policy)
    if services:
        loaded = selected(loaded, services, with_dependencies=not no_deps)
    wait = Wait(detach and not must_wait, quiet, timeout_s)
    replace = set((services or loaded.services) if force_recreate else ())  # as in compose, not what those depend on
    if pull == "always":  # nodes pull only for new tasks
        replace.update(pulled(loaded))
    deploy(
        current(),
        loaded,
        loaded.name,
        wait,
        prune=prune,
        dry_run=dry_run,
        build=build,
        local=local,
        pull=pull == "always",
        replace=replace,
        allow_mount_changes=allow_mount_changes,
    )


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
    tasks = current().client.tasks.list(service_ids=[one.id for one in deployed_services(project, services)])
    show_tasks(current(), tasks, with_history=show_all, services_of=project.stack() if only_services else "", **options)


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


@click.command()
@some_services
@project_log_options
@log_options
def logs(services: tuple[str, ...], project: ProjectChoice, **options: Any) -> None:
    """Print the logs of services, tasks or a compose project.

    SERVICE is a name in the compose file; without project options, it can also be any service or task, such as
    shop_web.2. Default: all services.
    """
    session = current()
    if not services:
        try:
            stack = project.stack()
        except NoFileError:
            raise InputError(
                "There is no compose file here; name a service, as in 'swarm-cli logs SERVICE', or a file with --file."
            ) from None
        show_logs(session, LogSelection(stack=stack), **options)
        return
    if project != ProjectChoice():
        session.stack = project.stack()
    selection = LogSelection(services=names_in_project(session, services))
    if set(services) & set(selection.services):  # the project has no such service now, but may have had one
        with suppress(ComposeError):
            selection.history.project = project.stack()
    show_logs(session, selection, **options)


def deployed_services(project: ProjectChoice, names: Sequence[str]) -> list[Service]:
    """The project's services with these names in the compose file, or all; CliError when one is not deployed."""
    stack = project.stack()
    try:
        return in_stack(stack, stack_services(stack), names)
    except UnknownServiceError as error:
        raise CliError(str(error)) from None


keep_former_names(__name__)

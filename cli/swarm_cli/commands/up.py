"""`swarm-cli up`: deploy the compose file of the working folder."""

from collections.abc import Callable
from functools import partial
from typing import Any

import click
from swarm_api.compose.selection import selected, with_settings
from swarm_api.control_pb2 import DeployStackResponse

from swarm_cli.actions.deploy import deploy, project_settings
from swarm_cli.actions.scale import parse_targets
from swarm_cli.actions.wait import Wait
from swarm_cli.commands.project import local_option, pull_option, refuse_on_windows, some_services
from swarm_cli.flags.common import format_option, registry_auth_option, wait_limits
from swarm_cli.flags.compose_variables import keep_orphans_option, removes_orphans
from swarm_cli.flags.mount_changes import mount_changes_option, overwrite_option
from swarm_cli.flags.project import project_options
from swarm_cli.project_choice import ProjectChoice
from swarm_cli.session import current

_OPTIONS = (
    some_services,
    project_options,
    click.option("--scale", "scales", multiple=True, metavar="SERVICE=N", help="Scale SERVICE to N tasks."),
    click.option("--no-deps", is_flag=True, help="Do not deploy the dependencies of the named services."),
    click.option("--force-recreate", is_flag=True, help="Replace the tasks even if nothing has changed."),
    pull_option,
    click.option(
        "--remove-orphans",
        "--prune",
        "prune",
        is_flag=True,
        help="Remove services that are no longer in the compose file.",
    ),
    keep_orphans_option,
    click.option("--dry-run", is_flag=True, help="Print the changes as 'stack plan' does, without making them."),
    click.option(
        "--build/--no-build", default=None, help="Build images before deploying. Default: only missing images."
    ),
    local_option,
    format_option,
    mount_changes_option,
    overwrite_option,
    registry_auth_option,
    click.option("--detach", "-d", is_flag=True, help="Return when new services have started and updates have worked."),
    click.option(
        "--wait", "must_wait", is_flag=True, help="Wait until the tasks run and are healthy, even with --detach."
    ),
)


def up_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options that `up` and `compose up` share: `detach`, `must_wait`, and those of `bring_up`."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


@click.command()
@up_options
@partial(wait_limits, timeout_flags=["--timeout", "--wait-timeout"], remark="With -d alone, there is no default.")
def up(detach: bool, must_wait: bool, quiet: bool, timeout_s: float, **options: Any) -> None:
    """Deploy the compose file in this folder, and wait until its services work.

    With SERVICE, deploy only that service and its dependencies. A one-shot that has finished and has not changed runs
    again only if it is named.
    """
    bring_up(Wait(quiet=quiet, timeout_s=timeout_s, until="started" if detach and not must_wait else ""), **options)


def bring_up(
    wait: Wait,
    *,
    services: tuple[str, ...],
    project: ProjectChoice,
    scales: tuple[str, ...],
    no_deps: bool,
    force_recreate: bool,
    pull: str | None,
    build: bool | None,
    local: bool,
    prune: bool,
    keep_orphans: bool,
    grace_s: int | None = None,
    **options: Any,
) -> DeployStackResponse:
    """Deploy the project as docker compose would, and wait. The other `options` are those of `deploy`."""
    refuse_on_windows()
    if local and build is False:
        raise click.UsageError("--local is for builds; leave out --no-build")
    policy = None if pull == "always" else pull  # that one is for this deploy alone
    loaded = with_settings(project.load(services, is_for_convert=True), dict(parse_targets(scales)), policy)
    if services:
        loaded = selected(loaded, services, with_dependencies=not no_deps)
    prune = removes_orphans(loaded.switches, remove=prune, keep=keep_orphans)
    current().stack = loaded.name
    settings = project_settings(current(), loaded, services)
    if grace_s is not None:
        settings.stop_grace_period.FromSeconds(grace_s)
    replace = set((services or loaded.services) if force_recreate else ())  # as in compose, not what those depend on
    return deploy(
        current(),
        loaded,
        loaded.name,
        wait,
        build=build,
        local=local,
        pull=pull == "always",
        prune=prune,
        replace=replace,
        settings=settings,
        **options,
    )

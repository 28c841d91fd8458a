"""`swarm-cli up`: deploy the compose file of the working folder."""

from functools import partial

import click
from swarm_api.compose.selection import pulled, selected, with_settings
from swarm_api.control_pb2 import DeployStackRequest, DeployStackResponse

from swarm_cli.actions.deploy import deploy
from swarm_cli.actions.scale import parse_targets
from swarm_cli.actions.wait import Wait
from swarm_cli.commands.project import local_option, refuse_on_windows, some_services
from swarm_cli.flags.common import format_option, wait_limits
from swarm_cli.flags.mount_changes import mount_changes_option, overwrite_option
from swarm_cli.flags.project import ProjectChoice, project_options
from swarm_cli.session import current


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
@overwrite_option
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
    overwrite_files: tuple[str, ...] = (),
    with_registry_auth: bool = False,
    as_compose: DeployStackRequest | None = None,
) -> DeployStackResponse:
    """Deploy the compose file in this folder, and wait until its services run.

    With SERVICE, deploy only that service and its dependencies. In a script for docker compose, use 'swarm-cli compose
    up', whose options mean what they mean there.
    """
    refuse_on_windows()
    if no_deps and not services:
        raise click.UsageError("--no-deps needs the names of services")
    if local and build is False:
        raise click.UsageError("--local is for builds; leave out --no-build")
    policy = None if pull == "always" else pull  # that one is for this deploy alone
    loaded = with_settings(project.load(services, is_for_convert=True), dict(parse_targets(scales)), policy)
    if services:
        loaded = selected(loaded, services, with_dependencies=not no_deps)
    wait = Wait(detach and not must_wait, quiet, timeout_s)
    if as_compose is not None:  # without -d, the caller waits while it follows the logs
        wait = Wait(not (detach or must_wait), quiet, timeout_s, until="working" if must_wait else "started")
    replace = set((services or loaded.services) if force_recreate else ())  # as in compose, not what those depend on
    if pull == "always" and as_compose is None:  # nodes pull only for new tasks
        replace.update(pulled(loaded))
    return deploy(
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
        overwrite_files=overwrite_files,
        with_registry_auth=with_registry_auth,
        settings=as_compose,
    )

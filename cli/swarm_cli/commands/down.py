"""`swarm-cli down`: asks the manager to remove a compose project."""

import os
from functools import partial

import click
from swarm_api.compose.outline import outline_of
from swarm_api.compose.selection import selected
from swarm_api.control_pb2 import RemoveStackRequest
from swarm_api.naming import name_in_file, name_in_stack
from swarm_api.spec.stack_parts import StackRemoval

from swarm_cli.actions.removal import follow_removal
from swarm_cli.actions.remove_images import pinned_images, remove_images, require_removal
from swarm_cli.actions.wait import Wait
from swarm_cli.commands.project import some_services
from swarm_cli.errors import CliError
from swarm_cli.flags.common import removal_options
from swarm_cli.flags.compose_variables import keep_orphans_option, removes_orphans
from swarm_cli.flags.project import grace_option, project_options
from swarm_cli.project_choice import ProjectChoice
from swarm_cli.render.output import echo, warn
from swarm_cli.session import current


@click.command()
@some_services
@project_options
@click.option("--volumes", "-v", "with_volumes", is_flag=True, help="Also delete the project's volumes and their data.")
@click.option(
    "--rmi",
    type=click.Choice(["local", "all"]),
    help="Also remove images; 'local' removes only built images without a custom name.",
)
@click.option("--remove-orphans", is_flag=True, help="Also remove services that are no longer in the compose file.")
@keep_orphans_option
@click.option("--with-dependents", is_flag=True, help="Also remove the services that depend on SERVICE.")
@grace_option
@partial(removal_options, timeout_flag="--wait-timeout")
def down(
    services: tuple[str, ...],
    project: ProjectChoice,
    with_volumes: bool,
    rmi: str | None,
    remove_orphans: bool,
    keep_orphans: bool,
    with_dependents: bool,
    grace_s: int | None,
    detach: bool,
    timeout_s: float,
) -> None:
    """Remove everything that 'up' created, except volumes and images.

    Services of profiles that are not active stay. With SERVICE, remove only that service and the objects that no other
    service uses. With --project-name and without --file, remove all services, or SERVICE and its dependents.
    """
    if detach and rmi:
        raise click.UsageError("--rmi waits until the containers have stopped; leave out --detach")
    session, has_file = current(), project.has_file
    loaded = project.load(services) if has_file or rmi else None
    stack = loaded.name if loaded else project.stack()
    if has_file:  # docker compose reads no `.env` for this switch of `down`
        remove_orphans = removes_orphans(os.environ.get, remove=remove_orphans, keep=keep_orphans)
    if with_dependents:
        services = _with_dependents(stack, services)
    request = RemoveStackRequest(
        id=stack,
        services=(name_in_stack(stack, short) for short in services),
        file=outline_of(loaded) if loaded and has_file else None,
        remove_orphans=remove_orphans,
        remove_volumes=with_volumes,
    )
    if grace_s is not None:
        request.stop_grace_period.FromSeconds(grace_s)
    with_images = None
    if loaded and rmi:
        shorts = [short for short in loaded.services if not services or short in services]
        with_images = selected(loaded, shorts, with_dependencies=False)
        require_removal(session, with_images, only_unnamed=rmi == "local")
    pinned = pinned_images(session, stack) if rmi else {}
    response = session.client.removals.take_down(request)
    if response.was_missing:
        echo(f"The project {stack} is not deployed.", err=True)
    for warning in response.warnings:
        warn(warning)
    follow_removal(session, response.changes, Wait(detach, timeout_s=timeout_s and timeout_s + (grace_s or 0)))
    if with_images:
        remove_images(session, with_images, pinned, only_unnamed=rmi == "local")
    if response.errors:
        raise CliError(" ".join(response.errors))


def _with_dependents(stack: str, shorts: tuple[str, ...]) -> tuple[str, ...]:
    """Add the services that a removal without a compose file would take along."""
    services = current().client.services.list()
    deployed = StackRemoval(RemoveStackRequest(), stack, services).removed
    named = deployed.intersection(name_in_stack(stack, short) for short in shorts)
    if not named:
        return shorts
    removal = StackRemoval(RemoveStackRequest(services=named, as_project=True), stack, services)
    return (*shorts, *(name_in_file(stack, name) for name in sorted(removal.removed - named)))

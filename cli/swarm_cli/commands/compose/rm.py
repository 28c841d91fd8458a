"""`compose rm`: removes the services that do not run."""

import click
from swarm_api.compose.outline import outline_of
from swarm_api.control_pb2 import RemoveStackRequest
from swarm_api.kinds import SERVICE
from swarm_api.naming import name_in_stack

from swarm_cli.actions.removal import follow_removal
from swarm_cli.actions.wait import Wait
from swarm_cli.commands.project import some_services
from swarm_cli.commands.project_running import change_project
from swarm_cli.flags.project import chosen_project
from swarm_cli.render.output import echo, warn
from swarm_cli.session import current


@click.command("rm")
@some_services
@click.option("--force", "-f", is_flag=True, help="Do not ask for confirmation.")
@click.option("--stop", "-s", "stops", is_flag=True, help="Stop the services first.")
@click.option("--volumes", "-v", "with_volumes", is_flag=True, help="Warn that anonymous volumes with data stay.")
def rm_(services: tuple[str, ...], force: bool, stops: bool, with_volumes: bool) -> None:
    """Remove the file's services that are stopped or have ended.

    Their volumes stay, and so does a service that another one needs to start again.
    """
    if stops:
        change_project("stop", services, chosen_project(), Wait())
    session, loaded = current(), chosen_project().load(services) if chosen_project().has_file else None
    request = RemoveStackRequest(
        id=loaded.name if loaded else chosen_project().stack(), only_ended=True, as_project=True
    )
    request.services.extend(name_in_stack(request.id, name) for name in services)
    if loaded:
        request.file.CopyFrom(outline_of(loaded))
    if not force and not _is_confirmed(request):
        return
    response = session.client.removals.take_down(request)
    for warning in response.warnings:
        warn(warning)
    if not response.changes:
        echo("No stopped services that the others can do without.", err=True)
    elif with_volumes:
        warn("Anonymous volumes that have data stay; 'swarm-cli volume ls' lists them, and 'volume rm' deletes one.")
    follow_removal(session, response.changes, Wait())


def _is_confirmed(request: RemoveStackRequest) -> bool:
    trial = RemoveStackRequest(dry_run=True)
    trial.MergeFrom(request)
    changes = current().client.removals.take_down(trial).changes
    names = [change.name for change in changes if change.kind == SERVICE.number]
    try:
        return not names or click.confirm(f"Remove {', '.join(names)}?", err=True)
    except click.Abort:
        echo("\nNothing was removed; -f removes without asking.", err=True)
        return False

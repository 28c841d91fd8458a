"""`compose stop`, `start`, `restart`, `kill`, `pause`, `scale` and `rm`: they change which containers run."""

from typing import Any

import click
from swarm_api.compose.outline import outline_of
from swarm_api.control_pb2 import RemoveStackRequest
from swarm_api.kinds import SERVICE
from swarm_api.naming import name_in_stack

from swarm_cli.actions.change_services import change_services
from swarm_cli.actions.removal import follow_removal
from swarm_cli.actions.scale import parse_targets
from swarm_cli.actions.wait import Wait
from swarm_cli.commands import project_running as short
from swarm_cli.commands.compose.variants import call, deployed, variant, wait_timeout_option
from swarm_cli.commands.project import some_services
from swarm_cli.flags.project import chosen_project
from swarm_cli.render.output import echo, warn
from swarm_cli.session import current

_SIGKILL = ("KILL", "SIGKILL", "9")


@variant(short.stop)
def stop_(**arguments: Any) -> None:
    """Stop the services of the compose file until 'start' or 'up'."""
    call(short.stop, **arguments, as_compose=True)


@variant(short.start, without=["timeout_s"])
@click.option("--wait", "must_wait", is_flag=True, help="Wait until the tasks run and are healthy.")
@wait_timeout_option
def start_(services: tuple[str, ...], detach: bool, quiet: bool, must_wait: bool, timeout_s: float) -> None:
    """Start the file's services that are stopped or have ended."""
    wait = Wait(detach and not must_wait, quiet, timeout_s, until="working" if must_wait else "started")
    short.change_project("start", services, chosen_project(), wait, as_compose=True)


@variant(short.restart, without=["timeout_s"])
@wait_timeout_option
def restart_(**arguments: Any) -> None:
    """Replace the tasks of the file's services, a few at a time."""
    call(short.restart, **arguments, as_compose=True)


@variant(short.scale, without=["timeout_s"])
@wait_timeout_option
def scale_(targets: tuple[str, ...], detach: bool, quiet: bool, timeout_s: float) -> None:
    """Scale services, and return when the new replicas have started."""
    wait = Wait(detach, quiet, timeout_s, until="started")
    change_services("scale", dict(parse_targets(targets)), wait, stack=chosen_project().stack())


@variant(short.kill)
def kill_(services: tuple[str, ...], signal: str) -> None:
    """Send a signal to the services of the compose file. After KILL, they stay stopped until 'start' or 'up'."""
    if signal.upper() in _SIGKILL:
        short.change_project("stop", services, chosen_project(), Wait(), grace_s=0, as_compose=True)
    elif names := tuple(deployed(services, only_active=True)):
        call(short.kill, services=names, signal=signal)


@variant(short.pause)
def pause_(services: tuple[str, ...]) -> None:
    """Pause the services of the compose file until 'unpause'."""
    if names := tuple(deployed(services, only_active=True)):
        call(short.pause, services=names)


@variant(short.unpause)
def unpause_(services: tuple[str, ...]) -> None:
    """Unpause the services of the compose file."""
    if names := tuple(deployed(services, only_active=True)):
        call(short.unpause, services=names)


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
        short.change_project("stop", services, chosen_project(), Wait(), as_compose=True)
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

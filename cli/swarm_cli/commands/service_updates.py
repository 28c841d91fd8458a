"""`swarm-cli service pause|resume|promote`: steer an update that has begun."""

import click

from swarm_cli.actions.wait import Wait, wait_for
from swarm_cli.flags.budget import ignore_budget_option
from swarm_cli.flags.common import wait_options
from swarm_cli.flags.object_names import SERVICE
from swarm_cli.render.output import echo
from swarm_cli.session import current


@click.command()
@click.argument("name", type=SERVICE, metavar="SERVICE")
def pause(name: str) -> None:
    """Pause the update of a service.

    Tasks that are being replaced are finished first.
    """
    echo(current().client.services.pause(name).spec.annotations.name)


@click.command()
@click.argument("name", type=SERVICE, metavar="SERVICE")
@ignore_budget_option
@wait_options
def resume(name: str, ignore_budget: bool, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Resume a service's paused update."""
    session = current()
    resumed = session.client.services.resume(name, ignore_budget=ignore_budget)
    echo(resumed.spec.annotations.name)
    wait_for(session, [resumed.id], Wait(detach, quiet, timeout_s))


@click.command()
@click.argument("name", type=SERVICE, metavar="SERVICE")
@wait_options
def promote(name: str, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Update all tasks to the version of the canary.

    The update follows the service's update settings.
    """
    session = current()
    promoted = session.client.services.promote(name)
    echo(promoted.spec.annotations.name)
    wait_for(session, [promoted.id], Wait(detach, quiet, timeout_s))

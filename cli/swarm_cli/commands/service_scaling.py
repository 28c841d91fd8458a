"""`swarm-cli service scale|rebalance`: how many tasks a service has, and where."""

import click

from swarm_cli.actions.change_services import change_services
from swarm_cli.actions.rebalance import rebalance as even_out
from swarm_cli.actions.scale import parse_targets
from swarm_cli.actions.wait import Wait
from swarm_cli.flags.budget import ignore_budget_option
from swarm_cli.flags.common import format_option, wait_options
from swarm_cli.flags.object_names import SERVICE
from swarm_cli.session import current


@click.command()
@click.argument("targets", nargs=-1, required=True, metavar="SERVICE=REPLICAS...")
@wait_options
def scale(targets: tuple[str, ...], detach: bool, quiet: bool, timeout_s: float) -> None:
    """Scale replicated services, and wait until their tasks run."""
    change_services("scale", dict(parse_targets(targets)), Wait(detach, quiet, timeout_s))


@click.command()
@click.argument("names", nargs=-1, required=True, type=SERVICE, metavar="SERVICE...")
@click.option("--dry-run", is_flag=True, help="Print the moves without making them.")
@ignore_budget_option
@wait_options
@format_option
def rebalance(
    names: tuple[str, ...], dry_run: bool, ignore_budget: bool, detach: bool, quiet: bool, timeout_s: float
) -> None:
    """Move tasks of services from busy nodes to idle ones."""
    even_out(
        current(), names, Wait(detach, quiet, timeout_s), everything=False, dry_run=dry_run, ignore_budget=ignore_budget
    )

"""`swarm-cli route`: HTTP routes, and how the cluster serves them."""

import click

from swarm_cli.commands.route.config import config


@click.group()
def route() -> None:
    """Manage HTTP routes."""


route.add_command(config)

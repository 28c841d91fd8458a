"""`swarm-cli route`: HTTP routes, and how the cluster serves them."""

import click

from swarm_cli.commands.route.address import address
from swarm_cli.commands.route.certificates import acme, ca, renew
from swarm_cli.commands.route.config import config
from swarm_cli.commands.route.logs import logs
from swarm_cli.commands.route.pause import pause, resume
from swarm_cli.commands.route.show import inspect, ls


@click.group()
def route() -> None:
    """Manage HTTP routes."""


route.add_command(address)
route.add_command(acme)
route.add_command(ca)
route.add_command(config)
route.add_command(renew)
route.add_command(inspect)
route.add_command(logs)
route.add_command(ls)
route.add_command(pause)
route.add_command(resume)

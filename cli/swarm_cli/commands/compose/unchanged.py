"""The commands whose short form already means what docker compose means."""

from typing import Any

import click
from swarm_api.releases import VERSION

from swarm_cli.commands import project_images, project_running
from swarm_cli.commands.compose.variants import call, variant
from swarm_cli.commands.config import config
from swarm_cli.commands.down import down
from swarm_cli.commands.project import ls
from swarm_cli.commands.version import version
from swarm_cli.render.output import echo


def _same(short: click.Command) -> click.Command:
    return variant(short)(lambda **arguments: call(short, **arguments))


down_ = _same(down)
port_ = _same(project_running.port)
build_ = _same(project_images.build)
pull_ = _same(project_images.pull)
ls_ = _same(ls)


@variant(project_images.push)
def push_(**arguments: Any) -> None:
    """Push the project's built images to their registries."""
    call(project_images.push, **arguments)


@variant(config)
def config_(**arguments: Any) -> None:
    """Validate the compose file, and print it in full."""
    call(config, **arguments)


@variant(version)
@click.option("--short", is_flag=True, help="Print only the client's version number.")
def version_(short: bool) -> None:
    """Show the client and manager versions."""
    if short:
        echo(VERSION)
    else:
        call(version)

"""`swarm-cli backups cancel`."""

import click

from swarm_cli.actions.volume_names import full_volume_names
from swarm_cli.render.output import echo
from swarm_cli.session import current


@click.command()
@click.argument("volumes", nargs=-1, required=True, metavar="VOLUME...")
def cancel(volumes: tuple[str, ...]) -> None:
    """End a backup, restore or test that is under way.

    It counts as failed, and the tasks that it has stopped or paused run again.
    """
    for effect in current().client.backups.cancel(full_volume_names(volumes)).effects:
        echo(effect)

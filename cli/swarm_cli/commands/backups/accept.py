"""`swarm-cli backups accept`."""

import click

from swarm_cli.actions.volume_names import full_volume_name
from swarm_cli.render.output import echo
from swarm_cli.session import current


@click.command()
@click.argument("volume")
@click.option("--snapshot", default="", metavar="ID", help="Backup to accept (default: the latest).")
def accept(volume: str, snapshot: str) -> None:
    """Let a doubtful backup count as good.

    Restores then use it, later backups are compared with it, and older ones expire again. Backups that were taken
    in the same stop or pause are accepted with it.
    """
    volume = full_volume_name(volume)
    record = current().client.backups.accept(volume, snapshot)
    echo(f"Accepted snapshot {record.snapshot_id} of {volume}.")

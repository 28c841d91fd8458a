"""Tells which data have just begun to get backups without `x-backup`, and how much room these will need."""

from swarm_api.client.errors import ClientError
from swarm_api.text.sizes import size

from swarm_cli.render.output import echo, warn
from swarm_cli.session import current


def announce_implied_backups() -> None:
    """List these data on standard error. The change that caused this is made, so a failure is only a warning."""
    client = current().client
    try:
        names = list(client.backups.list().implied)
        if not names:
            return
        echo("These volumes have no x-backup, and are now backed up, first in about ten minutes:", err=True)
        for volume in client.volumes.sizes(names):
            amount = f"size unknown ({volume.error})" if volume.error else size(volume.size_bytes)
            echo(f"  {volume.shown_name or volume.volume}: {amount}", err=True)
    except ClientError as error:
        warn(f"Volumes without x-backup get backups, too; 'swarm-cli backups ls' lists them. {error}")
        return
    echo("To leave one out, write 'x-backup: false' for it; for all, run 'swarm-cli backups default --off'.", err=True)

"""`swarm-cli backups`: the backups of volumes and data folders on targets."""

import click

from swarm_cli.commands.backup_target import backup_target
from swarm_cli.commands.backups.accept import accept
from swarm_cli.commands.backups.cancel import cancel
from swarm_cli.commands.backups.files import files, get
from swarm_cli.commands.backups.restore import restore, verify
from swarm_cli.commands.backups.show import ls
from swarm_cli.commands.backups.take import default, run


@click.group()
def backups() -> None:
    """Manage the backups of volumes and data folders.

    Add a place for them with 'swarm-cli backups target add'. It also keeps the cluster's own state, from which
    'swarm-cli cluster restore' makes a new cluster.
    """


backups.add_command(accept)
backups.add_command(cancel)
backups.add_command(default)
backups.add_command(files)
backups.add_command(get)
backups.add_command(ls)
backups.add_command(restore)
backups.add_command(run)
backups.add_command(backup_target, "target")
backups.add_command(verify)

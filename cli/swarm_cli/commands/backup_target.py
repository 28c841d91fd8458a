"""`swarm-cli backup-target`: the places that backups go to."""

import time

import click
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_target_state_pb2 import BackupTarget, BackupTargetSpec
from swarm_api.kinds import name_of

from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.common import each, format_option, quiet_option, wide_option
from swarm_cli.local.password import passphrase_option, read_passphrase
from swarm_cli.local.target_access import read_target, target_options
from swarm_cli.render.inspect import show_objects
from swarm_cli.render.output import echo
from swarm_cli.render.text import Column, Table
from swarm_cli.render.units import ago
from swarm_cli.session import current

_POLL_INTERVAL_S = 0.3


@click.group("backup-target")
def backup_target() -> None:
    """Manage the places that backups go to.

    A target holds encrypted restic repositories: one for the cluster's state, and one for each volume.
    """


@backup_target.command()
@click.argument("name")
@click.argument("url")
@passphrase_option
@target_options
def add(name: str, url: str, passphrase_file: str | None, **access: str) -> None:
    """Test a target and add it.

    URL is s3:https://HOST/BUCKET[/PATH], sftp://USER@HOST[:PORT]/PATH, or the absolute path of a folder that all nodes
    share. Keep it, its keys and the passphrase outside the cluster: you need them when the cluster is lost.
    """
    client = current().client
    passphrase = read_passphrase(passphrase_file, is_new=True)
    echo(name_of(client.backup_targets.add(*read_target(url, access, name=name, passphrase=passphrase))))


@backup_target.command("ls")
@format_option
@quiet_option
@wide_option
def list_() -> None:
    """List targets, and when each last got the cluster's state."""
    targets = current().client.backup_targets.list()

    def table() -> Table:
        shown = Table([Column("NAME"), Column("URL"), Column("STATE SAVED"), Column("ERROR", may_wrap=True)])
        for target in targets:
            saved = ago(Timestamp(seconds=target.state.taken_s)) if target.state.taken_s else "not yet"
            shown.add(name_of(target), target.spec.url, saved, target.state.error, of=target)
        return shown

    current().show(list(targets), table)


@backup_target.command()
@click.argument("names", nargs=-1, metavar="[NAME]...")
@format_option
def inspect(names: tuple[str, ...]) -> None:
    """Show targets (default: all), without their credentials."""
    show_objects(list(current().client.backup_targets.list(names)), current().format)


@backup_target.command()
@click.argument("name")
@click.option("--url", default="", metavar="URL", help="New address of the same backups.")
@target_options
def update(name: str, url: str, **access: str) -> None:
    """Change a target's address or keys, if the new ones work."""
    if not url and not any(access.values()):
        raise InputError("There is nothing to change: give a new address or key.")
    echo(name_of(current().client.backup_targets.update(*read_target(url, access, name=name))))


@backup_target.command()
@click.argument("names", nargs=-1, metavar="[NAME]...")
def sync(names: tuple[str, ...]) -> None:
    """Store the cluster's state in targets now (default: in all)."""
    targets = current().client.backup_targets
    names = names or tuple(map(name_of, targets.list()))
    if not names:
        raise CliError("There is no backup target; add one with 'swarm-cli backup-target add'.")

    def act(name: str) -> None:
        spec = BackupTargetSpec()
        spec.annotations.name = name
        echo(f"Stored the cluster's state in {name} as snapshot {_wait_for_state(targets.update(spec))}.")

    each(names, "backup", act)


def _wait_for_state(target: BackupTarget) -> str:
    while True:
        state = current().client.backup_targets.list([target.id])[0].state
        if state.index >= target.state.wanted_index:
            return state.snapshot_id
        if state.error:
            raise CliError(state.error)
        time.sleep(_POLL_INTERVAL_S)


@backup_target.command("rm")
@click.argument("names", nargs=-1, required=True, metavar="NAME...")
@click.option("--force", "-f", is_flag=True, help="Also if it is in use; the cluster forgets the backups there.")
def remove(names: tuple[str, ...], force: bool) -> None:
    """Remove targets from the cluster. Their files stay."""

    def act(name: str) -> None:
        current().client.backup_targets.remove(name, force=force)
        echo(name)

    each(names, "removal", act)

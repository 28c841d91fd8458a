"""`swarm-cli backups target`: the places that backups go to."""

import click
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_target_state_pb2 import BackupTarget, BackupTargetSpec, RepositoryCheck
from swarm_api.client._polling import poll
from swarm_api.kinds import name_of
from swarm_api.syntax.quantities import parse_age
from swarm_api.text.durations import duration

from swarm_cli.actions.implied_backups import announce_implied_backups
from swarm_cli.actions.stored_images import wait_for_images
from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.common import each, format_option, quiet_option, wide_option
from swarm_cli.flags.param_type import ParamType
from swarm_cli.local import consent
from swarm_cli.local.password import passphrase_option, read_passphrase
from swarm_cli.local.target_access import read_target, target_options
from swarm_cli.render.inspect import show_objects
from swarm_cli.render.output import echo, warn
from swarm_cli.render.text import Column, Table
from swarm_cli.render.units import ago
from swarm_cli.session import current

_MAX_UINT32 = 2**32 - 1


def _parse_age_s(text: str) -> int:
    return min(parse_age(text).seconds, _MAX_UINT32)  # fits the request; the manager refuses what is too long


_min_age_option = click.option(
    "--min-age",
    "min_age_s",
    type=ParamType("duration", _parse_age_s),
    help="Delete no backup that is younger, whatever its x-backup says (a new target: 7d; none: 0).",
)


@click.group("backup-target")
def backup_target() -> None:
    """Manage the places that backups go to.

    A target holds encrypted restic repositories: one for the cluster's state, and one for each volume.
    """


@backup_target.command()
@click.argument("name")
@click.argument("url")
@passphrase_option
@_min_age_option
@target_options
def add(name: str, url: str, min_age_s: int | None, passphrase_file: str | None, **access: str) -> None:
    """Test a target and add it.

    URL is s3:https://HOST/BUCKET[/PATH], sftp://USER@HOST[:PORT]/PATH, or the absolute path of a folder that all nodes
    share. Keep it, its keys and the passphrase outside the cluster: you need them when the cluster is lost.

    From the first target on, all written volumes are backed up, unless they have 'x-backup: false'.
    """
    client = current().client
    passphrase = read_passphrase(passphrase_file, is_new=True)
    spec, credentials = read_target(url, access, name=name, passphrase=passphrase)
    if min_age_s is not None:
        spec.min_age_s = min_age_s
    echo(name_of(client.backup_targets.add(spec, credentials)))
    if len(client.backup_targets.list()) == 1:  # a further target gets only what names it
        announce_implied_backups()


@backup_target.command("ls")
@format_option
@quiet_option
@wide_option
def list_() -> None:
    """List targets, and when each last got the cluster's state."""
    targets = current().client.backup_targets.list()

    def table() -> Table:
        shown = Table(
            [
                Column("NAME"),
                Column("URL"),
                Column("STATE SAVED"),
                Column("MIN AGE", rank=1),
                Column("ERROR", may_wrap=True),
            ]
        )
        for target in targets:
            saved = ago(Timestamp(seconds=target.state.taken_s)) if target.state.taken_s else "not yet"
            min_age = duration(target.spec.min_age_s) if target.spec.min_age_s else "none"
            if target.read_only:
                saved += " (read-only)"
            error = target.failure or target.state.error or target.check.error  # a manager of 0.7 sets no `failure`
            shown.add(name_of(target), target.spec.url, saved, min_age, error, of=target)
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
@_min_age_option
@target_options
def update(name: str, url: str, min_age_s: int | None, **access: str) -> None:
    """Change a target's address, keys or minimum age, if it then works."""
    if not url and min_age_s is None and not any(access.values()):
        raise InputError("There is nothing to change: give a new address, key or minimum age.")
    spec, credentials = read_target(url, access, name=name)
    if min_age_s is not None:
        spec.min_age_s = min_age_s
    echo(name_of(current().client.backup_targets.update(spec, credentials, on_warning=warn)))


@backup_target.command()
@click.argument("names", nargs=-1, metavar="[NAME]...")
def sync(names: tuple[str, ...]) -> None:
    """Store the cluster's state in targets now (default: in all)."""
    targets = current().client.backup_targets
    names = _named_or_all(names)

    def act(name: str) -> None:
        spec = BackupTargetSpec()
        spec.annotations.name = name
        echo(f"Stored the cluster's state in {name} as snapshot {_wait_for_state(targets.update(spec))}.")

    each(names, "backup", act)
    wait_for_images(names)


def _wait_for_state(target: BackupTarget) -> str:
    client = current().client
    states = poll(lambda: client.backup_targets.list([target.id])[0].state, patient=client.connection)
    state = next(state for state in states if state.index >= target.state.wanted_index or state.error)
    if state.index < target.state.wanted_index:
        raise CliError(state.error)
    return state.snapshot_id


@backup_target.command()
@click.argument("names", nargs=-1, metavar="[NAME]...")
@click.option("--repair", is_flag=True, help="Delete the backups that cannot be restored, so that the check passes.")
@click.option("--detach", "-d", is_flag=True, help="Do not wait for the result.")
@consent.yes_option
def check(names: tuple[str, ...], repair: bool, detach: bool, yes: bool) -> None:
    """Read and check all backups in targets now (default: in all).

    By itself, the cluster checks a repository's structure after each backup, and a part of its data each day.
    """
    targets = current().client.backup_targets
    names = _named_or_all(names)
    if repair:
        consent.ask("Backups that are missing or damaged will be given up for good.", yes=yes)

    def act(name: str) -> None:
        target = targets.check(name, repair=repair)
        if detach:
            echo(name)
        elif errors := _wait_for_checks(target):
            raise CliError("\n".join(errors))
        else:
            echo(f"The backups in {name} have passed the check.")

    each(names, "check", act)


def _wait_for_checks(target: BackupTarget) -> list[str]:
    """Return the errors of the check that the target waits for."""
    client, wanted = current().client, target.wanted_check

    def ask() -> list[tuple[str, RepositoryCheck]]:
        checks = [("The cluster's state", client.backup_targets.list([target.id])[0].check)]
        for series in (status.series for status in client.backups.list().backups):
            is_there = any(record.target_id == target.id for record in (*series.records, *series.lost))
            if is_there and series.since_s <= wanted.asked_s:
                checks.append((name_of(series), series.check))
        return checks

    answers = poll(ask, patient=client.connection)
    ended = next(checks for checks in answers if all(result.index >= wanted.index for _, result in checks))
    return [f"{name}: {result.error}" for name, result in ended if result.error]


def _named_or_all(names: tuple[str, ...]) -> tuple[str, ...]:
    names = names or tuple(map(name_of, current().client.backup_targets.list()))
    if not names:
        raise CliError("There is no backup target; add one with 'swarm-cli backups target add'.")
    return names


@backup_target.command("rm")
@click.argument("names", nargs=-1, required=True, metavar="NAME...")
@click.option("--force", "-f", is_flag=True, help="Also if it is in use; the cluster forgets the backups there.")
def remove(names: tuple[str, ...], force: bool) -> None:
    """Remove targets from the cluster. Their files stay."""

    def act(name: str) -> None:
        current().client.backup_targets.remove(name, force=force, on_warning=warn)
        echo(name)

    each(names, "removal", act)

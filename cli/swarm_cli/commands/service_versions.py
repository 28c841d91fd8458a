"""`swarm-cli service history|diff|rollback`: the versions of a service."""

import click
from swarm_api.objects_pb2 import Service, SpecRevision
from swarm_api.spec.values import withheld_fields
from swarm_api.syntax.spec_diff import field_changes, revisions

from swarm_cli.actions.wait import Wait, wait_for
from swarm_cli.errors import CliError
from swarm_cli.flags.common import format_option, reading_options, show_values_option, wait_options, wide_option
from swarm_cli.flags.mount_changes import mount_changes_option
from swarm_cli.flags.object_names import SERVICE
from swarm_cli.flags.param_type import Number
from swarm_cli.render.output import echo, note, warn
from swarm_cli.render.revisions import diff_table, revision_table
from swarm_cli.session import current

_name = click.argument("name", type=SERVICE, metavar="SERVICE")


@click.command()
@_name
@reading_options
@wide_option
def history(name: str) -> None:
    """Show the versions of a service.

    The table shows when each version was created, who created it, and what it changed.
    """
    session = current()
    found = session.client.services.get(name)
    session.show(list(revisions(found)), lambda: revision_table(found))
    _note_withheld(found)


def _note_withheld(service: Service) -> bool:
    """Say so if the manager has withheld values, whose changes are then unknown. Return whether it has."""
    is_withheld = bool(withheld_fields(service))
    if is_withheld:
        note(f"Changes of values are left out, because you may not update {service.spec.annotations.name}.")
    return is_withheld


@click.command()
@_name
@click.argument("old", type=Number(min=1), metavar="[VERSION", required=False)
@click.argument("new", type=Number(min=1), metavar="[VERSION]]", required=False)
@show_values_option
@format_option
def diff(name: str, old: int | None, new: int | None, show_values: bool) -> None:
    """Show the differences between two versions of a service.

    Without VERSION, compares the previous version with the current one. With one VERSION, compares it with the current
    one. 'swarm-cli service history' lists the versions.
    """
    session = current()
    service = session.client.services.get(name)
    kept = revisions(service)
    if old is None and len(kept) == 1:
        raise CliError(f"{service.spec.annotations.name} has only one version.")
    before = kept[1] if old is None else _version(service, old)
    after = kept[0] if new is None else _version(service, new)
    changes = list(field_changes(before.spec, after.spec, show_values=show_values))
    is_partial = _note_withheld(service)
    if not changes and session.format == "table":
        verdict = "differ in nothing else" if is_partial else "are the same"
        echo(f"The versions {before.version.index} and {after.version.index} {verdict}.", err=True)
        return
    session.show([change._asdict() for change in changes], lambda: diff_table(before, after, changes))


def _version(service: Service, number: int) -> SpecRevision:
    kept = {one.version.index: one for one in revisions(service)}
    if number not in kept:
        known = ", ".join(map(str, kept))
        raise CliError(f"{service.spec.annotations.name} has no version {number}; its versions are {known}.")
    return kept[number]


@click.command()
@_name
@click.option(
    "--to",
    type=Number(min=1),
    help="Version to roll back to; see 'service history'. Default: the previous one.",
)
@wait_options
@mount_changes_option
def rollback(name: str, to: int | None, allow_mount_changes: bool, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Roll back a service to an earlier version.

    Defaults to the previous version.
    """
    session = current()
    rolled_back = session.client.services.rollback(
        name, to_spec_version=to or 0, allow_mount_changes=allow_mount_changes, on_warning=warn
    )
    echo(rolled_back.spec.annotations.name)
    wait_for(session, [rolled_back.id], Wait(detach, quiet, timeout_s))

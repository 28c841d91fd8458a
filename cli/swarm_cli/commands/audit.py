"""`swarm-cli audit`: who changed what, and whether the record of it is complete."""

import json
import sys
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import click
from swarm_api.kinds import KIND_OF_NOUN
from swarm_api.security.audit_chain import AuditChain

from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.common import reading_options, wide_option
from swarm_cli.flags.param_type import MOMENT
from swarm_cli.render.audit import audit_table, record_line
from swarm_cli.render.document import format_item
from swarm_cli.render.output import echo
from swarm_cli.session import current

_SHOWN_PROBLEMS = 10


class _ListsByDefault(click.Group):
    """A group that runs `ls` when no command is named: `swarm-cli audit --since 1d`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Put `ls` in front of options that are not the group's own."""
        if not args or (args[0].startswith("-") and args[0] not in ctx.help_option_names):
            args = ["ls", *args]
        return super().parse_args(ctx, args)


@click.group(cls=_ListsByDefault)
def audit() -> None:
    """Show and verify the audit log of changes, confidential reads and denied requests.

    Without a command, list the records: 'swarm-cli audit --since 1d' is 'swarm-cli audit ls --since 1d'.
    """


@audit.command("ls")
@click.option(
    "--since", type=MOMENT, help="Show records since a timestamp (2026-12-17T09:00, UTC) or a relative time (1d)."
)
@click.option("--until", type=MOMENT, help="Show records until this time.")
@click.option("--user", "-u", default="", metavar="NAME", help="Filter by user or node.")
@click.option("--kind", "-k", type=click.Choice(list(KIND_OF_NOUN)), help="Filter by object kind.")
@click.option("--name", "-n", default="", metavar="NAME", help="Filter by object name.")
@click.option("--failed", is_flag=True, help="Show only denied or failed requests.")
@click.option("--follow", "-f", is_flag=True, help="Follow new records until interrupted.")
@reading_options
@wide_option
def list_records(follow: bool, kind: str | None, **wanted: Any) -> None:
    """List the records of the audit log, oldest first.

    With --follow, each record is one line, or one document with --format yaml.
    """
    session = current()
    records = map(json.loads, session.client.audit(follow=follow, kind=kind or "", **wanted))
    if follow:
        for record in records:
            if session.format == "table":
                echo(record_line(record))
            else:
                echo(format_item(record, session.format), nl=False)
            sys.stdout.flush()
    else:
        listed = list(records)
        session.show(listed, lambda: audit_table(listed))


@audit.command()
@click.option("--follow", "-f", is_flag=True, help="Follow new records until interrupted.")
def export(follow: bool) -> None:
    """Print all records as JSON lines, for 'audit verify'."""
    for line in current().client.audit(follow=follow):
        echo(line.decode())


@audit.command()
@click.argument("files", nargs=-1, metavar="[FILE|-]...")
def verify(files: tuple[str, ...]) -> None:
    """Verify the integrity of the audit log or of exported files.

    List rotated files oldest first. To compare a file with the cluster, append the cluster's records: 'swarm-cli audit
    export | swarm-cli audit verify FILE -'.
    """
    chain = AuditChain()
    if not files:
        chain.add_all(current().client.audit())
    for file in files:
        chain.add_all(_lines(file))
    for problem in chain.problems[:_SHOWN_PROBLEMS]:
        echo(problem)
    if chain.problems:
        raise CliError(f"The audit log is not intact: {len(chain.problems)} problem(s) were found.")
    if not chain.last:
        echo("There are no records.")
        return
    echo(f"Records {chain.first} to {chain.last} are complete and unchanged. Digest of the last: {chain.digest}")


def _lines(file: str) -> Iterator[bytes]:
    try:
        with nullcontext(sys.stdin.buffer) if file == "-" else Path(file).open("rb") as source:
            yield from source
    except OSError as error:
        raise InputError(f"{file} cannot be read: {error.strerror}.") from error

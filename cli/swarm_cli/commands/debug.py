"""`swarm-cli debug`: information for people who help to find a fault."""

from datetime import UTC, datetime
from pathlib import Path

import click
from swarm_api.text.sizes import size

from swarm_cli.actions.debug_bundle import write_bundle
from swarm_cli.errors import IncompleteError
from swarm_cli.render.output import echo
from swarm_cli.session import current


@click.group()
def debug() -> None:
    """Collect information for troubleshooting."""


@debug.command("bundle")
@click.option(
    "--output",
    "-o",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="File to write, which must not exist. Default: raftswarm-debug-TIME.tar.gz in this folder.",
)
def bundle(output: Path | None) -> None:
    """Write a diagnostic archive for a support request.

    The archive contains versions, settings, the state of all objects, the events of the last day, and each node's
    recent Raftswarm logs. It omits commands, anything that looks like a credential, and the values of secrets, configs
    and environment variables. It includes names and addresses: review it before you send it.

    Without a quorum, it contains one manager's local state; without any manager, only this machine's data. Parts that
    cannot be read are listed on standard error and in the archive, and the exit code is 4.
    """
    path = output or Path(f"raftswarm-debug-{datetime.now(UTC):%Y%m%dT%H%M%SZ}.tar.gz")
    written = write_bundle(current(), path)
    echo(f"Wrote {path} ({size(path.stat().st_size)}), which only you can read:")
    for name, meaning in written.contents.items():
        echo(f"  {name:<16} {meaning}")
    echo(
        "It has no values of secrets, variables and commands, but names and addresses: look through it before sending."
    )
    if written.missing:
        count = len(written.missing)
        raise IncompleteError(f"{count} part{'' if count == 1 else 's'} could not be read; see the warnings.")

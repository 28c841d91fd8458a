"""`swarm-cli backups files` and `get`."""

import os
import stat
import sys
from collections.abc import Callable
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

import click
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.client.backups import BackupFiles
from swarm_api.text.sizes import size
from swarm_api.volumes_pb2 import FilePart, ReadBackupRequest

from swarm_cli.actions.volume_names import full_volume_name
from swarm_cli.flags.common import format_option, quiet_option, wide_option
from swarm_cli.flags.param_type import MOMENT
from swarm_cli.local.fetched_files import save, write_content
from swarm_cli.render.output import echo, warn
from swarm_cli.render.text import Column, Table
from swarm_cli.render.units import minute
from swarm_cli.session import current


def _backup_options(command: Callable[..., None]) -> Callable[..., None]:
    at = click.option(
        "--at", type=MOMENT, help="Use the latest backup up to a time (2026-12-17T09:00, UTC) or age (1d)."
    )
    snapshot = click.option("--snapshot", "snapshot_id", metavar="ID", help="Use this backup, also if it is doubtful.")
    node = click.option("--from-node", "--from", metavar="NODE", help="Use the backups of this node's copy.")
    return at(snapshot(node(command)))


@click.command()
@click.argument("volume")
@click.argument("path", default="")
@_backup_options
@format_option
@quiet_option
@wide_option
def files(**chosen: Any) -> None:
    """List the files in a backup, or those below PATH.

    A node reads the whole backup for this.
    """
    parts = sorted(_read(without_data=True, **chosen), key=lambda part: part.path.split(b"/"))
    listed = [_described(part) for part in parts if part.path]
    current().show(listed, partial(_table, listed))


@click.command()
@click.argument("volume")
@click.argument("path")
@click.argument("destination", type=click.Path(allow_dash=True), default=".")
@_backup_options
@click.option("--database", metavar="NAME", help="Get this database of a dump, if several have tables.")
@click.option("--raw", is_flag=True, help="Get a dump as it is stored. Loading that replaces a whole server's data.")
@click.option("--force", "-f", is_flag=True, help="Replace a file of that name.")
def get(destination: str, force: bool, **chosen: Any) -> None:
    """Copy one file or folder from a backup to this machine.

    PATH starts at the top of the volume; a dump is the file 'dump'. DESTINATION is a new name, a folder (default: the
    current one), or - for standard output.

    Of a PostgreSQL or MySQL server, you get one database, as SQL that loads into any database that you choose.
    """
    found = _read(**chosen)
    if destination == "-":
        write_content(found, found.path, sys.stdout.buffer)
        return
    target = Path(destination)
    if os.path.isdir(target) or destination.endswith("/"):  # noqa: PTH112 - this one raises nothing
        target /= Path(chosen["path"]).name or Path(chosen["volume"]).name
    save(found, found.path, target, force=force)
    echo(f"Saved {target} from the backup of {minute(Timestamp(seconds=found.record.taken_s))}.")


def _read(path: str, at: datetime | None, **fields: Any) -> BackupFiles:
    request = ReadBackupRequest(path=os.fsencode(path), at_s=max(int(at.timestamp()), 1) if at else 0, **fields)
    request.volume = full_volume_name(request.volume)
    found = current().client.backups.read(request)
    if found.record.doubts:
        warn(f"The backup {found.record.snapshot_id} is doubtful. {' '.join(found.record.doubts)}")
    for warning in found.warnings:
        warn(warning)
    return found


def _described(part: FilePart) -> dict[str, Any]:
    return {
        "path": os.fsdecode(part.path),
        "mode": stat.filemode(part.mode),
        "uid": part.uid,
        "gid": part.gid,
        "size_bytes": part.size_bytes,
        "modified_s": part.modified_ns // 10**9,
        "link_target": os.fsdecode(part.link_target),
        "same_as": os.fsdecode(part.same_as),
    }


def _table(listed: list[dict[str, Any]]) -> Table:
    details = [Column(title, rank=rank) for rank, title in enumerate(("SIZE", "MODIFIED", "MODE", "OWNER", "LINK"), 1)]
    table = Table([Column("PATH"), *details])
    for file in listed:
        has_size = file["mode"].startswith("-") and not file["same_as"]
        table.add(
            file["path"],
            size(file["size_bytes"]) if has_size else "-",
            minute(Timestamp(seconds=file["modified_s"])),
            file["mode"],
            f"{file['uid']}:{file['gid']}",
            file["link_target"] or file["same_as"],
        )
    return table

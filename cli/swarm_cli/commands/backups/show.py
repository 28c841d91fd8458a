"""`swarm-cli backups ls`."""

from functools import partial

import click
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_state_pb2 import BackupRecord
from swarm_api.backups_pb2 import BackupStatus, ListBackupsResponse
from swarm_api.kinds import name_of
from swarm_api.spec.host_paths import data_name
from swarm_api.text._backup_remarks import remarks_on
from swarm_api.text.sizes import size

from swarm_cli.actions.volume_names import full_volume_names
from swarm_cli.errors import CliError
from swarm_cli.flags.common import format_option, quiet_option, wide_option
from swarm_cli.render.output import echo, warn
from swarm_cli.render.text import Column, Table
from swarm_cli.render.units import ago, minute
from swarm_cli.render.volumes import name_cell, shown_name
from swarm_cli.session import current


@click.command()
@click.argument("volumes", nargs=-1, metavar="[VOLUME]...")
@format_option
@quiet_option
@wide_option
def ls(volumes: tuple[str, ...]) -> None:
    """List what is backed up, or each backup of some volumes."""
    session = current()
    volumes = tuple(full_volume_names(volumes))
    listed = session.client.backups.list(volumes)
    unknown = set(map(data_name, volumes)) - {name_of(status.series) for status in listed.backups}
    for anonymous in [name for name in unknown if ":/" in name]:  # only the manager knows what it stands for
        if session.client.backups.list([anonymous]).backups:
            unknown.remove(anonymous)
    if unknown:
        raise CliError(f"There are no backups of {min(unknown)!r}; 'swarm-cli backups ls' lists all.")
    session.show(list(listed.backups), partial(_records if volumes else _summary, listed))
    for status in listed.backups:
        if status.remedy.cli and session.format == "table":
            warn(f"{shown_name(status.series)} ({status.verdict.state}): {status.remedy.cli}.")
    for image in listed.images:
        if image.warning and session.format == "table" and not volumes:
            warn(image.warning)
    if session.format == "table":
        for copy in listed.unprotected:
            echo(f"No backup of {copy.shown_name or copy.volume} on {copy.node_name}: {copy.verdict.state}.", err=True)


def _summary(listed: ListBackupsResponse) -> Table:
    details = [Column(title, rank=rank) for rank, title in enumerate(("KEPT", "SIZE", "TARGET", "NEXT"), 1)]
    has_dumps = any(status.last_good.is_dump or status.last_good.database for status in listed.backups)
    if has_dumps:
        details.append(Column("LAST LOADED"))
    table = Table([Column("VOLUME"), Column("NODE"), Column("LAST BACKUP"), *details, Column("STATE", may_wrap=True)])
    for status in listed.backups:
        series = status.series
        latest = status.last_good
        table.add(
            name_cell(series),
            series.spec.node_name,
            ago(Timestamp(seconds=latest.taken_s)) or "never",
            str(len({record.dump_id or record.snapshot_id for record in series.records})),
            size(latest.size_bytes) if latest.snapshot_id else "-",
            status.policy.target or listed.target_names.get(latest.target_id, "-"),
            minute(Timestamp(seconds=status.next_s)) or "-",
            *([_last_loaded(status)] if has_dumps else []),
            _state(status),
            of=status,
        )
    return table


def _last_loaded(status: BackupStatus) -> str:
    if not (status.last_good.is_dump or status.last_good.database):
        return "-"
    return ago(Timestamp(seconds=status.loaded_s)) or "never"


def _state(status: BackupStatus) -> str:
    verdict = status.verdict
    return f"{verdict.state}: {verdict.reason}" if verdict.reason else verdict.state


def _note(record: BackupRecord) -> str:
    doubts = ["doubtful:", *record.doubts] if record.doubts else []
    return " ".join([*doubts, *remarks_on(record)])


def _records(listed: ListBackupsResponse) -> Table:
    details = [Column(title, rank=rank) for rank, title in enumerate(("KIND", "TARGET", "ADDED", "REPOSITORY"), 1)]
    has_notes = any(_note(record) for status in listed.backups for record in status.series.records)
    if has_notes:
        details.append(Column("NOTE", may_wrap=True))
    table = Table([*map(Column, ("VOLUME", "NODE", "TAKEN", "SNAPSHOT", "SIZE")), *details])
    for status in listed.backups:
        for record in status.series.records:
            table.add(
                name_cell(status.series),
                record.node_name,
                Timestamp(seconds=record.taken_s).ToJsonString(),
                record.snapshot_id,
                size(record.size_bytes),
                "dump" if record.is_dump else "files",
                listed.target_names.get(record.target_id, "-"),
                size(record.added_bytes),
                status.series.spec.repository,
                *([_note(record)] if has_notes else []),
                of=record,
            )
    return table

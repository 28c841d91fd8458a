"""`swarm-cli backups ls`."""

from functools import partial

import click
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.backups_pb2 import ListBackupsResponse
from swarm_api.kinds import name_of
from swarm_api.text.sizes import size

from swarm_cli.errors import CliError
from swarm_cli.flags.common import format_option, quiet_option, wide_option
from swarm_cli.render.text import Column, Table
from swarm_cli.render.units import ago, minute
from swarm_cli.session import current


@click.command()
@click.argument("volumes", nargs=-1, metavar="[VOLUME]...")
@format_option
@quiet_option
@wide_option
def ls(volumes: tuple[str, ...]) -> None:
    """List what is backed up, or each backup of some volumes."""
    session = current()
    listed = session.client.backups.list(volumes)
    if unknown := set(volumes) - {name_of(status.series) for status in listed.backups}:
        raise CliError(f"There are no backups of {min(unknown)!r}; 'swarm-cli backups ls' lists all.")
    session.show(list(listed.backups), partial(_records if volumes else _summary, listed))


def _summary(listed: ListBackupsResponse) -> Table:
    details = [Column(title, rank=rank) for rank, title in enumerate(("KEPT", "SIZE", "TARGET", "NEXT"), 1)]
    table = Table([Column("VOLUME"), Column("NODE"), Column("LAST BACKUP"), *details, Column("STATE", may_wrap=True)])
    for status in listed.backups:
        series = status.series
        latest = series.records[-1] if series.records else BackupRecord()
        table.add(
            name_of(series),
            series.spec.node_name,
            ago(Timestamp(seconds=latest.taken_s)) or "never",
            str(len(series.records)),
            size(latest.size_bytes) if series.records else "-",
            status.policy.target or listed.target_names.get(latest.target_id, "-"),
            minute(Timestamp(seconds=status.next_s)) or "-",
            _state(series),
            of=status,
        )
    return table


def _state(series: BackupSeries) -> str:
    if series.restore.id and not series.restore.ended_s:
        return "restoring"
    if series.HasField("run"):
        return "running" if series.run.attempts else "queued"
    errors = {"failed": series.last.error, "test failed": series.test.error, "cannot prune": series.prune_error}
    return next((f"{what}: {why}" for what, why in errors.items() if why), "ok" if series.records else "scheduled")


def _records(listed: ListBackupsResponse) -> Table:
    details = [Column(title, rank=rank) for rank, title in enumerate(("KIND", "TARGET", "ADDED", "REPOSITORY"), 1)]
    table = Table([*map(Column, ("VOLUME", "NODE", "TAKEN", "SNAPSHOT", "SIZE")), *details])
    for status in listed.backups:
        for record in status.series.records:
            table.add(
                name_of(status.series),
                record.node_name,
                Timestamp(seconds=record.taken_s).ToJsonString(),
                record.snapshot_id,
                size(record.size_bytes),
                "dump" if record.is_dump else "files",
                listed.target_names.get(record.target_id, "-"),
                size(record.added_bytes),
                status.series.spec.repository,
                of=record,
            )
    return table

"""`swarm-cli backups run` and `default`: backups now, and on the cluster's schedule."""

from shlex import quote

import click
from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.kinds import name_of
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.backups import DEFAULT_POLICY, set_tests
from swarm_api.specs_pb2 import BackupRetention, ClusterSpec
from swarm_api.syntax.retention import parse_retention, retention_text
from swarm_api.text._backup_remarks import CHOOSE_CONSISTENCY, remarks_on
from swarm_api.text.sizes import size

from swarm_cli.actions.stored_images import wait_for_images
from swarm_cli.actions.volume_names import full_volume_names
from swarm_cli.errors import CliError
from swarm_cli.flags.budget import ignore_budget_option
from swarm_cli.render.output import echo, warn
from swarm_cli.render.volumes import shown_name
from swarm_cli.session import current


@click.command()
@click.argument("volumes", nargs=-1, metavar="[VOLUME]...")
@click.option("--target", default="", metavar="NAME", help="Target (default: that of each volume's schedule).")
@click.option("-d", "--detach", is_flag=True, help="Do not wait for the backups.")
@ignore_budget_option
def run(volumes: tuple[str, ...], target: str, detach: bool, ignore_budget: bool) -> None:
    """Back up volumes and data folders now.

    Without a name, back up all that have a schedule. The backups go on if you interrupt the command.
    """
    backups = current().client.backups
    started = backups.run(full_volume_names(volumes), target=target, ignore_budget=ignore_budget)
    if detach:
        echo(f"Started {len(started.run_ids) - len(started.earlier)}, already under way {len(started.earlier)}.")
        return
    ended = {series.id: series for series in backups.wait(started.run_ids, on_delay=warn)}
    if started.earlier:  # these may lack what was written just before this command
        again = backups.run(
            [name_of(ended[series_id]) for series_id in started.earlier], target=target, ignore_budget=ignore_budget
        )
        ended |= {series.id: series for series in backups.wait(again.run_ids, on_delay=warn)}
    for series in ended.values():
        if series.records and not series.last.error:
            record = series.records[-1]
            echo(f"Backed up {_place(series)}: {size(record.size_bytes)}, snapshot {record.snapshot_id}.")
            _warn_of(series, record)
    for status in backups.list().backups:
        if status.series.id in ended and status.state_warning:
            warn(status.state_warning)
    if not volumes:
        wait_for_images()
    if failed := [series for series in ended.values() if series.last.error]:
        raise CliError("\n".join(f"The backup of {_place(series)} failed. {series.last.error}" for series in failed))


def _warn_of(series: BackupSeries, record: BackupRecord) -> None:
    for remark in remarks_on(record):
        warn(f"{_place(series)}: {remark}")
    if record.is_torn:
        warn(
            f"The backup of {_place(series)} is doubtful. {' '.join(record.doubts)} To mend that, {CHOOSE_CONSISTENCY}."
        )
    elif record.doubts:
        warn(
            f"The backup of {_place(series)} is doubtful. {' '.join(record.doubts)} If the data are right, "
            f"run 'swarm-cli backups accept {quote(shown_name(series))}'; until then, a restore asks you to choose."
        )


def _place(series: BackupSeries) -> str:
    return f"{shown_name(series)} on {series.spec.node_name}"


@click.command()
@click.option("--target", metavar="NAME", help="Target (default: the first that was added).")
@click.option("--schedule", metavar="CRON", help="When backups are taken.")
@click.option("--timezone", "--time-zone", "time_zone", metavar="ZONE", help="Time zone of the schedules.")
@click.option("--keep", type=parse_retention, metavar="RULES", help="Which backups stay: 7, or daily=7,weekly=4.")
@click.option("--test", "test_schedule", metavar="CRON", help="When test restores run, or never.")
@click.option("--off", is_flag=True, help="Back up only data that have x-backup.")
@click.option("--on", is_flag=True, help="Remove all settings, and back up all written volumes, as a new cluster does.")
def default(keep: BackupRetention | None, off: bool, on: bool, **texts: str | None) -> None:
    """Show or set the backups of all data without x-backup.

    Any setting turns them on, also for folders of the nodes. The settings also fill in what an x-backup leaves out.
    """
    client, given = current().client, {field: text for field, text in texts.items() if text is not None}
    if (off or on) and (given or keep or off == on):
        raise click.UsageError(f"{'--off' if off else '--on'} removes all settings; give it alone.")

    def change(spec: ClusterSpec) -> None:
        for field, text in given.items():
            if field == "test_schedule":
                set_tests(spec.backup, text)
            else:
                setattr(spec.backup, field, text)
        if keep:
            spec.backup.keep.CopyFrom(keep)
        if off or on:
            spec.ClearField("backup")
        if off:
            spec.only_marked_backups = True
        else:
            spec.ClearField("only_marked_backups")

    if given or keep or off or on:
        client.edit_cluster(change, on_warning=warn)
    cluster = client.cluster()
    spec, policy = cluster.spec, cluster.spec.backup
    if spec.HasField("backup"):
        echo("Covers:   all volumes, and the folders of the nodes")
    elif spec.only_marked_backups:
        echo("Only data with x-backup are backed up; 'swarm-cli backups default --on' covers all written volumes.")
        return
    elif cluster_version(cluster) < Release(0, 8):
        echo("Only data with x-backup are backed up until the upgrade is finalized, and then all written volumes.")
        return
    else:
        echo("Covers:   all written volumes, once there is a target")
    echo(f"Target:   {policy.target or 'the first that was added'}")
    echo(f"Schedule: {policy.schedule or DEFAULT_POLICY.schedule} ({policy.time_zone or 'UTC'})")
    echo(f"Keep:     {retention_text(policy.keep) or retention_text(DEFAULT_POLICY.keep)}")
    unscheduled = "never" if policy.never_tested else "weekly for the dumps of a 'database', else never"
    echo(f"Test:     {policy.test_schedule or unscheduled}")

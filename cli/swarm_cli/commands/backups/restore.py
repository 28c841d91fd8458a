"""`swarm-cli backups restore` and `test`."""

from datetime import datetime
from typing import Any

import click
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_restores_pb2 import PlannedRestore, RestoreBackupsRequest
from swarm_api.text.sizes import size

from swarm_cli.actions.volume_names import full_volume_names
from swarm_cli.errors import CliError
from swarm_cli.flags.param_type import MOMENT
from swarm_cli.local.consent import ask, yes_option
from swarm_cli.render.output import echo, warn
from swarm_cli.render.units import ago, minute
from swarm_cli.render.volumes import shown_name
from swarm_cli.session import current


@click.command()
@click.argument("volume", required=False)
@click.option(
    "--from-node", "--from", metavar="NODE", help="Restore all data of a lost node; with VOLUME, that node's copy."
)
@click.option("--all", is_flag=True, help="Restore all data that are out of reach.")
@click.option("--at", type=MOMENT, help="Use the latest backup up to a time (2026-12-17T09:00, UTC) or age (1d).")
@click.option("--snapshot", "snapshot_id", metavar="ID", help="Use this backup of VOLUME, even if it is doubtful.")
@click.option("--last-good", is_flag=True, help="Use an earlier backup if the latest is doubtful or damaged.")
@click.option("--together", is_flag=True, help="Also restore the data that were backed up at one moment with VOLUME.")
@click.option("--alone", is_flag=True, help="Leave those data as they are, although they may then not match.")
@click.option("--as", "as_name", metavar="NAME", help="Restore into a new volume, and keep the old one.")
@click.option(
    "--into", metavar="VOLUME", help="Replace the data of another stack's volume, and set its old files aside."
)
@click.option("--node", metavar="NODE", help="Node that gets the data (default: one that suits their services).")
@click.option("--force", is_flag=True, help="Overwrite files on that node that the cluster does not know.")
@click.option("--live", is_flag=True, help="Load dumps into the running tasks, for a load that needs their networks.")
@click.option("--dry-run", is_flag=True, help="Only show what would be restored.")
@click.option("-d", "--detach", is_flag=True, help="Do not wait for the restores.")
@yes_option
def restore(at: datetime | None, dry_run: bool, detach: bool, yes: bool, **chosen: Any) -> None:
    """Restore a volume or folder, or all data of lost nodes.

    It first says how old the backups are. Without a prompt, it sets back no other data than those named, and passes
    over no newer backup, unless you give --together or --last-good. The restores go on if you interrupt the command.
    """
    restores = current().client.restores
    request = RestoreBackupsRequest(at_s=max(int(at.timestamp()), 1) if at else 0, **chosen)
    if request.all == bool(request.volume or request.from_node):
        raise click.UsageError("Give a volume, --from-node NODE, or only --all.")
    request.volume, request.into = full_volume_names([request.volume, request.into])
    is_harmless = bool(request.as_name) and not request.force
    if not (yes or is_harmless):  # the user sees the plan, and agrees to that
        request.last_good = True
        request.together |= bool(request.volume) and not (request.alone or request.as_name or request.into)
    plan = restores.plan(request)
    for planned in plan.restores:
        echo(_describe(planned))
    for sentence in plan.in_place:
        echo(sentence)
    for warning in (*plan.refusals, *plan.warnings):
        warn(warning)
    if dry_run:
        return
    loss = "what they have now" if request.into else "what they wrote after these backups"
    ask(f"The services will lack {loss}.", yes=yes or plan.is_harmless)
    request.confirmed_plan = plan.plan_id
    request.confirmed.extend(planned.record.snapshot_id for planned in plan.restores)
    request.confirmed_nodes.update({planned.series_id: planned.node_name for planned in plan.restores})
    started = restores.start(request)
    errors = list(started.refusals)
    remarks: list[str] = []
    if detach:
        echo("Started; 'swarm-cli backups ls' shows how it goes.")
    else:
        for planned, ended in restores.wait(started.restores, lambda step: echo(step, err=True)):
            if ended.phase == ended.PHASE_DONE and ended.is_partial:
                errors.append(
                    f"The restore of {_volume(planned)} on {planned.node_name} is incomplete: all rows are back and "
                    "in use, but other objects did not load; create those that the warnings name."
                )
                remarks.extend(ended.warnings)
            elif ended.phase == ended.PHASE_DONE:
                echo(f"Restored {_volume(planned)} on {planned.node_name}.")
                remarks.extend(ended.warnings)
            else:
                errors.append(f"The restore of {_volume(planned)} failed. {ended.message}")
    for remark in dict.fromkeys(remarks):
        warn(remark)
    if errors:
        raise CliError("\n".join(errors))


def _volume(planned: PlannedRestore) -> str:
    return planned.shown_name or planned.volume


def _describe(planned: PlannedRestore) -> str:
    record, taken = planned.record, Timestamp(seconds=planned.record.taken_s)
    kind, how = "dump" if record.is_dump else "backup", "replaces the data on" if planned.overwrites else "goes to"
    details = f"{ago(taken)}, {size(record.size_bytes)}"
    return f"{_volume(planned)}: the {kind} of {minute(taken)} ({details}) {how} {planned.node_name}."


@click.command("test")
@click.argument("volumes", nargs=-1, metavar="[VOLUME]...")
def verify(volumes: tuple[str, ...]) -> None:
    """Check that the latest backups can be restored.

    A node reads each one whole, and loads a dump into a throwaway container without network.
    """
    errors = []
    for series in current().client.restores.test(full_volume_names(volumes)):
        subject = f"Snapshot {series.test.snapshot_id} of {shown_name(series)}"
        if series.test.error:
            errors.append(f"{subject} failed its test. {series.test.error}")
        else:
            echo(f"{subject} is whole.")
            if series.test.was_loaded:
                echo("A throwaway container has loaded its dump.")
    if errors:
        raise CliError("\n".join(errors))

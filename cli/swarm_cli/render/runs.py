"""The table of a scheduled job's runs."""

import contextlib

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.objects_pb2 import ScheduledRun, Service

from swarm_cli.render.text import Cell, Column, Table

_COLUMNS = (
    Column("RUN"),
    Column("SCHEDULED"),
    Column("STARTED"),
    Column("ENDED", rank=1),
    Column("STATUS"),
    Column("MESSAGE", may_wrap=True),
)
_OUTCOMES = {
    ScheduledRun.OUTCOME_RUNNING: Cell("running", "yellow"),
    ScheduledRun.OUTCOME_COMPLETED: Cell("completed", "green"),
    ScheduledRun.OUTCOME_FAILED: Cell("failed", "red"),
    ScheduledRun.OUTCOME_REPLACED: Cell("replaced", "dim"),
    ScheduledRun.OUTCOME_SKIPPED: Cell("skipped", "dim"),
}


def run_table(service: Service) -> Table:
    """The next run, then a line for each past run, newest first. Times are UTC."""
    table = Table(_COLUMNS)
    status = service.schedule_status
    if status.HasField("next_run_at"):
        table.add("", moment(status.next_run_at), "", "", Cell("scheduled", "dim"), "")
    for run in status.runs:
        table.add(
            str(run.iteration or ""),
            moment(run.scheduled_at),
            moment(run.started_at),
            moment(run.ended_at),
            _OUTCOMES.get(run.outcome, Cell("?")),
            run.message,
        )
    return table


def moment(when: Timestamp) -> str:
    """`2026-11-23 08:30:00`; empty for a time that was never set."""
    return when.ToDatetime().strftime("%Y-%m-%d %H:%M:%S") if when.seconds else ""


def next_run(service: Service, zone: str = "") -> str:
    """When a scheduled job runs next, in UTC or in `zone`, or why it does not."""
    if not service.spec.HasField("schedule"):
        return ""
    status = service.schedule_status
    if service.spec.schedule.suspended:
        return "suspended"
    if zone and status.HasField("next_run_at"):
        from zoneinfo import ZoneInfo, ZoneInfoNotFoundError  # slow to import, and most projects have no schedule

        with contextlib.suppress(ZoneInfoNotFoundError):  # this machine may know fewer zones than the manager
            return f"next run {status.next_run_at.ToDatetime(ZoneInfo(zone)):%Y-%m-%d %H:%M:%S} {zone}"
    return f"next run {moment(status.next_run_at)} UTC" if status.HasField("next_run_at") else status.message

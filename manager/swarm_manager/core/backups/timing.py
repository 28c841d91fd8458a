"""When backups are due, and which of them stay. Times are seconds of the wall clock."""

from collections.abc import Sequence
from datetime import UTC, datetime
from functools import lru_cache

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.spec.crontab import next_after, parse_crontab
from swarm_api.specs_pb2 import BackupPolicy

from swarm_manager.core.state.times import Zones

_NEVER_S = 2**37
_RETRIES_S = (60, 600, 3600)  # after so many failures in a row, only the schedule counts
_GRACE_S = 2 * 3600  # covers those retries
_PERIODS = {"hourly": "%Y%j%H%z", "daily": "%Y%j", "weekly": "%G%V", "monthly": "%Y%m", "yearly": "%Y"}


@lru_cache(maxsize=4096)  # each pass over the series asks the same again
def next_time_s(expression: str, time_zone: str, after_s: int, zones: Zones) -> int:
    """Return the first time of a valid schedule after `after_s`."""
    return next_after(parse_crontab(expression), after_s, zones(time_zone) or UTC) or _NEVER_S


def until_next_minute_s(now_s: float) -> float:
    """Return how long no schedule can become due."""
    return 60 - now_s % 60


def due_s(series: BackupSeries, policy: BackupPolicy, zones: Zones) -> int:
    """Return when the next backup is due. Times that were missed make one backup."""
    last = series.last
    scheduled_s = next_time_s(policy.schedule, policy.time_zone, last.ended_s or series.since_s, zones)
    if 0 < last.failures <= len(_RETRIES_S):
        return min(scheduled_s, last.ended_s + _RETRIES_S[last.failures - 1])
    return scheduled_s


def overdue_s(series: BackupSeries, policy: BackupPolicy, zones: Zones) -> int:
    """Return from when on the latest backup is too old: the next one should have ended well before."""
    latest = series.records[-1] if series.records else BackupRecord(taken_s=series.since_s)
    ended_s = max(latest.ended_s, latest.taken_s)
    return next_time_s(policy.schedule, policy.time_zone, ended_s, zones) + ended_s - latest.taken_s + _GRACE_S


def kept_ids(records: Sequence[BackupRecord], policy: BackupPolicy, zones: Zones) -> set[str]:
    """Return the snapshots that stay, of records that are sorted oldest first. The latest always does."""
    zone = zones(policy.time_zone) or UTC
    kept = {record.snapshot_id for record in records[-max(policy.keep.last, 1) :]}
    for rule, period in _PERIODS.items():
        if count := getattr(policy.keep, rule):
            latest = {datetime.fromtimestamp(record.taken_s, zone).strftime(period): record for record in records}
            kept.update(record.snapshot_id for record in list(latest.values())[-count:])
    return kept

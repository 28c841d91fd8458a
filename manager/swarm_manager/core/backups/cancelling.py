"""Ends backups, restores and test restores at a user's wish. Series that share such work know it by one id."""

from collections.abc import Collection, Iterator

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import name_of

from swarm_manager.core.backups.default_tests import DAY_S, put_off
from swarm_manager.core.backups.moments import job_id
from swarm_manager.core.backups.restores import end
from swarm_manager.core.backups.runs import fail
from swarm_manager.core.backups.unattended import end_test
from swarm_manager.core.data.volume_work import is_restoring

CANCELLED = "It was cancelled."


def work_ids(series: BackupSeries, name: str) -> Iterator[str]:
    """Yield the ids of the series' work that reads or writes the data of this name."""
    if name == name_of(series):
        yield from filter(None, (job_id(series), series.test.id))
    if is_restoring(series) and name in (name_of(series), series.restore.volume, *series.restore.companions):
        yield series.restore.id


def cancel(series: BackupSeries, ids: Collection[str], now_s: int) -> list[str]:
    """End the series' work with these ids as failed, and return a sentence for each."""
    effects = []
    if job_id(series) in ids:
        fail(series, CANCELLED, now_s)
        series.last.failures = 0  # a retry would begin it again in a minute
        effects.append(f"Cancelled the backup of {name_of(series)} on {series.spec.node_name}.")
    if is_restoring(series) and series.restore.id in ids and series.restore.is_swapping:
        effects.append(f"It is too late to cancel the restore of {series.restore.volume}: it is about to end.")
    elif is_restoring(series) and series.restore.id in ids:
        end(series.restore, now_s, CANCELLED)
        series.restore.was_cancelled = True
        effects.append(f"Cancelled the restore of {series.restore.volume}.")
    if series.test.id in ids:
        if series.test.is_default:  # no one waits for its result, so there is no failure to report
            put_off(series.test, now_s, DAY_S)
        else:
            end_test(series, now_s, CANCELLED)
            series.test.cancelled_s = now_s
        effects.append(f"Cancelled the test restore of {name_of(series)}.")
    return effects

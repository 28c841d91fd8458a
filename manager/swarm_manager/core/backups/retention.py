"""Which backups of one series on one target stay.

Theory of operation
    Good backups and doubtful ones are thinned out apart, so that a doubtful one never takes a good one's place.
    Likewise, a partial dump never takes the place of a whole backup, nor do the files beside it take its place.

    The target's minimum age protects both. A schedule of every minute would fill the state, so beyond a number of
    young backups only the first of each short period is protected. The oldest come first in both rules: what was
    protected once stays so, however many backups follow.
"""

from collections.abc import Sequence

from swarm_api.backup_state_pb2 import BackupRecord
from swarm_api.spec.backups import MAX_KEPT
from swarm_api.specs_pb2 import BackupPolicy

from swarm_manager.core.backups.timing import kept_ids
from swarm_manager.core.state.times import Zones

DEFAULT_MIN_AGE_S = 7 * 86400
_MAX_YOUNG = MAX_KEPT // 2
_LATEST_DOUBTFUL = 10
_MAX_DOUBTFUL = 100
_DOUBT_LASTS_S = 30 * 86400


def staying_ids(records: Sequence[BackupRecord], policy: BackupPolicy, min_age_s: int, zones: Zones) -> set[str]:
    """Return the snapshots that stay when the last of these records has just been added."""
    latest = records[-1]
    good = [record for record in records if not record.doubts]
    if not latest.doubts:
        whole = [record for record in good if not record.is_partial]
        first_of_each_run = [record for record in good if not record.dump_id]
        partial_ids = {record.snapshot_id for record in good if record.is_partial}
        kept = kept_ids(whole, policy, zones) | (kept_ids(first_of_each_run, policy, zones) & partial_ids)
        good = [record for record in good if record.snapshot_id in kept]
    # A doubtful backup goes at last when the good ones no longer reach back to its time.
    since_s = min(good[0].taken_s, latest.taken_s - _DOUBT_LASTS_S) if good else 0
    doubtful = [record for record in records if record.doubts and record.taken_s >= since_s]
    staying = [*good, *_thinned(doubtful, policy, zones)]
    for has_doubts in (False, True):
        alike = [record for record in records if bool(record.doubts) == has_doubts]
        staying += _protected(alike, latest.taken_s, min_age_s)
    dump_ids = {record.dump_id for record in staying if record.database and record.dump_id}
    return {record.snapshot_id for record in staying} | dump_ids


def _thinned(doubtful: Sequence[BackupRecord], policy: BackupPolicy, zones: Zones) -> list[BackupRecord]:
    kept = kept_ids(doubtful, policy, zones) | {record.snapshot_id for record in doubtful[-_LATEST_DOUBTFUL:]}
    return [record for record in doubtful if record.snapshot_id in kept][-_MAX_DOUBTFUL:]


def _protected(records: Sequence[BackupRecord], now_s: int, min_age_s: int) -> list[BackupRecord]:
    if not min_age_s:
        return []
    young = [record for record in records if now_s - record.taken_s < min_age_s]
    first_of_period: dict[int, BackupRecord] = {}
    for record in young:
        first_of_period.setdefault(record.taken_s * _MAX_YOUNG // min_age_s, record)
    return [*young[:_MAX_YOUNG], *first_of_period.values()]

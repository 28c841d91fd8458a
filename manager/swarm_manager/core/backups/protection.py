"""Which data a change leaves with fewer backups, or with none. It compares two states, whatever request made them."""

from collections.abc import Callable, Iterator
from functools import lru_cache

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import SERVICE, VOLUME, Stored, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec.backups import commands_of
from swarm_api.specs_pb2 import BackupPolicy
from swarm_api.syntax.retention import retention_text
from swarm_api.text.durations import duration

from swarm_manager.core.backups.implied import has_cluster_default
from swarm_manager.core.backups.policies import Covered, covered_copies, has_default_tests, target_of
from swarm_manager.core.backups.timing import next_time_s
from swarm_manager.core.data.claims import (
    Claim,
    claims_on,
    set_claims,
)
from swarm_manager.core.orchestrate.volumes.volume_removal import drop_copy
from swarm_manager.core.schedule.copy_backups import has_backup
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import only_utc
from swarm_manager.core.state.transaction import Transaction

_DAY_S = 86400
_PERIODS_S = {"hourly": 3600, "daily": _DAY_S, "weekly": 7 * _DAY_S, "monthly": 30 * _DAY_S, "yearly": 365 * _DAY_S}
_SAMPLE_STEP_S = _DAY_S + 3660  # meets every hour, weekday and month within a year


def lost_protection(before: View, after: View, may_see: Callable[[Stored], bool]) -> Iterator[str]:
    """Yield a sentence for each way in which data that the caller may see are less protected after a change."""
    yield from _of_targets(before, after)
    for series in filter(may_see, before.backup_series.values()):
        if has_backup(before, series) and not has_backup(after, series):
            yield f"No backup of {name_of(series)} is left to restore; only plain restic can read the forgotten ones."
    protected = [old for old in covered_copies(before) if may_see(old.volume) and _policy(before, old)]
    if not protected:
        return
    planned = _rolled_out(before, after, protected)
    copies = {(name_of(new.volume), new.copy.node_id): new for new in covered_copies(planned)}
    replicated = {name: new for (name, _), new in copies.items() if new.is_replicated}
    for old in protected:
        name = name_of(old.volume)
        policy = _policy(planned, copies.get((name, old.copy.node_id), replicated.get(name)))
        is_unasked = old.is_implied and not has_cluster_default(before)
        if is_unasked and not has_backup(before, old.series or BackupSeries()):
            continue
        if policy is None:
            stay = "; the recorded ones stay" if has_backup(after, old.series or BackupSeries()) else ""
            yield f"The scheduled backups of {name} end{stay}."
        elif old.policy:
            clauses = (*_shorter(old.policy, policy), *_less_careful(old.policy, policy))
            for clause in (*clauses, *_redirected(before, old.policy, after, policy)):
                yield f"The backups of {name} {clause}."


def _policy(view: View, covered: Covered | None) -> BackupPolicy | None:
    """Return the copy's policy, if its backups have a place to go."""
    return covered.policy if covered and covered.policy and target_of(view, covered.policy) else None


def _rolled_out(before: View, after: View, protected: list[Covered]) -> View:
    """Return the state in which removed services are gone, and changed ones run their new spec with what it mounts."""
    txn, users = Transaction(after), []
    for service in after.services.values():
        if service is before.services.get(service.id):
            continue
        txn.delete(SERVICE.number, service.id)
        if not service.pending_delete:
            txn.put(SERVICE.number, Service(id=service.id, spec=service.spec))
            users.append(Claim(name_of(service), 1))
    # A renamed service takes the data over. Only those of these users count that mount the volume.
    for volume_id in {covered.volume.id for covered in protected}:
        if volume := after.volumes.get(volume_id):
            volume = copy_of(volume)
            if volume.removal.keeps_volume:  # the other copies go on as before
                for node_id in volume.removal.node_ids:
                    drop_copy(volume, node_id)
                volume.ClearField("removal")
            for copy in volume.data:
                set_claims(copy, [*claims_on(copy), *users])
            txn.put(VOLUME.number, volume)
    return txn


def _of_targets(before: View, after: View) -> Iterator[str]:
    for old in before.backup_targets.values():
        new = after.backup_targets.get(old.id)
        if new and new.spec.min_age_s < old.spec.min_age_s:
            ages = f"from {duration(old.spec.min_age_s)} to {duration(new.spec.min_age_s)}"
            yield f"The minimum age of backups in {name_of(new)} falls {ages}, so they may be deleted sooner."
    if before.backup_targets and not after.backup_targets:
        yield "The backups of the cluster's state end, because no target is left."


def _shorter(old: BackupPolicy, new: BackupPolicy) -> Iterator[str]:
    if any(getattr(new.keep, rule.name) < count for rule, count in old.keep.ListFields()):
        rules = f"{retention_text(new.keep)} instead of {retention_text(old.keep)}"
        yield f"keep {rules}; later backups delete the rest, once past the target's minimum age"
    elif old.schedule != new.schedule and _reach_s(new) < _reach_s(old):
        yield f"reach back about {duration(_reach_s(new))} instead of {duration(_reach_s(old))}; raise 'keep'"
    if old.schedule != new.schedule and _longest_gap_s(new.schedule) > _longest_gap_s(old.schedule):
        yield f"are taken less often: {new.schedule!r} instead of {old.schedule!r}"


def _less_careful(old: BackupPolicy, new: BackupPolicy) -> Iterator[str]:
    if dropped := sorted(commands_of(old).keys() - commands_of(new).keys()):
        yield f"no longer have {' and '.join(map(repr, dropped))}"
    if new.consistency < old.consistency and not new.HasField("dump"):
        yield f"no longer {'stop' if old.consistency == old.CONSISTENCY_STOP else 'pause'} the tasks that write"
    if _is_tested(old) and not _is_tested(new):
        yield "are no longer tested"
    if old.HasField("restore_after") and not new.HasField("restore_after"):
        yield "are no longer restored automatically when their node is lost"


def _is_tested(policy: BackupPolicy) -> bool:
    return bool(policy.test_schedule) or has_default_tests(policy)


def _redirected(before: View, old: BackupPolicy, after: View, new: BackupPolicy) -> Iterator[str]:
    source, target = target_of(before, old), target_of(after, new)
    if source and target and source.id != target.id and target.spec.min_age_s < source.spec.min_age_s:
        yield f"go to {name_of(target)}, which has a lower minimum age than {name_of(source)}"


def _reach_s(policy: BackupPolicy) -> int:
    """Estimate how far back the backups of a policy reach."""
    gap_s = _longest_gap_s(policy.schedule)
    spans_s = (int(count) * max(gap_s, _PERIODS_S.get(rule.name, 0)) for rule, count in policy.keep.ListFields())
    return max(spans_s, default=gap_s)


@lru_cache(maxsize=256)
def _longest_gap_s(schedule: str) -> int:
    """Estimate the longest time between two backups, from samples of one year."""
    longest_s = sample_s = 0
    while sample_s < 366 * _DAY_S:
        first_s = next_time_s(schedule, "", sample_s, only_utc)
        second_s = next_time_s(schedule, "", first_s, only_utc)
        longest_s = max(longest_s, first_s - sample_s, second_s - first_s)
        sample_s = max(sample_s + _SAMPLE_STEP_S, first_s)
    return longest_s

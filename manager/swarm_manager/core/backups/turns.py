"""Which of the backups that were asked for run now. Several do, so that one that hangs holds up no other.

A target has one limit of connections, as some SFTP servers take only ten. Backups and checks share what is left after
the copy of the state, the images and the test restores, which so never wait behind a dump that hangs.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import name_of
from swarm_api.specs_pb2 import BackupPolicy

from swarm_manager.core.backups.checks import checked_targets
from swarm_manager.core.backups.moments import job_id
from swarm_manager.core.backups.policies import target_of
from swarm_manager.core.state.snapshot import View

# All count for each target, so that a target that hangs holds up no backup to another.
_CONNECTIONS = 10  # runs of restic; a restore waits for none of them
_RESERVED = 1 + 1 + 3  # the most that the state, the images and the tests take
_SHARED = _CONNECTIONS - _RESERVED
_AT_ONCE_ON_A_NODE = 3

Group = Sequence[BackupSeries]


def backups_to_run(view: View, running: Collection[str], locked: Collection[str]) -> dict[str, Group]:
    """Return the series of each job by its id. `locked` has the ids of series whose repository is in other use."""
    asked: dict[str, list[BackupSeries]] = {}
    for series in sorted(filter(job_id, view.backup_series.values()), key=name_of):
        asked.setdefault(job_id(series), []).append(series)
    chosen: dict[str, Group] = {key: group for key, group in asked.items() if key in running}
    # A dump goes first, as its task would take a while to be ready after a stop.
    for group in sorted(asked.values(), key=lambda group: (_is_implied(group), group[0].run.asked_s, _stops(group))):
        must_wait = any(series.id in locked or _awaits_reading(view, series) for series in group)
        if must_wait or not _has_room_on_node(group, chosen.values()):
            continue
        limit = _SHARED - _left_for_others(group)
        if _fits(_connections(view, [group], ()), _connections(view, chosen.values(), locked), limit):
            chosen[job_id(group[0])] = group
    return chosen


def may_check(view: View, series_id: str, backups: Iterable[Group], checked: Iterable[str]) -> bool:
    """Say whether the series' targets have a connection left next to these backups, and the checks of these series."""
    return _fits(_connections(view, (), [series_id]), _connections(view, backups, checked))


def _connections(view: View, backups: Iterable[Group], checked: Iterable[str]) -> Counter[str]:
    """Count what these backups and checks need at most, by the target's id."""
    needed: Counter[str] = Counter()
    for group in backups:
        ids = [target.id for series in group if (target := target_of(view, series.run.policy))]
        is_one_by_one = all(series.run.policy.consistency == BackupPolicy.CONSISTENCY_STOP for series in group)
        needed.update(set(ids) if is_one_by_one else ids)
    for series in filter(None, map(view.backup_series.get, checked)):
        needed.update(target.id for target in checked_targets(view, series))
    return needed


def _fits(needed: Counter[str], used: Counter[str], limit: int = _SHARED) -> bool:
    """Say whether a job may begin. One that needs more than there are runs alone."""
    return all(not used[key] or used[key] + count <= limit for key, count in needed.items())


def _awaits_reading(view: View, series: BackupSeries) -> bool:
    """Say whether a restored cluster still looks for the backups that this one has to be compared with."""
    target = target_of(view, series.run.policy)
    return target is not None and target.is_unread and not target.state.error


def _has_room_on_node(group: Group, others: Collection[Group]) -> bool:
    target = group[0].run.policy.target
    on_node = [other for other in others if other[0].spec.node_id == group[0].spec.node_id]
    to_target = sum(other[0].run.policy.target == target for other in on_node)
    is_full = to_target >= _AT_ONCE_ON_A_NODE - _left_for_others(group)
    return not is_full and not any(_disturbs(group, other) or _disturbs(other, group) for other in on_node)


def _is_implied(group: Group) -> bool:
    return all(series.run.policy.implied for series in group)


def _left_for_others(group: Group) -> int:
    """Return how many places the job must leave. Backups that no file asks for never hold up one that it does."""
    return 1 if _is_implied(group) else 0


def _disturbs(group: Group, other: Group) -> bool:
    """Say whether the first backup stops a task in which the second runs commands, or which it pauses."""
    stopped = {user for series in group for user in series.spec.users} if _stops(group) else set()
    return any(_needs_task(series.run.policy) and stopped.intersection(series.spec.users) for series in other)


def _stops(group: Group) -> bool:
    return any(series.run.policy.consistency == BackupPolicy.CONSISTENCY_STOP for series in group)


def _needs_task(policy: BackupPolicy) -> bool:
    return bool(policy.consistency or policy.dump.command or policy.before.command or policy.after.command)

"""Backups of one moment: data that a service mounts together are stored and kept together.

Those under `stop` or `pause` form one group. Those without a consistency form one for each schedule. It includes a
database, as its files may have to be stored too.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.kinds import name_of
from swarm_api.node_backups_pb2 import StoreSnapshotRequest
from swarm_api.objects_pb2 import Task
from swarm_api.spec.backups import may_add_files, pauses_briefly
from swarm_api.specs_pb2 import BackupPolicy, ServiceSpec

from swarm_manager.core.backups.policies import Covered, covered_copies, with_defaults
from swarm_manager.core.backups.restore_places import mounted_together
from swarm_manager.core.backups.runs import tasks_with
from swarm_manager.core.data.first_starts import is_starting_on_data
from swarm_manager.core.orchestrate.slots.single_runs import way_to_end
from swarm_manager.core.orchestrate.specs.running_one_shots import is_at_work
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def taken_together(copies: Sequence[Covered]) -> list[list[Covered]]:
    """Group the copies that are backed up while the same tasks rest. Each other copy is a group of its own."""
    resting = []
    alone = []
    by_schedule: dict[tuple[str, str], list[Covered]] = {}
    for covered in copies:
        policy = covered.policy
        if policy and policy.consistency:
            resting.append(covered)
        elif policy and (pauses_briefly(policy) or may_add_files(policy)):
            by_schedule.setdefault((policy.schedule, policy.time_zone), []).append(covered)
        else:
            alone.append([covered])
    return alone + [group for alike in (resting, *by_schedule.values()) for group in mounted_together(alike)]


def join_runs(group: Sequence[BackupSeries]) -> None:
    """Make one moment of runs that have just been asked for."""
    if len(group) > 1:
        for series in group:
            series.run.moment_id = group[0].run.id


def job_id(series: BackupSeries) -> str:
    """Return what the runs of one moment share; it is empty for a series without a run."""
    return series.run.moment_id or series.run.id


def resting_tasks(view: View, group: Iterable[BackupSeries]) -> list[Task]:
    """Return the tasks that the runs of these series stop or pause."""
    resting = (series for series in group if series.run.policy.consistency)
    return [task for series in resting for task in tasks_with(view, name_of(series), series.spec.node_id)]


def first_start_in_the_way(view: View, group: Iterable[BackupSeries]) -> str:
    """Say which task the runs must not stop yet, as a sentence without a full stop; empty if there is none."""
    stopping = (series for series in group if series.run.policy.consistency == BackupPolicy.CONSISTENCY_STOP)
    task = next(filter(is_starting_on_data, resting_tasks(view, stopping)), None)
    if task is None:
        return ""
    return f"A task of {task.service_annotations.name} is still starting, and a stop could cut an import short"


def one_shot_in_the_way(view: View, group: Iterable[BackupSeries]) -> str:
    """Say which one-shot has to end before the runs begin, as a sentence without a full stop; empty if none."""
    task = next((task for task in resting_tasks(view, group) if is_at_work(view, task)), None)
    if task is None:
        return ""
    return f"A task of {task.service_annotations.name} uses the data, and has to end first; {way_to_end(task)}"


def in_one_pause(requests: Sequence[StoreSnapshotRequest]) -> StoreSnapshotRequest:
    """Join the requests for a node, so that no task continues between them. A hook that several have runs once."""
    joined = copy_of(requests[0])
    for request in map(copy_of, requests[1:]):
        for field in ("before", "after", "pause_task_ids", "writer_task_ids"):
            known = getattr(joined, field)
            known.extend([item for item in getattr(request, field) if item not in known])
            del getattr(request, field)[:]
        joined.together.append(request)
    return joined


def keep_whole_moments(view: View, group: Sequence[BackupSeries]) -> None:
    """Take back what has expired since `view` if another of these series keeps its backup of the same moment."""
    kept = {record.moment_id for series in group for record in series.records} - {""}
    for series in group:
        needed = [record for record in view.backup_series[series.id].records if record.moment_id in kept]
        for record in needed:
            if record in series.expired:
                series.expired.remove(record)
                series.records.insert(_place_of(record, series), record)


def series_of_moment(view: View, record: BackupRecord) -> list[BackupSeries]:
    """Return the series with a backup of the record's moment; none for a backup that was taken alone."""
    candidates = sorted(view.backup_series.values(), key=name_of) if record.moment_id else []
    return [series for series in candidates if any(other.moment_id == record.moment_id for other in series.records)]


def latest_whole(view: View, records: Sequence[BackupRecord]) -> BackupRecord:
    """Return the latest of these backups, or an earlier moment if the target has lost the rest of its own."""
    if not records[-1].moment_id:
        return records[-1]
    broken = {record.moment_id for series in view.backup_series.values() for record in series.lost}
    unbroken = (record for record in reversed(records) if record.moment_id not in broken)
    whole = (record for record in unbroken if len(series_of_moment(view, record)) > 1)
    return next(whole, records[-1])


def skipped_moments(series: BackupSeries, chosen: BackupRecord, at_s: int) -> Iterator[str]:
    """Warn if a restore that names no snapshot passes over a good one, to get a whole moment."""
    good = [record for record in series.records if not record.doubts and (not at_s or record.taken_s <= at_s)]
    if chosen in good[:-1]:
        yield (
            f"The newer snapshot {good[-1].snapshot_id} of {name_of(series)} has no matching backup of the other "
            "data, and is restored only if you name it."
        )


def mismatch_warnings(view: View, restored: Mapping[str, BackupRecord]) -> Iterator[str]:
    """Warn of data that belong together and do not get one moment. `restored` has each backup by its series' id."""
    for taken in taken_together(covered_copies(view)):
        group = [covered for covered in taken if not _goes_by_dumps(covered, restored)]
        records = [restored.get(covered.series.id) if covered.series else None for covered in group]
        moments = {record.moment_id if record else "" for record in records}
        if len(group) > 1 and any(records) and (len(moments) > 1 or "" in moments):
            names = " and ".join(sorted(name_of(covered.volume) for covered in group))
            yield f"{names} may not match after this restore, as it does not give them backups of one moment."


def _goes_by_dumps(covered: Covered, restored: Mapping[str, BackupRecord]) -> bool:
    record = restored.get(covered.series.id) if covered.series else None
    return record.is_dump if record else bool(covered.policy and covered.policy.database)


def moment_warnings(view: View, spec: ServiceSpec) -> Iterator[str]:
    """Warn if data that are backed up together have different schedules."""
    policies = {backup.path: with_defaults(view, backup.policy) for backup in spec.backups}
    resting = {path: policy for path, policy in policies.items() if policy.consistency and not policy.disabled}
    if len({(policy.schedule, policy.time_zone) for policy in resting.values()}) > 1:
        yield (
            f"{' and '.join(sorted(resting))} in service {spec.annotations.name} are backed up together whenever one "
            "of them is due, and 'last' in 'keep' counts all those backups; give them the same schedule."
        )


def _place_of(record: BackupRecord, series: BackupSeries) -> int:
    """Return the record's index by its age. The latest one stays the last, also within one second."""
    return sum(other.taken_s <= record.taken_s for other in series.records[:-1])

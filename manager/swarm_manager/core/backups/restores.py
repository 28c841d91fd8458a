"""A restore from a target as changes to the state. `leader/restore_job.py` does the work in between.

Theory of operation
    STOPPING -> COPYING -> (LOADING ->) DONE, or from any of these to FAILED.

    Data that tasks mount together share one restore. One commit makes them all the volumes' copies, after the node has
    all files and has read each dump. Until then the tasks wait for the old copies, which win if they come back: they
    are newer than any backup. From then on these are given up, and stay on their disk.

    The node loads a dump while COPYING, in a container that no client reaches (`loaders.py`), so its result is files
    like any other. After files, LOADING only waits for the service to start (`restarts.py`). A load that needs the
    running task happens in LOADING: its copy begins empty or stays as it is.

    A restore belongs to the series of the data that it replaces, also if it reads another's backup
    (`foreign_restores.py`). One into a new volume belongs to the series that it reads.
"""

import enum
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from shlex import quote

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Node, Volume
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.modes import is_scaled_to_zero, is_stopped
from swarm_api.states import has_options, is_folder
from swarm_api.types_pb2 import NODE_STATE_DISCONNECTED, NODE_STATE_DOWN, Remedy

from swarm_manager.core.backups.anonymous import origin_of
from swarm_manager.core.backups.databases import loaded_dump
from swarm_manager.core.backups.doubts import has_lost_newer
from swarm_manager.core.backups.inner_volumes import inner_volumes
from swarm_manager.core.backups.loaders import (
    is_made_by_load,
    loader_for,
    loads_live,
    restore_loader,
    restored_hostnames,
    with_database,
)
from swarm_manager.core.backups.moments import latest_whole
from swarm_manager.core.backups.policies import Covered, copy_of_series, is_restoring
from swarm_manager.core.backups.restore_places import RestoreError, is_away, left_files
from swarm_manager.core.data.copies import Copy, copy_on, note_given_up, place_of
from swarm_manager.core.data.folders import is_used_elsewhere
from swarm_manager.core.data.volume_work import Work, stopped_for, why_held, work_on
from swarm_manager.core.orchestrate.volumes.lost_copies import restored
from swarm_manager.core.schedule.copy_backups import has_backup
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

STOP_REASON = Work.RESTORE


class Pick(enum.Enum):
    """Which backup a restore takes if it names none."""

    UNDISPUTED = enum.auto()  # the latest if it is good, and else none
    LAST_GOOD = enum.auto()


def record_at(
    view: View, series: BackupSeries, at_s: int = 0, snapshot_id: str = "", pick: Pick = Pick.LAST_GOOD
) -> BackupRecord:
    """Return the named backup, or else the pick among those up to a time, or among all; else raise RestoreError."""
    records = [record for record in series.records if record.target_id in view.backup_targets]
    if not records:
        raise RestoreError(f"No target of this cluster has a complete backup of {name_of(series)}.")
    if snapshot_id:
        return _named_record(view, series, records, snapshot_id)
    in_time = [record for record in records if not at_s or record.taken_s <= at_s]
    if not in_time:
        raise RestoreError(f"The oldest backup of {name_of(series)} is of {_time(records[0])}; give a later time.")
    good = [record for record in in_time if not record.doubts]
    if not good:
        command = f"swarm-cli backups restore {quote(name_of(series))} --snapshot {in_time[-1].snapshot_id}"
        subject = f"There are only doubtful backups of {name_of(series)}{' up to that time' if at_s else ''}"
        raise RestoreError(f"{subject}; to use the latest anyway, run '{command}'.")
    chosen = latest_whole(view, good)
    if pick is Pick.UNDISPUTED:
        _refuse_passing_over(series, chosen, in_time[-1], at_s)
    return chosen


def _refuse_passing_over(series: BackupSeries, chosen: BackupRecord, latest: BackupRecord, at_s: int) -> None:
    """Raise RestoreError if a newer backup was taken. Only the user knows whether its data can be done without."""
    subject = f"The latest backup of {name_of(series)}{' up to that time' if at_s else ''}"
    if chosen != latest:
        fault = "is doubtful" if latest.doubts else "has no matching backup of the other data"
        choice = f"restore it with --snapshot {latest.snapshot_id}, or that of {_time(chosen)} with --last-good"
        raise RestoreError(" ".join([f"{subject} {fault}; {choice}.", *latest.doubts]))
    if has_lost_newer(series, chosen, at_s):
        choice = f"restore that of {_time(chosen)} with --last-good, or with --snapshot {chosen.snapshot_id}"
        raise RestoreError(f"{subject} is missing or damaged in its target; {choice}.")


def _time(record: BackupRecord) -> str:
    return f"{datetime.fromtimestamp(record.taken_s, UTC):%Y-%m-%dT%H:%M:%SZ}"


def _named_record(view: View, series: BackupSeries, records: list[BackupRecord], snapshot_id: str) -> BackupRecord:
    """Return the record of a snapshot, or the one that was taken together with it."""
    everything = (record for other in view.backup_series.values() for record in other.records)
    moments = {record.moment_id for record in everything if record.snapshot_id == snapshot_id} - {""}
    for record in records:
        if record.snapshot_id == snapshot_id or record.moment_id in moments:
            return record
    listing = f"swarm-cli backups ls {quote(name_of(series))}"
    raise RestoreError(
        f"The backups of {name_of(series)} have no snapshot {snapshot_id[:64]!r}; '{listing}' lists them."
    )


def begin(
    view: View, covered: Covered, asked: BackupRestore, at_s: int = 0, pick: Pick = Pick.UNDISPUTED
) -> BackupSeries:
    """Return the series with a restore over this copy, which has no node if it is new; else raise RestoreError."""
    series, copy, name = copy_of(covered.series or BackupSeries()), covered.copy, name_of(covered.volume)
    record = record_at(view, view.backup_series.get(asked.from_series_id, series), at_s, asked.snapshot_id, pick)
    was_lost = bool(copy.node_id) and is_away(view, copy)
    if why := why_held(view, covered.volume, [asked.node_id]):
        raise RestoreError(why)
    if copy.node_id not in ("", asked.node_id) and not was_lost:
        raise RestoreError(f"The data of {name} are on {place_of(view, copy)}; restore there, or under a new name.")
    if covered.is_replicated:
        _require_replicas(covered, record, was_lost)
    restore = series.restore
    has_own_files = left_files(covered) and restore.node_id == asked.node_id
    follows_failed_load = lacks_dump(series)
    restore.CopyFrom(asked)
    restore.live |= covered.is_replicated  # other files under one replica would never reach the rest
    restore.follows_failed_load = follows_failed_load
    restore.message = "Waiting for its turn."
    restore.epoch = view.cluster.restoration.epoch if view.cluster else 0
    restore.phase, restore.snapshot_id, restore.volume = BackupRestore.PHASE_STOPPING, record.snapshot_id, name
    restore.source_node_id, restore.source_node_name, restore.was_lost = copy.node_id, place_of(view, copy), was_lost
    restore.replace |= has_own_files or (copy.node_id == asked.node_id and not was_lost)
    restore.loads = loaded_dump(series, record) is not None
    if restore.loads and record.database:
        restore.database = record.database
    if restore.loads and name != name_of(series):
        _require_loader_of_new_volume(view, series, record)
        restore.is_isolated = True
    elif restore.loads and not restore.live:
        loadable = with_database(view, covered, restore.database)
        restore.is_isolated = loader_for(view, loadable, asked.node_id) is not None
    restore.is_written = has_own_files and not loads_live(restore)
    if loads_live(restore):
        _require_loader(view, covered)
    check(view, restore)
    return series


def download_of(series: BackupSeries, record: BackupRecord) -> Remedy:
    """Return the advice to save a dump as it is stored."""
    command = f"swarm-cli backups get {quote(name_of(series))} dump --raw --snapshot {record.snapshot_id}"
    return Remedy(action="Download the dump, and load it by hand.", cli=f"get the file with '{command}'")


def _require_loader_of_new_volume(view: View, series: BackupSeries, record: BackupRecord) -> None:
    """A volume with the dump as a file would look restored, and its service would start empty."""
    covered = copy_of_series(view, series)
    if cluster_version(view.cluster) < Release(0, 8):  # a leader of 0.7 would load it into the old volume
        why = "which is loaded into a new volume only after 'swarm-cli cluster finalize'"
    elif covered is None or not covered.service:
        why = "and no service has that volume to load it, until you deploy its stack"
    elif not (record.database or (covered.policy and covered.policy.load.command)):
        why = "and its service has no 'database' or 'load' in x-backup now"
    elif series.restore.live or covered.is_replicated or restore_loader(view, series) is None:
        why = "whose load needs a running task, and no task has the new volume"
    elif any(volume.anonymous.heir for volume in inner_volumes(view, covered.volume)):
        why = "whose data also go to an anonymous volume inside that mount"
    else:
        return
    raise RestoreError(f"The backup of {name_of(series)} is a dump, {why}", download_of(series, record))


def needs_no_restore(view: View, covered: Covered) -> bool:
    """Say whether these lost data have no backup of their own, and come back with the dump of the mount around them."""
    has_own_backup = covered.series is not None and has_backup(view, covered.series)
    return not has_own_backup and is_made_by_load(view, covered.volume, covered.copy.node_id)


def refuse_second(group: Sequence[Covered]) -> None:
    """Raise RestoreError if one of the copies is being restored."""
    for covered in group:
        if covered.series and is_restoring(covered.series):
            name = name_of(covered.series)
            cancel = f"swarm-cli backups cancel {quote(name)}"
            raise RestoreError(f"A restore of {name} is under way; wait, or end that with '{cancel}'.")


def _require_replicas(covered: Covered, record: BackupRecord, was_lost: bool) -> None:
    name = name_of(covered.volume)
    if not record.is_dump:
        raise RestoreError(
            f"This backup of {name} has one replica's files; choose a dump, or restore under a new name."
        )
    if was_lost:
        raise RestoreError(
            f"No replica of {name} is left to load the dump; bring one back, or remove the stack with its volumes, "
            "deploy it empty and restore again."
        )


def _require_loader(view: View, covered: Covered) -> None:
    subject, service = f"The backup of {name_of(covered.volume)} is a dump", view.named(SERVICE, covered.service)
    if covered.volume.data and not covered.copy.node_id:
        raise RestoreError(f"{subject}, and no task has got the new volume yet; see what its service waits for.")
    if service is None or covered.policy is None or not covered.policy.load.command:
        needed = "stack first" if service is None else "service with 'database' or 'load' in x-backup"
        remedy = Remedy(
            action=f"Deploy its {needed}, or download the dump.",
            cli=f"deploy its {needed}, or get the file with 'swarm-cli backups get'",
        )
        raise RestoreError(subject, remedy)
    if covered.policy.database:
        raise RestoreError(
            f"{subject} that replaces the whole database, so no running task can load it; "
            "restore it with the service stopped, which is the default."
        )
    if is_stopped(service.spec) or is_scaled_to_zero(service.spec):
        raise RestoreError(f"{subject}, which a running task has to load; start the service {covered.service}.")


def check(view: View, restore: BackupRestore) -> None:
    """Raise RestoreError if the restore must not go on."""
    name, volume = restore.volume, view.named(VOLUME, restore.volume) or Volume()
    if view.cluster and restore.epoch != view.cluster.restoration.epoch:  # it may have ended long ago
        raise RestoreError("The cluster's state was restored meanwhile; look at the data before you restore again.")
    if view.node_is_gone(restore.node_id):
        raise RestoreError(f"Node {view.name_of_node(restore.node_id)} went down during the restore; restore again.")
    if work_on(view, volume) in (Work.MOVE, Work.REMOVAL):  # an earlier release may have let it begin
        raise RestoreError(why_held(view, volume))
    if stops_tasks(restore) and is_used_elsewhere(view, volume, restore.node_id):
        raise RestoreError(f"Tasks on other nodes write the shared folder {name}; stop their services first.")
    if has_options(volume):
        raise RestoreError(f"Volume {name} has a driver or options; restore it under a new name.")
    if restore.phase == BackupRestore.PHASE_LOADING or restore.source_node_id == restore.node_id:
        return
    old = copy_on(volume, restore.source_node_id)
    if old is not None and not is_away(view, old):
        raise RestoreError(f"Node {place_of(view, old)} is back with the newer data of {name}, which stay in use.")
    if copy_on(volume, restore.node_id) or (old is None and (restore.source_node_id or volume.data)):
        raise RestoreError(f"By now, {name} has other data; look at them, or restore it under a new name.")


def placed(view: View, series: BackupSeries, fresh_id: str, now: Timestamp) -> Volume | None:
    """Return the volume with what the restore wrote as its copy; None if its record does not change."""
    restore, is_own = series.restore, series.restore.volume == name_of(series)
    volume = view.named(VOLUME, restore.volume)
    if volume is None:
        volume = Volume(id=fresh_id)
        volume.spec.annotations.name = restore.volume
        volume.spec.annotations.labels.update(series.spec.annotations.labels if is_own else {})
        if is_own and series.spec.anonymous_target:
            volume.anonymous.CopyFrom(origin_of(view, series))
    old = copy_on(volume, restore.source_node_id)
    if (is_folder(volume) and old is None) or (loads_live(restore) and not restore.was_lost):
        return None
    changed = restored(volume, restore.node_id, restore.source_node_id, now)
    note_given_up(view, changed, old)
    if changed.stopped_for.get(restore.node_id) == STOP_REASON:
        del changed.stopped_for[restore.node_id]
    copy = next(copy for copy in changed.data if copy.node_id == restore.node_id)
    if is_own and old is None:
        copy.users.extend(series.spec.users)
    if hostnames := restored_hostnames(series):
        copy.hostnames.clear()
        copy.hostnames.update(hostnames)
        copy.has_restored_hostnames = True
    if loads_live(restore):
        copy.state = Copy.STATE_PLANNED
    return changed


def end(restore: BackupRestore, now_s: int, why: str = "") -> None:
    """End the restore; with a reason, as failed."""
    restore.phase = BackupRestore.PHASE_FAILED if why else BackupRestore.PHASE_DONE
    restore.message, restore.ended_s = why[:MAX_PROBLEM_LENGTH], now_s


def lacks_dump(series: BackupSeries) -> bool:
    """Say whether a load failed since the latest backup, so that the service may have a part of its data or none."""
    restore = series.restore
    if is_restoring(series):
        return restore.follows_failed_load and restore.volume != name_of(series)
    is_latest = all(record.taken_s < restore.ended_s for record in series.records if not record.doubts)
    was_begun = restore.follows_failed_load or (loads_live(restore) and restore.is_written)
    went_elsewhere = restore.phase == BackupRestore.PHASE_DONE and restore.volume != name_of(series)
    if went_elsewhere:
        return restore.follows_failed_load and not restore.source_node_id and is_latest
    return was_begun and restore.phase == BackupRestore.PHASE_FAILED and is_latest


def stops_tasks(restore: BackupRestore) -> bool:
    """Say whether no task may have the data on the restore's node."""
    return not loads_live(restore) and restore.phase in (BackupRestore.PHASE_STOPPING, BackupRestore.PHASE_COPYING)


def nodes_given_up(view: View, now: Timestamp) -> Iterator[Node]:
    """Yield the nodes that a restored cluster still waits for although their data are being restored, as down."""
    restores = (series.restore for series in view.backup_series.values() if is_restoring(series))
    epoch = view.cluster.restoration.epoch if view.cluster else 0
    node_ids = {restore.source_node_id for restore in restores if restore.epoch == epoch}
    for node in (copy_of(view.nodes[node_id]) for node_id in sorted(node_ids) if node_id in view.nodes):
        if node.status.state == NODE_STATE_DISCONNECTED:
            node.status.state = NODE_STATE_DOWN
            node.status.since.CopyFrom(now)
            yield node


def with_stops(view: View) -> Iterator[Volume]:
    """Yield the volumes that change so that just the data which restores write are closed to tasks."""
    restores = filter(stops_tasks, (series.restore for series in view.backup_series.values()))
    copies = {(name, restore.node_id) for restore in restores for name in (restore.volume, *restore.companions)}
    return stopped_for(view, Work.RESTORE, copies)

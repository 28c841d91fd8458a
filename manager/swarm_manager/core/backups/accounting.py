"""What a restore of lost data says of those that it does not restore."""

import shlex
from collections.abc import Iterable, Iterator

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.backup_restores_pb2 import RestoreBackupsResponse
from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Task
from swarm_api.spec._mount_kinds import MountKind, kind_of
from swarm_api.states import is_wanted
from swarm_api.text._quoting import shell_word

from swarm_manager.core.backups.doubts import follow_copy, has_other_data
from swarm_manager.core.backups.policies import Covered, covered_copies, is_restoring, series_named
from swarm_manager.core.backups.replicas import is_recreated
from swarm_manager.core.data.claims import services_of
from swarm_manager.core.data.copies import Copy, place_of
from swarm_manager.core.data.folders import folder_copies
from swarm_manager.core.data.volumes import needed_copies
from swarm_manager.core.schedule.copy_backups import has_backup, last_good
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns


def account_for(view: View, others: Iterable[BackupSeries]) -> RestoreBackupsResponse:
    """Return a sentence on each series. It is a refusal if the data were lost, and a warning if they were removed."""
    reply = RestoreBackupsResponse()
    copies = {covered.series.id: covered for covered in covered_copies(view) if covered.series}
    for series in sorted((copy_of(series) for series in others if has_backup(view, series)), key=name_of):
        name, covered = name_of(series), copies.get(series.id)
        if covered is not None and series.baseline.HasField("copy"):
            follow_copy(series, covered.copy, covered.mark)  # the leader's loop may not have seen the latest restore
        record = last_good(view, series) or series.records[-1]
        backup = f"its backup of {Timestamp(seconds=record.taken_s).ToJsonString()}"
        if is_restoring(series):
            reply.warnings.append(f"A restore of {name} is under way; 'swarm-cli backups ls' shows how it goes.")
        elif covered is None:
            is_lost = _spans_restoration(view, record, series.meta.created_at)
            why = "is newer than the cluster's state" if is_lost else "was removed, or has no data yet"
            sentences = reply.refusals if is_lost else reply.warnings
            sentences.append(
                f"{name} {why}, so {backup} is left out; if you need it, deploy its service and run "
                f"'{restore_command(view, series)}'."
            )
        elif not covered.is_replicated and _began_later(view, series, covered.copy, record):
            sentences = reply.refusals if _spans_restoration(view, record, covered.copy.created_at) else reply.warnings
            sentences.append(
                f"{name} began empty on {place_of(view, covered.copy)} after {backup}; to replace these data, run "
                f"'{restore_command(view, series)}'."
            )
        elif has_other_data(series, covered.mark):
            reply.warnings.append(
                f"{name} on {place_of(view, covered.copy)} has older or other data than {backup}; to replace them, run "
                f"'{restore_command(view, series)}'."
            )
        else:
            reply.in_place.append(f"{name} is in place on {place_of(view, covered.copy)}.")
    return reply


def without_backup(view: View, covered: Covered) -> RestoreBackupsResponse:
    """Say that lost data have no backup. It is a refusal if they were to have one, or a task waits for the user."""
    name, place = name_of(covered.volume), place_of(view, covered.copy)
    lack = f"{name} on {place} has no backup."
    waiting = [task for task in view.tasks.values() if is_wanted(task) and _needs(view, task, covered)]
    if not all(is_recreated(view, task, name, covered.copy) for task in waiting):
        give_up = f"swarm-cli volume rm --force --node {place} {shell_word(name)}"
        refusal = f"{lack} Its tasks wait until it is back, or until you give it up with '{give_up}'."
        return RestoreBackupsResponse(refusals=[refusal])
    if waiting:
        sentence = f"{lack} Its replica starts empty on another node by itself, after its x-recreate-after."
    else:
        sentence = f"{lack} No task waits for it."
    reply = RestoreBackupsResponse()
    sentences = reply.refusals if covered.policy else reply.warnings
    sentences.append(sentence)
    return reply


def _needs(view: View, task: Task, covered: Covered) -> bool:
    if covered.volume.HasField("anonymous"):  # the image's own volumes are not among the mounts
        return task.service_annotations.name in services_of(covered.copy)
    for mount in task.spec.container.mounts:
        is_volume = kind_of(mount) is MountKind.VOLUME
        needed = needed_copies(view, task, mount) if is_volume else folder_copies(view, task, mount)
        if any(name == name_of(covered.volume) and copy.node_id == covered.copy.node_id for name, copy in needed):
            return True
    return False


def unread_targets(view: View) -> Iterator[str]:
    """Yield a sentence for each target in which a restored cluster has failed to look for newer backups."""
    for target in view.backup_targets.values():
        if target.is_unread and target.state.error:
            yield (
                f"The target {name_of(target)} may have newer backups, and cannot be read. "
                f"'swarm-cli backups target sync {name_of(target)}' tries again, and says why."
            )


def _began_later(view: View, series: BackupSeries, copy: Copy, record: BackupRecord) -> bool:
    restore, filled_s = series.restore, record.ended_s
    if restore.phase == BackupRestore.PHASE_DONE and restore.volume == name_of(series):
        filled_s = max(filled_s, restore.ended_s)
    is_baseline = series.baseline.copy.created_ns == ns(copy.created_at)
    return not is_baseline and _wall_s(view, copy.created_at) > filled_s


def _spans_restoration(view: View, record: BackupRecord, later: Timestamp) -> bool:
    """Say whether the cluster was restored between a backup and a later time."""
    if view.cluster is None or not view.cluster.restoration.HasField("taken_at"):
        return False
    return record.taken_s <= _wall_s(view, view.cluster.restoration.restored_at) <= _wall_s(view, later)


def _wall_s(view: View, moment: Timestamp) -> int:
    return (ns(moment) + view.wall_ahead_ns) // SECOND_NS


def restore_command(view: View, series: BackupSeries) -> str:
    """Return the command that replaces the data of a series with its latest backup."""
    command = f"swarm-cli backups restore {shlex.quote(name_of(series))}"
    is_unique = len(series_named(view, name_of(series))) == 1
    return command if is_unique else f"{command} --from-node {series.spec.node_name}"

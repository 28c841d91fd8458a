"""Reads the facts that release 0.4 and earlier stored or sent only as sentences.

Decisions read fields. This is the manager's one place that also knows wording: that of releases, which never changes.
A leader of 0.4 reads these sentences too, so do not reword today's messages while it may share a cluster with this one.
"""

from swarm_api.backup_restore_state_pb2 import BackupRestore, BackupTest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.dispatcher_pb2 import TunnelStatus
from swarm_api.objects_pb2 import NodeStatus
from swarm_api.types_pb2 import ERROR_REASON_BACKUP_DAMAGED, ERROR_REASON_LOG_REMOVED, ErrorReason

HELD_IN_0_4 = "It fell silent with many others, so its tasks are replaced slowly."
_CANCELLED_IN_0_4 = "It was cancelled."
_DAMAGE_IN_0_4 = ("The backup is damaged in the target", "The repository has vanished from its target")
_LOG_REMOVED_IN_0_4 = "was removed, and its log with it."


def is_marked_held(status: NodeStatus) -> bool:
    """Say whether the node fell silent with many others."""
    return status.is_held or status.message == HELD_IN_0_4


def is_cancelled_restore(restore: BackupRestore) -> bool:
    """Say whether a user ended the restore."""
    return restore.was_cancelled or restore.message == _CANCELLED_IN_0_4


def is_cancelled_test(test: BackupTest) -> bool:
    """Say whether a user ended the latest test. A leader of 0.4 leaves `cancelled_s` when it ends a later one."""
    return 0 < test.cancelled_s == test.ended_s or test.error == _CANCELLED_IN_0_4


def backup_met_damage(series: BackupSeries) -> bool:
    """Say whether the latest backup failed on a damaged or vanished repository."""
    return series.last.met_damage or _tells_of_damage(series.last.error)


def prune_met_damage(series: BackupSeries) -> bool:
    """Say whether expired backups stay because their repository is damaged or has vanished."""
    return bool(series.prune_error) and (series.prune_met_damage or _tells_of_damage(series.prune_error))


def reason_of(status: TunnelStatus) -> ErrorReason.ValueType:
    """Return why a call to a node has failed."""
    if status.reason:
        return status.reason
    if status.text.endswith(_LOG_REMOVED_IN_0_4):
        return ERROR_REASON_LOG_REMOVED
    return ERROR_REASON_BACKUP_DAMAGED if _tells_of_damage(status.text) else status.reason


def _tells_of_damage(error: str) -> bool:
    return any(sentence in error for sentence in _DAMAGE_IN_0_4)

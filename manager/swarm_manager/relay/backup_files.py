"""Decides which backup a user reads single files from, and which node reads it."""

from typing import NamedTuple

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.node_backups_pb2 import ReadSnapshotRequest, StoredSnapshot
from swarm_api.releases import Release, cluster_version
from swarm_api.types_pb2 import Remedy
from swarm_api.volumes_pb2 import ReadBackupRequest

from swarm_manager.control.backup_repositories import node_repository
from swarm_manager.core.backups.databases import dump_stored_with
from swarm_manager.core.backups.doubts import restore_warnings
from swarm_manager.core.backups.restore_places import RestoreError, is_up
from swarm_manager.core.backups.restores import record_at
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, RefusedError


class Reading(NamedTuple):
    """A backup, and the call that reads it."""

    record: BackupRecord
    node_id: str
    request: ReadSnapshotRequest
    warnings: list[str]


def plan_reading(view: View, series: BackupSeries, request: ReadBackupRequest, manager_id: str) -> Reading:
    """Choose the data's node if it is up, and else this manager's: no other may get the repository's password."""
    names = [name for name in request.path.split(b"/") if name not in (b"", b".")]
    if b".." in names:
        raise BadRequestError("A path in a backup cannot have '..'; give it from the top of the volume.")
    try:
        record = record_at(view, series, request.at_s, request.snapshot_id)
    except RestoreError as error:
        raise RefusedError(str(error)) from error
    if names == [b"dump"] or request.database:
        record = dump_stored_with(series, record) or record
    for_node = ReadSnapshotRequest(
        repository=node_repository(view.backup_targets[record.target_id], series.spec.repository),
        snapshot=StoredSnapshot(id=record.snapshot_id, size_bytes=record.size_bytes, is_dump=record.is_dump),
        taken_s=record.taken_s,
        path=b"/".join(names),
        without_data=request.without_data,
    )
    if _gives_one_database(view, record, request):
        for_node.database = request.database
    elif request.database:
        remedy = Remedy(action="Name no database.", cli="leave out --database")
        raise BadRequestError("a database can be named only to get it from a dump, and not raw", remedy)
    node_id = series.spec.node_id if is_up(view, series.spec.node_id) else manager_id
    until_s = record.taken_s if request.snapshot_id else request.at_s
    warnings = [] if record.doubts else list(restore_warnings(series, record, until_s))  # the record has its doubts
    return Reading(record, node_id, for_node, warnings)


def _gives_one_database(view: View, record: BackupRecord, request: ReadBackupRequest) -> bool:
    """The dump of a server drops its databases wherever it is loaded. A node of 0.7 can give nothing else."""
    is_finalized = cluster_version(view.cluster) >= Release(0, 8)
    return is_finalized and record.is_dump and not (request.raw or request.without_data)

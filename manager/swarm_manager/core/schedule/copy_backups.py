"""Which recorded backups belong to which copy of a volume or folder."""

from collections.abc import Iterable

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.objects_pb2 import Volume
from swarm_api.states import is_folder

from swarm_manager.core.data.claims import (
    services_of,
)
from swarm_manager.core.state.snapshot import View


def has_backup(view: View, series: BackupSeries) -> bool:
    """Say whether a target of the cluster has a backup of the series."""
    return any(record.target_id in view.backup_targets for record in series.records)


def last_good(view: View, series: BackupSeries) -> BackupRecord | None:
    """Return the latest backup that is not doubtful, and is on a target of the cluster."""
    stored = (record for record in reversed(series.records) if record.target_id in view.backup_targets)
    return next((record for record in stored if not record.doubts), None)


def series_of_copies(volume: Volume, candidates: Iterable[BackupSeries]) -> dict[str, BackupSeries]:
    """Return the series of each copy by its node: the one last seen there, else one that its slots had elsewhere."""
    copies = {copy.node_id: copy for copy in volume.data}
    matched: dict[str, BackupSeries] = {}
    # A request for the first backup and the leader's loop can each make a series at once. The one with the work counts.
    newest_first = sorted(candidates, key=lambda series: (_is_unused(series), -series.since_s, series.id))
    for series in sorted(newest_first, key=lambda series: series.spec.node_id not in copies):
        if series.spec.node_id in copies:
            fitting = [copies[series.spec.node_id]]
        else:
            users = set(series.spec.users)
            fitting = [copy for copy in volume.data if not users or users.intersection(copy.users)]
        for copy in fitting:
            # A path may pass to another namespace, whose data the former owner must not get.
            is_own = not is_folder(volume) or series.spec.owner in services_of(copy)
            if is_own and copy.node_id not in matched:
                matched[copy.node_id] = series
                break
    return matched


def _is_unused(series: BackupSeries) -> bool:
    return not (series.records or series.run.id or series.last.run_id)

"""What is known of a copy and its writers when a backup begins."""

from collections.abc import Iterator

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec.modes import is_job
from swarm_api.types_pb2 import TASK_STATE_REJECTED

from swarm_manager.core.backups.restores import lacks_dump
from swarm_manager.core.backups.store_request import ready_copy
from swarm_manager.core.data.claims import services_of
from swarm_manager.core.data.mounts import local_data
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.overview.tasks import TaskJudge
from swarm_manager.core.state.snapshot import View


def source_of(view: View, series: BackupSeries, now_ns: int) -> BackupRecord:
    """Begin the record of the series' run with its copy and the doubts so far, or raise BackupError.

    Call it before tasks are stopped for the backup, which hides that they were failing.
    """
    covered = ready_copy(view, series)
    record = BackupRecord(copy=covered.mark)
    services = filter(None, (view.named(SERVICE, name) for name in services_of(covered.copy)))
    lasting = (service for service in services if not is_job(service.spec))
    if failing := [service for service in lasting if name_of(series) in _failing_data(view, service, series, now_ns)]:
        record.doubts.append(f"Service {name_of(failing[0])} was failing.")
    if lacks_dump(series):
        record.doubts.append("It follows a restore whose load failed.")
    return record


def _failing_data(view: View, service: Service, series: BackupSeries, now_ns: int) -> Iterator[str]:
    """Name the data on the series' node with which tasks of the service keep failing."""
    node = view.nodes[series.spec.node_id]
    judge = TaskJudge(view, service, progress(view, service.id, now_ns), now_ns)
    for task in filter(judge.is_shown, view.tasks_of_service(service.id).values()):
        judge.row(task)
    for trouble in judge.troubles:
        for attempt in trouble.attempts:
            if attempt.node_id == node.id and attempt.status.state != TASK_STATE_REJECTED:  # that one never ran
                yield from local_data(attempt, node)

"""What happens to services: changes of their specs, updates, scheduled runs."""

from collections.abc import Iterator

from swarm_api.events_pb2 import ClusterEvent
from swarm_api.objects_pb2 import ScheduledRun, Service, UpdateStatus
from swarm_api.spec.field_diff import changed_fields, differences
from swarm_api.types_pb2 import TASK_STATE_FAILED

from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

_UPDATES = {
    UpdateStatus.STATE_UPDATING: "update-start",
    UpdateStatus.STATE_PAUSED: "update-pause",
    UpdateStatus.STATE_COMPLETED: "update-complete",
    UpdateStatus.STATE_ROLLBACK_STARTED: "rollback-start",
    UpdateStatus.STATE_ROLLBACK_PAUSED: "rollback-pause",
    UpdateStatus.STATE_ROLLBACK_COMPLETED: "rollback-complete",
    UpdateStatus.STATE_CANARY: "canary",
}
_RUNS = {
    ScheduledRun.OUTCOME_RUNNING: "run-start",
    ScheduledRun.OUTCOME_COMPLETED: "run-complete",
    ScheduledRun.OUTCOME_FAILED: "run-fail",
    ScheduledRun.OUTCOME_REPLACED: "run-replace",
    ScheduledRun.OUTCOME_SKIPPED: "run-skip",
}
_AFTER_FAILURES = frozenset({"update-pause", "rollback-start", "rollback-pause"})
_REPLICAS = "replicated.replicas"


def events_of_service(view: View, old: Service | None, new: Service) -> Iterator[ClusterEvent]:
    """What the change of a service means."""
    if old is None:
        yield ClusterEvent(action="create", by=new.spec_changed_by)
        return
    if new.spec != old.spec:
        yield _new_spec(old, new)
    update = new.update_status
    if update.state != old.update_status.state and update.state in _UPDATES:
        is_news = update.state not in (UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_COMPLETED)
        event = ClusterEvent(action=_UPDATES[update.state], reason=update.message.rstrip(".") if is_news else "")
        if event.action in _AFTER_FAILURES:
            event.log_task_id = _last_crash(view, new, ns(old.update_status.started_at))
        yield event
    yield from _runs(view, old, new)


def _new_spec(old: Service, new: Service) -> ClusterEvent:
    if [found.path for found in differences(old.spec, new.spec)] == [_REPLICAS]:
        before, after = old.spec.replicated.replicas, new.spec.replicated.replicas
        if new.autoscaled.number > old.autoscaled.number:
            reason = f"from {before} to {after}: {new.autoscaled.cause}"
            return ClusterEvent(action="scale", reason=reason, by="autoscaling")
        return ClusterEvent(action="scale", reason=f"from {before} to {after}", by=new.spec_changed_by)
    return ClusterEvent(action="update", reason=changed_fields(old.spec, new.spec), by=new.spec_changed_by)


def _runs(view: View, old: Service, new: Service) -> Iterator[ClusterEvent]:
    """The runs that began, ended or were skipped; a run is known by the time it was scheduled for."""
    if new.schedule_status == old.schedule_status:
        return
    known = {run.scheduled_at.ToNanoseconds(): run.outcome for run in old.schedule_status.runs}
    for run in reversed(new.schedule_status.runs):
        if known.get(run.scheduled_at.ToNanoseconds()) != run.outcome and run.outcome in _RUNS:
            event = ClusterEvent(action=_RUNS[run.outcome], reason=run.message.rstrip("."))
            if run.outcome == ScheduledRun.OUTCOME_FAILED:
                event.log_task_id = _last_crash(view, new, ns(run.started_at))
            yield event


def _last_crash(view: View, service: Service, since_ns: int) -> str:
    """Return the id of the task that failed last, among those made since then; empty if none did."""
    recent = (task for task in view.tasks_of_service(service.id).values() if ns(task.meta.created_at) >= since_ns)
    failed = [task for task in recent if task.status.state == TASK_STATE_FAILED or task.status.unready]
    return max(failed, key=lambda task: (ns(task.status.timestamp), task.id)).id if failed else ""

"""The states of a service's update, in the groups that rules ask about."""

from swarm_api.objects_pb2 import Service, UpdateStatus

from swarm_manager.core.state.times import ns

#: It replaces tasks.
UNDER_WAY = frozenset({UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_ROLLBACK_STARTED})
#: It replaces tasks, or monitors a canary.
IN_PROGRESS = UNDER_WAY | {UpdateStatus.STATE_CANARY}
PAUSED = frozenset({UpdateStatus.STATE_PAUSED, UpdateStatus.STATE_ROLLBACK_PAUSED})
COMPLETED = frozenset({UpdateStatus.STATE_COMPLETED, UpdateStatus.STATE_ROLLBACK_COMPLETED})
ROLLING_BACK = frozenset(
    {UpdateStatus.STATE_ROLLBACK_STARTED, UpdateStatus.STATE_ROLLBACK_PAUSED, UpdateStatus.STATE_ROLLBACK_COMPLETED}
)


def only_restarts(service: Service) -> bool:
    """Say whether the unfinished update began as a restart, and so brings no release that a rollback could undo."""
    if not service.HasField("restart_asked_at") or service.rollout.held or service.HasField("canary"):
        return False
    status = service.update_status
    is_unfinished = status.state in (UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_PAUSED)
    return is_unfinished and ns(service.restart_asked_at) <= ns(status.started_at)

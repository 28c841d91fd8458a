"""The states of a service's update, in the groups that rules ask about."""

from swarm_api.objects_pb2 import UpdateStatus

#: It replaces tasks.
UNDER_WAY = frozenset({UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_ROLLBACK_STARTED})
#: It replaces tasks, or monitors a canary.
IN_PROGRESS = UNDER_WAY | {UpdateStatus.STATE_CANARY}
PAUSED = frozenset({UpdateStatus.STATE_PAUSED, UpdateStatus.STATE_ROLLBACK_PAUSED})
COMPLETED = frozenset({UpdateStatus.STATE_COMPLETED, UpdateStatus.STATE_ROLLBACK_COMPLETED})
ROLLING_BACK = frozenset(
    {UpdateStatus.STATE_ROLLBACK_STARTED, UpdateStatus.STATE_ROLLBACK_PAUSED, UpdateStatus.STATE_ROLLBACK_COMPLETED}
)

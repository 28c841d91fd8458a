"""People get one message for an incident: the alerts of its consequences are held back while its cause speaks for them.

Programs tell alerts by their kinds and ids, so a plain webhook gets them all, each with its `cause_id`.
"""

from collections.abc import Mapping

from swarm_api.alert_state_pb2 import Alert, AlertChannel, Alerting

from swarm_manager.core.overview.problem_kinds import OF_SITES

#: How long consequences may outlast their cause, as when a database starts on a node that is back.
_RECOVERY_S = 60


def channels_for_people(alerting: Alerting) -> list[str]:
    """Name the channels that get no consequences."""
    return [channel.name for channel in alerting.channels if channel.kind != AlertChannel.KIND_WEBHOOK]


def is_spoken_for(alert: Alert, causes: Mapping[str, Alert], alerting: Alerting, wall_s: int) -> bool:
    """Say whether another alert stands for this one. `causes` are those that were sent, or are about to be."""
    cause = causes.get(alert.cause_id)
    if cause is None:
        recent = (ended for ended in alerting.ended if ended.announced and wall_s < ended.ended_s + _RECOVERY_S)
        return any(ended.id == alert.cause_id for ended in recent)
    if alert.is_error and not cause.is_error:
        return False
    # No one may miss that a site is down.
    return alert.kind not in OF_SITES or alert.subject in cause.told_services

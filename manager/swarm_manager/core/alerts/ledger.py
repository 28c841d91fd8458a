"""When alerts begin and end, and the notices that this makes.

An alert opens when its condition has held for a while, and ends when it has been gone for a while.  That commit adds
a notice, which stays in the state until every channel has it.  So a new leader may repeat a message, but loses none.
Only the time for which a condition has differed from the state is not stored: a new leader counts it again.
"""

from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase
from itertools import product

from swarm_api.alert_state_pb2 import Alert, AlertChannel, Alerting, Notice

from swarm_manager.core.alerts.consequences import channels_for_people, is_spoken_for
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

_ID = "alerts"
MAX_OPEN, _MAX_ENDED, MAX_NOTICES = 100, 30, 200
_NOTICES_IN_A_MESSAGE = 20
#: For how many seconds a condition must hold before its alert opens, and be gone before that ends.
_DELAYS_S = {
    "node_down": (3, 5),
    "rolled_back": (0, 5),
    "job_failed": (0, 5),
    "follow_failed": (0, 5),
    "follow_unreachable": (300, 30),
    "backup_failed": (0, 5),
    "backup_doubtful": (0, 5),
    "backup_check_failed": (0, 5),
    "restore_failed": (0, 30),
    "task_failing": (30, 120),
    "task_unhealthy": (30, 120),
    "task_unready": (30, 120),
    "route_down": (30, 60),
    "route_failing": (30, 120),
    "route_degraded": (60, 120),
    "replicas_missing": (300, 30),
    "update_blocked": (300, 30),
    "channel_failing": (300, 5),
}
_USUAL_DELAYS_S = (30, 30)


def alerting_of(view: View) -> Alerting:
    """Return the stored object, or the one to store first."""
    if (stored := view.alertings.get(_ID)) is not None:
        return stored
    blank = Alerting(id=_ID)
    blank.spec.annotations.name = _ID
    return blank


def differing_since(
    stored: Alerting, holding: Mapping[str, Alert], known: Mapping[str, float], now_s: float
) -> dict[str, float]:
    """Return since when each condition has held without an alert, or each alert has been open without its condition."""
    return {key: known.get(key, now_s) for key in holding.keys() ^ {alert.id for alert in stored.open}}


def advanced(stored: Alerting, holding: Mapping[str, Alert], lasted_s: Mapping[str, float], wall_s: int) -> Alerting:
    """Return a copy with the alerts that are due to begin or end. `lasted_s` is for how long each has differed."""
    new = copy_of(stored)
    del new.open[:], new.silences[:]
    new.silences.extend(silence for silence in stored.silences if silence.ends_s > wall_s)
    for alert in stored.open:
        if lasted_s.get(alert.id, -1) < _DELAYS_S.get(alert.kind, _USUAL_DELAYS_S)[1]:
            new.open.append(alert)
            continue
        new.ended.append(alert)
        new.ended[-1].ended_s = wall_s
        if alert.announced:
            add_notice(new, new.ended[-1])
    for alert in holding.values():
        if lasted_s.get(alert.id, -1) >= _DELAYS_S.get(alert.kind, _USUAL_DELAYS_S)[0] and _has_room(new, alert):
            new.open.append(alert)
            new.open[-1].began_s = wall_s
    _announce(new, holding, wall_s)
    del new.ended[:-_MAX_ENDED]
    drop_delivered(new)
    return new


def _announce(alerting: Alerting, holding: Mapping[str, Alert], wall_s: int) -> None:
    """Send what is new, and what was held back for a cause that no longer speaks for it."""
    unsent = (alert for alert in alerting.open if alert.is_held_back or not alert.announced)
    due = [alert for alert in unsent if alert.id in holding and not is_silenced(alerting, alert)]
    causes = _causes(alerting, holding, {alert.cause_id for alert in due})
    for alert in due:
        is_held_back = alert.is_held_back and is_spoken_for(alert, causes, alerting, wall_s)
        if not is_held_back:
            alert.ClearField("is_held_back")
        if not alert.announced:
            alert.announced = True
            add_notice(alerting, alert, spared=channels_for_people(alerting) if is_held_back else ())
        elif not is_held_back:
            informed = [channel.name for channel in alerting.channels if channel.name not in alert.unseen_by]
            add_notice(alerting, alert, spared=informed)
            del alert.unseen_by[:]


def _causes(alerting: Alerting, holding: Mapping[str, Alert], ids: set[str]) -> dict[str, Alert]:
    """Return the alerts with these ids that were sent, or are about to be."""
    known = {key: holding[key] for key in ids if key in holding and _has_room(alerting, holding[key])}
    known.update((alert.id, alert) for alert in alerting.open if alert.id in ids)
    return {key: alert for key, alert in known.items() if not is_silenced(alerting, alert)}


def _has_room(alerting: Alerting, alert: Alert) -> bool:
    """Count services apart, so that many broken ones cannot hide a lost node."""
    is_of_service = alert.subject_kind == "service"
    return sum((other.subject_kind == "service") == is_of_service for other in alerting.open) < MAX_OPEN


def is_silenced(alerting: Alerting, alert: Alert) -> bool:
    """Return whether a silence matches the alert."""
    return any(
        fnmatchcase(word, silence.pattern) for silence in alerting.silences for word in (alert.kind, alert.subject)
    )


def add_notice(alerting: Alerting, alert: Alert, spared: Iterable[str] = ()) -> None:
    """Queue the alert, as it is now, for the channels that are not spared. Its end goes to those that know of it."""
    if not alert.ended_s:
        alert.unseen_by[:] = spared
    alerting.last_notice += 1
    alerting.notices.add(number=alerting.last_notice, alert=alert)


def note_new_channel(alerting: Alerting, name: str) -> None:
    """Spare a channel the ends of the alerts that began without it."""
    for alert in alerting.open:
        if name not in alert.unseen_by:
            alert.unseen_by.append(name)


def takes_notices(channel: AlertChannel) -> bool:
    """Return whether the channel receives alerts."""
    return channel.kind != AlertChannel.KIND_HEARTBEAT


def next_notices(alerting: Alerting, channel: AlertChannel) -> list[Notice]:
    """Return what the channel's next message has."""
    later = (notice for notice in alerting.notices if notice.number > channel.delivered)
    waiting = [notice for notice in later if channel.name not in notice.alert.unseen_by]
    return waiting[:_NOTICES_IN_A_MESSAGE] if takes_notices(channel) else []


def drop_delivered(alerting: Alerting) -> None:
    """Remove the notices that all channels have, and the oldest ones beyond the limit."""
    for channel, notice in product(alerting.channels, alerting.notices):
        if notice.number == channel.delivered + 1 and channel.name in notice.alert.unseen_by:
            channel.delivered = notice.number  # else it would count as dropped
    behind = (alerting.last_notice - channel.delivered for channel in filter(takes_notices, alerting.channels))
    kept = min(max(behind, default=0), MAX_NOTICES, len(alerting.notices))
    del alerting.notices[: len(alerting.notices) - kept]

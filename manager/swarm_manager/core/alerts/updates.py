"""Keeps open alerts up to date: a site often fails a minute after its database's node was lost."""

from collections.abc import Mapping

from swarm_api.alert_state_pb2 import Alert, Alerting
from swarm_api.kinds import SERVICE

from swarm_manager.core.alerts.ledger import add_notice, alerting_of, is_silenced
from swarm_manager.core.overview.down_names import copy_names
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

#: The age that an alert must have for each further message, so that failures in a row share one.
_UPDATE_AGES_S = (20, 60, 180, 600, 3600)


def updated(view: View, holding: Mapping[str, Alert], wall_s: int) -> Alerting:
    """Return a copy of the stored alerts with their present causes, logs and consequences."""
    alerting = copy_of(alerting_of(view))
    for alert in alerting.open:
        present = holding.get(alert.id)
        if present is None:
            alert.node_was_removed = alert.kind == "node_down" and alert.id.partition("/")[2] not in view.nodes
            continue
        if present.cause_id or alert.cause_id in holding:  # else it stays, in case the cause comes back
            alert.cause_id = present.cause_id
        if present.log_task_id and alert.log_task_id not in view.tasks:
            alert.log_task_id, alert.reason = present.log_task_id, present.reason
        copy_names(present, alert)
        _tell_news(alerting, alert, present, wall_s)
    return alerting


def _tell_news(alerting: Alerting, alert: Alert, present: Alert, wall_s: int) -> None:
    if not alert.announced or alert.is_held_back:
        alert.told_services[:] = alert.down_services  # its first message will have them
        return
    news = sorted(set(alert.down_services).difference(alert.told_services))
    if news and alert.kind != "node_down":
        news = sorted(set(news) - _told_by_own_alerts(alerting))
    is_due = alert.updates < sum(age_s <= wall_s - alert.began_s for age_s in _UPDATE_AGES_S)
    if news and is_due and not is_silenced(alerting, alert):
        alert.updates += 1
        alert.is_error |= present.is_error
        alert.title, alert.reason, alert.remedy = present.title, present.reason, present.remedy
        add_notice(alerting, alert)
        alert.told_services.extend(news)


def _told_by_own_alerts(alerting: Alerting) -> set[str]:
    """Name the services of whose errors people have heard already."""
    sent = (alert for alert in alerting.open if alert.announced and not alert.is_held_back)
    return {alert.subject for alert in sent if alert.is_error and alert.subject_kind == SERVICE.noun}

"""Alerts as one user may see them."""

from collections.abc import Sequence

from swarm_api.alert_state_pb2 import Alert

from swarm_manager.core.access.grants import Grants
from swarm_manager.core.alerts.links import Links
from swarm_manager.core.overview.down_names import show_permitted_names
from swarm_manager.core.overview.problems import Scope, may_read_logs
from swarm_manager.core.overview.ranking import ranked
from swarm_manager.core.state.objects import copy_of


def shown_alerts(stored: Sequence[Alert], allowed: Grants, links: Links) -> list[Alert]:
    """Return the alerts that the user may see, the latest first, with their links and ranks."""
    permitted = (_permitted(alert, allowed) for alert in reversed(stored))
    alerts = [links.in_alert(alert) for alert in permitted if alert is not None]
    still_open = [alert for alert in alerts if not alert.ended_s]
    causes = {alert.id for alert in still_open}
    for alert in alerts:
        if alert.cause_id not in causes:
            alert.cause_id = ""
    for rank, alert in enumerate(ranked(still_open, lambda alert: alert)):
        alert.rank = rank
    return alerts


def _permitted(stored: Alert, allowed: Grants) -> Alert | None:
    alert = copy_of(stored)
    del alert.told_services[:], alert.unseen_by[:]
    alert.updates = 0  # they may have been about other namespaces
    if not may_read_logs(allowed, alert.subject):
        alert.log_task_id = ""
    sees_subject = Scope(alert.subject_kind, alert.subject).admits(allowed)
    if not sees_subject and alert.kind != "node_down":
        return None
    if not sees_subject:  # services that wait for a node have no alert but the node's
        alert.title = "A node is down"
        alert.subject = alert.subject_kind = alert.reason = alert.remedy = ""
    show_permitted_names(alert, allowed, alert.subject)
    return alert if sees_subject or alert.down_services or alert.dependent_sites else None

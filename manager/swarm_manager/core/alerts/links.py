"""The links from alerts and events to the web page.

They are made when they are sent, by the manager that sends them: a stored address might be that of a lost manager.
"""

from collections.abc import Iterable
from urllib.parse import quote

from swarm_api.alert_state_pb2 import Alert, Notice
from swarm_api.kinds import NODE, SERVICE, STACK
from swarm_api.spec.web import web_urls
from swarm_api.text.event_text import log_command

from swarm_manager.core.routes.web_page import web_config
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


class Links:
    """Makes links to the page's public URL or, without one, to this manager. They are empty while the page is off."""

    def __init__(self, view: View, manager_id: str) -> None:
        self._view = view
        manager = view.nodes.get(manager_id)
        addresses = [] if manager is None else [manager.manager_address]
        self._urls = [] if view.cluster is None else web_urls(web_config(view.cluster), addresses)

    def to_log(self, task_id: str) -> str:
        """Return the link to a task's log."""
        return f"{self._urls[0]}/tasks/{task_id}" if self._urls else ""

    def in_alert(self, alert: Alert) -> Alert:
        """Return a copy of the alert with its links."""
        linked = copy_of(alert)
        if alert.log_task_id:
            linked.link = self.to_log(alert.log_task_id)
        elif self._urls:
            linked.link = self._urls[0] + self._path(alert)
        if alert.kind == "node_down" and len(self._urls) > 1:  # the public name may lead to that very node
            linked.spare_link = self._urls[-1] + self._path(alert)
        return linked

    def in_notices(self, notices: Iterable[Notice]) -> list[Notice]:
        """Return copies of the notices with the links of their alerts."""
        linked = [copy_of(notice) for notice in notices]
        for notice in linked:
            notice.alert.CopyFrom(self.in_alert(notice.alert))
        return linked

    def _path(self, alert: Alert) -> str:
        view, object_id = self._view, alert.id.partition("/")[2]
        if alert.kind.startswith(("backup_", "restore_")):
            return "/backups"
        if alert.subject_kind == SERVICE.noun and view.named(SERVICE, alert.subject) is not None:
            return f"/services/{quote(alert.subject, safe='')}"
        if alert.subject_kind == STACK.noun and view.named(STACK, alert.subject) is not None:
            return f"/stacks/{quote(alert.subject, safe='')}"
        if alert.subject_kind == NODE.noun and object_id in view.nodes:
            namesakes = [node_id for node_id in view.nodes if view.name_of_node(node_id) == alert.subject]
            return f"/nodes/{quote(alert.subject, safe='') if namesakes == [object_id] else object_id}"
        return "/alerts"


def link_lines(alert: Alert) -> list[str]:
    """Return the lines of a message that lead to the page and the log."""
    lines = [alert.link] if alert.link else []
    if alert.spare_link:
        lines.append(f"If that does not answer: {alert.spare_link}")
    if alert.log_task_id:
        lines.append(f"Log: {log_command(alert.log_task_id)}")
    return lines

"""Tells the channels of a newer image, once.

The message opens no alert: such alerts would last for weeks, and take the room of those that matter.
"""

from collections.abc import Collection, Sequence

from swarm_api.alert_state_pb2 import Alert, Alerting
from swarm_api.images.image_names import listed_name
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service

from swarm_manager.core.alerts.conditions import plain_line
from swarm_manager.core.alerts.ledger import add_notice, alerting_of, drop_delivered, is_silenced
from swarm_manager.core.overview.newer_images import newer_image_notice
from swarm_manager.core.overview.problems import sentence
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def is_old_news(view: View, image: str, ids: Collection[str]) -> bool:
    """Say whether the channels have heard of these ids of a tag, for whichever service."""
    told = (service for service in view.services.values() if service.image_check.told_ids)
    of_tag = (service for service in told if listed_name(service.spec.task.container.image) == listed_name(image))
    return set(ids) <= {image_id for service in of_tag for image_id in service.image_check.told_ids}


def with_news(view: View, outdated: Sequence[Service], wall_s: int) -> Alerting:
    """Return a copy of the stored alerts with one message for these services, which have the same tag."""
    alerting = copy_of(alerting_of(view))
    alerts = [
        Alert(
            id=f"{notice.kind}/{service.image_check.digest}",
            kind=notice.kind,
            subject=name_of(service),
            subject_kind=SERVICE.noun,
            title=plain_line(notice.title),
            reason=plain_line(notice.reason),
            remedy=plain_line(sentence(notice.remedy.cli)),
            began_s=wall_s,
        )
        for service in outdated
        if (notice := newer_image_notice(view, service)) is not None
    ]
    if audible := [alert for alert in alerts if not is_silenced(alerting, alert)]:
        first, *others = audible
        if others:
            first.reason += f" Further services with that tag: {len(others)}; 'swarm-cli status' names them."
        add_notice(alerting, first)
        drop_delivered(alerting)
    return alerting

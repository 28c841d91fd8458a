"""The events of alerts."""

from collections.abc import Iterator

from swarm_api.alert_state_pb2 import Alerting
from swarm_api.events_pb2 import ClusterEvent

from swarm_manager.core.state.snapshot import View


def events_of_alerting(_view: View, old: Alerting | None, new: Alerting) -> Iterator[ClusterEvent]:
    """Yield an event for each alert that begins or ends."""
    before, after = ({alert.id: alert.title for alert in stored.open} for stored in (old or Alerting(), new))
    yield from (ClusterEvent(action="alert", reason=title) for key, title in after.items() if key not in before)
    yield from (ClusterEvent(action="resolve", reason=title) for key, title in before.items() if key not in after)

"""What happens to the pauses of a stack's routes."""

from collections.abc import Iterator

from swarm_api.events_pb2 import ClusterEvent
from swarm_api.objects_pb2 import RoutePause


def events_of_pause(old: RoutePause | None, new: RoutePause | None) -> Iterator[ClusterEvent]:
    """Yield an event for each pause that begins, changes or ends. Its reason is the host, unless it is for all."""
    before = {rule.host: rule for rule in (old or RoutePause()).spec.rules}
    for rule in (new or RoutePause()).spec.rules:
        if before.pop(rule.host, None) != rule:
            yield ClusterEvent(action="route-pause", reason=rule.host)
    yield from (ClusterEvent(action="route-resume", reason=host) for host in before)

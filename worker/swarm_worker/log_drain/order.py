"""Keeps the logs that share a stream from overtaking each other.

Loki refuses a line that is an hour older than the newest of its stream. A task and its successor on the same node have
the same labels, as do the runs of a job. So no log is sent far beyond the oldest line that another one still has.
"""

from collections.abc import Mapping

from swarm_worker.log_drain.cursor import NO_LIMIT_NS, SECOND_NS

#: By so much a log may be ahead. Logs of the same hours take turns, and each turn is another read.
_LEAD_NS = 600 * SECOND_NS

StreamKey = frozenset[tuple[str, str]]


def stream_of(labels: Mapping[str, str]) -> StreamKey:
    """Return what the logs of one stream have in common. Empty labels are not sent."""
    return frozenset((name, value) for name, value in labels.items() if value)


class StreamOrder:
    """Where the unsent lines of each log begin."""

    def __init__(self) -> None:
        self._unsent_ns: dict[StreamKey, dict[str, int]] = {}  # by stream and container

    def hold(self, stream: StreamKey, container_id: str, since_ns: int) -> None:
        """Note that a log may have unsent lines from this time on."""
        self._unsent_ns.setdefault(stream, {})[container_id] = since_ns

    def release(self, stream: StreamKey, container_id: str) -> None:
        """Note that no log has to wait for this one."""
        logs = self._unsent_ns.get(stream, {})
        logs.pop(container_id, None)
        if not logs:
            self._unsent_ns.pop(stream, None)

    def limit_ns(self, stream: StreamKey, container_id: str) -> int:
        """Return the time up to which a log may be sent now."""
        others = (since_ns for other, since_ns in self._unsent_ns.get(stream, {}).items() if other != container_id)
        return min(others, default=NO_LIMIT_NS) + _LEAD_NS

"""Times and durations as integers of nanoseconds. Nothing here reads a clock.

There are two clocks.  The *cluster clock* only goes forward and is part of the state; whatever waits, waits on it, and
the times in objects are its times.  The leader's *wall clock* may be set; schedules and certificates follow it
(docs/internals/design.md#cluster-clock).
"""

from collections.abc import Callable
from datetime import UTC, tzinfo

from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

SECOND_NS = 1_000_000_000
_LAST_NS = 253_402_300_800 * SECOND_NS - 1  # of the year 9999
_LONGEST_REST_NS = 366 * 86400 * SECOND_NS

#: A time zone by its IANA name, UTC for an empty one; None: there is no such zone.
Zones = Callable[[str], tzinfo | None]


def only_utc(name: str) -> tzinfo | None:
    """The zones that need no time zone database."""
    return UTC if name in ("", "UTC") else None


def ns(moment: Timestamp) -> int:
    """Nanoseconds since the epoch; 0 for an unset timestamp."""
    return moment.seconds * SECOND_NS + moment.nanos


def timestamp(moment_ns: int) -> Timestamp:
    """The timestamp of nanoseconds since the epoch."""
    seconds, nanos = divmod(moment_ns, SECOND_NS)
    return Timestamp(seconds=seconds, nanos=nanos)


def readable_ns(moment_ns: int) -> int:
    """The moment, or the nearest one between the years 1970 and 9999, which are all that can be written down."""
    return min(max(moment_ns, 0), _LAST_NS)


def duration_ns(duration: Duration) -> int:
    """A duration in nanoseconds; 0 for an unset one."""
    return duration.seconds * SECOND_NS + duration.nanos


def seconds_ns(seconds: float) -> int:
    """Seconds, as in `swarm_api.defaults`, in nanoseconds."""
    return int(seconds * SECOND_NS)


def after_rest(clock_ns: int, wall_ahead_ns: int, wall_ns: int) -> int:
    """The cluster clock after a time in which no manager ran, or before the first entry.

    It has advanced as far as the wall clock has since the last entry, unless that went back, or jumped by more than a
    year.
    """
    passed_ns = wall_ns - wall_ahead_ns - clock_ns
    if not clock_ns:
        return wall_ns
    return clock_ns + passed_ns if 0 < passed_ns < _LONGEST_REST_NS else clock_ns

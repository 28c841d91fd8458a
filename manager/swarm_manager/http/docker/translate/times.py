"""Times as Docker's API writes and reads them."""

import re
from datetime import UTC, datetime

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.syntax.quantities import parse_duration_ns

from swarm_manager.errors import BadRequestError

NEVER = "0001-01-01T00:00:00Z"
_UNIX_TIME = re.compile(r"(-?[0-9]{1,11})(?:\.([0-9]{1,9})[0-9]*)?")


def format_time(time: Timestamp) -> str:
    """Return a time in RFC 3339, or Go's zero time when it is not set."""
    return format_ns(time.ToNanoseconds())


def format_ns(unix_ns: int) -> str:
    """Return a time in RFC 3339 with nine digits after the second, or Go's zero time for 0."""
    if not unix_ns:
        return NEVER
    seconds, nanos = divmod(unix_ns, 10**9)
    return f"{datetime.fromtimestamp(seconds, UTC).isoformat()[:19]}.{nanos:09}Z"


def parse_time_ns(text: str, now_ns: int) -> int:
    """Return the time of `since` or `until`: Unix seconds, RFC 3339, or a duration before now. No text is 0."""
    try:
        return min(max(0, _parse(text or "0", now_ns)), 2**63 - 1)
    except (ValueError, OverflowError) as error:
        raise BadRequestError(f"{text!r} is not a time; use Unix seconds, RFC 3339 or a duration like 10m") from error


def _parse(text: str, now_ns: int) -> int:
    if found := _UNIX_TIME.fullmatch(text):
        return int(found[1]) * 10**9 + int((found[2] or "").ljust(9, "0"))
    if "-" not in text:
        return now_ns - parse_duration_ns(text)
    time = Timestamp()
    time.FromDatetime(datetime.fromisoformat(text))
    return time.ToNanoseconds()

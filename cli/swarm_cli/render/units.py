"""Times for tables."""

import time

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.text.durations import duration


def ago(moment: Timestamp, now_s: float | None = None) -> str:
    """`3 minutes ago`; empty for a time that was never set."""
    if not moment.seconds:
        return ""
    past_s = (time.time() if now_s is None else now_s) - moment.seconds - moment.nanos / 1e9
    return f"{duration(past_s)} ago" if past_s >= 1 else "just now"


def minute(moment: Timestamp) -> str:
    """`2026-11-25 16:30 UTC`; empty for a time that was never set."""
    return f"{moment.ToDatetime():%Y-%m-%d %H:%M} UTC" if moment.seconds else ""

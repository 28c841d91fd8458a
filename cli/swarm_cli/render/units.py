"""Times for tables."""

import time

from google.protobuf.timestamp_pb2 import Timestamp

_STEPS = (("second", 60), ("minute", 60), ("hour", 24), ("day", 7), ("week", 52), ("year", 10**9))


def ago(moment: Timestamp, now_s: float | None = None) -> str:
    """`3 minutes ago`; empty for a time that was never set."""
    if not moment.seconds:
        return ""
    past_s = (time.time() if now_s is None else now_s) - moment.seconds - moment.nanos / 1e9
    return f"{span(past_s)} ago" if past_s >= 1 else "just now"


def minute(moment: Timestamp) -> str:
    """`2026-11-25 16:30 UTC`; empty for a time that was never set."""
    return f"{moment.ToDatetime():%Y-%m-%d %H:%M} UTC" if moment.seconds else ""


def span(length_s: float) -> str:
    """`3 minutes`, in the largest unit that fits at least once."""
    amount = max(length_s, 0.0)
    for unit, next_unit in _STEPS:
        if amount < next_unit:
            count = int(amount)
            return f"{count} {unit}{'' if count == 1 else 's'}"
        amount /= next_unit
    raise AssertionError("unreachable")

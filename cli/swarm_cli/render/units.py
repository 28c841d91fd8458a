"""Times and sizes for tables."""

import time

from google.protobuf.timestamp_pb2 import Timestamp

_STEPS = (("second", 60), ("minute", 60), ("hour", 24), ("day", 7), ("week", 52), ("year", 10**9))
_BYTES = ("B", "KiB", "MiB", "GiB", "TiB", "PiB")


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


def size(amount_bytes: float) -> str:
    """`1.9 GiB`."""
    for unit in _BYTES[:-1]:
        if amount_bytes < 1024:
            return f"{_three_digits(amount_bytes)} {unit}"
        amount_bytes /= 1024
    return f"{_three_digits(amount_bytes)} {_BYTES[-1]}"


def _three_digits(number: float) -> str:
    return f"{number:.0f}" if number >= 100 else f"{number:.3g}"


def cpus(nano_cpus: int) -> str:
    """Billionths of a core as cores: `0.5`."""
    return f"{nano_cpus / 1e9:g}"

"""Lengths of time, for people and for compose files."""

from decimal import Decimal


def duration(seconds: float) -> str:
    """A length of time for people, in its largest unit."""
    for unit_s, unit in ((86400, "days"), (3600, "hours"), (60, "minutes")):
        if seconds >= 2 * unit_s:
            return f"{seconds / unit_s:.0f} {unit}"
    count = round(max(seconds, 0))
    return "1 second" if count == 1 else f"{count} seconds"


def go_duration(length_ns: int) -> str:
    """Return an exact length of time as docker compose prints it: `1h0m0s`, `1.5s`, `200ms`."""
    if 0 < length_ns < 10**9:
        return f"{Decimal(length_ns) / 10**6:f}ms"
    minutes, rest_ns = divmod(length_ns, 60 * 10**9)
    larger = f"{minutes // 60}h{minutes % 60}m" if minutes >= 60 else f"{minutes}m" if minutes else ""
    return f"{larger}{Decimal(rest_ns) / 10**9:f}s"

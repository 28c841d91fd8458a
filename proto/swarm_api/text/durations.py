"""Lengths of time in sentences."""


def duration(seconds: float) -> str:
    """A length of time for people, in its largest unit."""
    for unit_s, unit in ((86400, "days"), (3600, "hours"), (60, "minutes")):
        if seconds >= 2 * unit_s:
            return f"{seconds / unit_s:.0f} {unit}"
    return f"{seconds:.0f} s"

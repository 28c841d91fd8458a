"""Amounts of memory and CPU, for people."""

_BYTES = ("B", "KiB", "MiB", "GiB", "TiB", "PiB")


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

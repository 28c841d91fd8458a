"""Scaling services, for `service scale`, `scale` and `up --scale`."""

import click
from swarm_api.defaults import MAX_REPLICAS

from swarm_cli.errors import InputError


def parse_targets(targets: tuple[str, ...]) -> list[tuple[str, int]]:
    """`web=3` as ("web", 3); a usage error for anything else, and InputError for too many replicas."""
    parsed = []
    for target in targets:
        name, _, count = target.rpartition("=")
        if not name or not count.isdecimal():
            raise click.UsageError(f"{target!r} is not of the form SERVICE=REPLICAS, such as web=3")
        if float(count) > MAX_REPLICAS:  # int() refuses thousands of digits
            raise InputError(f"Cannot scale {name} to {count}: a service has at most {MAX_REPLICAS} replicas.")
        parsed.append((name, int(count)))
    return parsed

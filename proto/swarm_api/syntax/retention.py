"""Which backups stay, as people write it: `7`, or `daily=7,weekly=4`."""

from swarm_api.spec.backups import MAX_KEPT
from swarm_api.specs_pb2 import BackupRetention
from swarm_api.syntax.quantities import parse_whole

_RULES = tuple(field.name for field in BackupRetention.DESCRIPTOR.fields)


def parse_retention(value: object) -> BackupRetention:
    """Read either form, or a mapping. Raise ValueError if it is wrong."""
    if isinstance(value, dict):
        counts = value
    else:
        parts = (part.strip().rpartition("=") for part in str(value).split(","))
        counts = {rule or "last": count for rule, _, count in parts}
    keep = BackupRetention()
    for rule, text in counts.items():
        if rule not in _RULES:
            raise ValueError(f"{rule!r} is not a rule of retention; use {', '.join(_RULES)}.")
        if (count := parse_whole(str(text), "number of backups")) > MAX_KEPT:
            raise ValueError(f"{count} backups are too many; keep at most {MAX_KEPT}.")
        setattr(keep, rule, count)
    return keep


def retention_text(keep: BackupRetention) -> str:
    """Write it in the long form."""
    return ",".join(f"{field.name}={count}" for field, count in keep.ListFields())

"""Which backups stay, as people write it: `7`, or `daily=7,weekly=4`."""

from swarm_api.spec.backups import MAX_KEPT
from swarm_api.specs_pb2 import BackupRetention
from swarm_api.syntax.quantities import parse_whole

_RULES = tuple(field.name for field in BackupRetention.DESCRIPTOR.fields)


def parse_retention(value: object) -> BackupRetention:
    """Read either form, or a mapping. Raise ValueError if it is wrong."""
    if isinstance(value, list):
        value = ",".join(map(str, value))
    counts = value if isinstance(value, dict) else _counts(str(value))
    keep = BackupRetention()
    for rule, text in counts.items():
        if rule not in _RULES:
            raise ValueError(f"{rule!r} is not a rule of retention; use {', '.join(_RULES)}.")
        if (count := parse_whole(str(text), "number of backups")) > MAX_KEPT:
            raise ValueError(f"{count} backups are too many; keep at most {MAX_KEPT}.")
        setattr(keep, rule, count)
    return keep


def _counts(text: str) -> dict[str, str]:
    counts: dict[str, str] = {}
    for part in text.split(","):
        written, _, count = part.rpartition("=")
        rule = written.strip() or "last"
        if rule in counts:
            raise ValueError(f"{text[:80]!r} sets {rule!r} more than once; name each rule, as in daily=7,weekly=4.")
        counts[rule] = count
    return counts


def retention_text(keep: BackupRetention) -> str:
    """Write it in the long form."""
    return ",".join(f"{field.name}={count}" for field, count in keep.ListFields())

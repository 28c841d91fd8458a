"""Records of the audit log, as a table and as lines."""

from collections.abc import Iterable
from typing import Any

from swarm_api.text.enums import in_words

from swarm_cli.render.output import one_line
from swarm_cli.render.text import Cell, Column, Table

_TO_SECONDS = len("2026-12-17T09:05:41")
_OUTCOMES = {"done": "", "denied": "red", "failed": "yellow"}

Record = dict[str, Any]


def audit_table(records: Iterable[Record]) -> Table:
    """One row for each record."""
    table = Table([
        Column("TIME (UTC)"),
        Column("USER"),
        Column("FROM", rank=2),
        Column("ACTION", may_wrap=True),
        Column("CHANGED", may_wrap=True, rank=1),
        Column("OUTCOME", may_wrap=True),
    ])  # fmt: skip
    for record in records:
        outcome = Cell(_outcome(record), _OUTCOMES.get(record["outcome"], ""))
        table.add(
            _time(record),
            _who(record),
            record.get("address", ""),
            _action(record),
            _changed(record),
            outcome,
            of=record,
        )
    return table


def record_line(record: Record) -> str:
    """One line: `2026-12-17 09:05:41 ann update service web (replicated.replicas: 2 -> 3): done`."""
    changed = _changed(record)
    what = f"{_action(record)} ({changed})" if changed else _action(record)
    return one_line(f"{_time(record)} {_who(record)} {what}: {_outcome(record)}")


def _time(record: Record) -> str:
    return str(record["at"])[:_TO_SECONDS].replace("T", " ")


def _who(record: Record) -> str:
    return record["user"] or record.get("role") or "unknown"


def _action(record: Record) -> str:
    """`update service web`; of a call that changed nothing, its name: `get unlock key`."""
    objects = [
        f"{one['verb']} {one['kind']} {one['name']}".strip() if "verb" in one else f"{one['more']} more"
        for one in record.get("objects", ())
    ]
    if "since" in record:
        since = record["since"][:_TO_SECONDS].replace("T", " ")
        return f"refusals since {since} ({', '.join(map(in_words, record['methods']))})"
    program = f" ({record['program']})" if "program" in record else ""
    return ", ".join(objects) + program or in_words(record["method"])


def _changed(record: Record) -> str:
    """The fields with their values; of a new object, where every field is new, only those whose values are kept."""
    return ", ".join(
        f"{path}: {' -> '.join(map(str, values))}" if values else path
        for one in record.get("objects", ())
        for path, values in one.get("changed", {}).items()
        if values or one.get("verb") != "create"
    )


def _outcome(record: Record) -> str:
    times = f" {record['times']} times" if record.get("times", 1) > 1 else ""
    reason = f": {record['reason']}" if "reason" in record else ""
    end = f", {record['ended']}" if "ended" in record else ""
    return f"{record['outcome']}{times}{reason}{end}"

"""The tables of a service's versions, and of what differs between two of them."""

from collections.abc import Iterable
from itertools import pairwise

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.defaults import SERVICE_HISTORY_LIMIT
from swarm_api.objects_pb2 import Service, SpecRevision
from swarm_api.spec.field_diff import changed_fields
from swarm_api.syntax.spec_diff import FieldChange, revisions, value_text

from swarm_cli.render.text import Cell, Column, Table
from swarm_cli.render.units import ago

_COLUMNS = (Column("VERSION"), Column("CREATED"), Column("BY", rank=1), Column("CHANGES", may_wrap=True))


def revision_table(service: Service, now_s: float | None = None) -> Table:
    """A line for each version, newest first. The changes of the oldest are known only if it is the first."""
    table = Table(_COLUMNS)
    kept = revisions(service)
    for newer, older in pairwise(kept):
        _add(table, newer, older.replaced_at, changed_fields(older.spec, newer.spec), now_s)
    is_first = len(service.history) < SERVICE_HISTORY_LIMIT
    _add(table, kept[-1], service.meta.created_at if is_first else Timestamp(), "created" if is_first else "", now_s)
    return table


def _add(table: Table, revision: SpecRevision, since: Timestamp, what: str, now_s: float | None) -> None:
    is_present = not revision.HasField("replaced_at")
    number = f"{revision.version.index}{' (current)' if is_present else ''}"
    table.add(Cell(number, "green" if is_present else ""), ago(since, now_s), revision.changed_by, what, of=revision)


def diff_table(before: SpecRevision, after: SpecRevision, changes: Iterable[FieldChange]) -> Table:
    """A line for each field that differs."""
    versions = (Column(f"VERSION {one.version.index}", may_wrap=True) for one in (before, after))
    table = Table([Column("FIELD"), *versions])
    for change in changes:
        table.add(
            change.field,
            Cell(value_text(change.old, change.field), "red"),
            Cell(value_text(change.new, change.field), "green"),
            of=change._asdict(),
        )
    return table

"""The tables of a service's versions, and of what differs between two of them."""

import shlex
from collections.abc import Callable, Iterable, Iterator
from itertools import pairwise
from typing import Any, NamedTuple

from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.defaults import SERVICE_HISTORY_LIMIT
from swarm_api.objects_pb2 import Service, SpecRevision
from swarm_api.spec.field_diff import changed_fields, differences
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.text.plain_data import field_data

from swarm_cli.render.text import Cell, Column, Table
from swarm_cli.render.units import ago, cpus, size

_COLUMNS = (Column("VERSION"), Column("CREATED"), Column("BY", rank=1), Column("CHANGES", may_wrap=True))
#: Lists whose items mean nothing alone.
_COMMANDS = ("task.container.command", "task.container.args", "task.container.healthcheck.test")
_UNITS: dict[str, Callable[[int], str]] = {"nano_cpus": cpus, "_bytes": size, "mode": "{:04o}".format}


class FieldChange(NamedTuple):
    """A field with both its values; of lists and maps, only the items that differ."""

    field: str
    old: Any
    new: Any


def revisions(service: Service) -> list[SpecRevision]:
    """The current spec and the earlier ones, newest first."""
    present = SpecRevision(version=service.spec_version, spec=service.spec, changed_by=service.spec_changed_by)
    return [present, *service.history]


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


def field_changes(old: ServiceSpec, new: ServiceSpec) -> Iterator[FieldChange]:
    """The fields that differ, in the order of the API."""
    for found in differences(old, new, whole=(Duration,)):
        before, after = field_data(found.field, found.before), field_data(found.field, found.after)
        if found.path in _COMMANDS:
            yield FieldChange(found.path, shlex.join(before), shlex.join(after))
        elif isinstance(before, dict):
            keys = {key for key in (*before, *after) if before.get(key) != after.get(key)}
            yield FieldChange(found.path, *({k: v for k, v in one.items() if k in keys} for one in (before, after)))
        elif isinstance(before, list):
            removed, added = [one for one in before if one not in after], [one for one in after if one not in before]
            is_reordered = not removed and not added
            yield FieldChange(found.path, *((before, after) if is_reordered else (removed, added)))
        else:
            yield FieldChange(found.path, before, after)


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


def value_text(value: Any, field: str) -> str:
    """A field's value on one line, in the units that people write."""
    if isinstance(value, list):
        return ", ".join(value_text(one, field) for one in value)
    if isinstance(value, dict):
        given = {key: one for key, one in value.items() if one} or value  # an empty label is a change, too
        return ", ".join(
            f"{key}=({value_text(one, key)})" if isinstance(one, dict) else f"{key}={value_text(one, key)}"
            for key, one in given.items()
        )
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, int):
        return next((text for suffix, text in _UNITS.items() if field.endswith(suffix)), str)(value)
    return "" if value is None else str(value)

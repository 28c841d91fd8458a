"""What differs between two versions of a service, in the units that people write."""

import shlex
from collections.abc import Callable, Iterator
from operator import attrgetter
from typing import Any, NamedTuple

from google.protobuf.duration_pb2 import Duration

from swarm_api.control_pb2 import FieldDiff
from swarm_api.objects_pb2 import Service, SpecRevision
from swarm_api.routing.passwords import hide_hashes
from swarm_api.spec.field_diff import differences
from swarm_api.spec.values import without_values
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.syntax.field_names import key_of
from swarm_api.syntax.routes import route_text
from swarm_api.text.plain_data import field_data
from swarm_api.text.sizes import cpus, size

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


def field_changes(old: ServiceSpec, new: ServiceSpec, *, show_values: bool = False) -> Iterator[FieldChange]:
    """The fields that differ, in the order of the API. The count of an autoscaled service is not of its versions.

    Without `show_values`, a variable that has changed is listed as `NAME=(withheld)` on both sides.
    """
    shown_specs = (old, new) if show_values else (without_values(old), without_values(new))
    follows_load = all(spec.HasField("autoscale") and spec.replicated.replicas for spec in (old, new))
    for found in differences(old, new, whole=(Duration,), without=("replicated",) if follows_load else ()):
        before, after = field_data(found.field, found.before), field_data(found.field, found.after)
        shown_values = list(map(attrgetter(found.path), shown_specs))
        shown_before, shown_after = (field_data(found.field, value) for value in shown_values)
        if found.path in _COMMANDS:
            join = shlex.join if show_values else " ".join
            yield FieldChange(found.path, join(shown_before), join(shown_after))
        elif found.field.name == "only_pauses":
            yield FieldChange(found.path, "pause" if before else None, "pause" if after else None)
        elif found.path == "update.listen_timeout":
            had, has = (spec.update.HasField("listen_timeout") for spec in (old, new))
            yield FieldChange(found.path, before if had else None, after if has else None)
        elif found.path == "routes":
            routes = _differing(found.before, found.after, *shown_values)
            yield FieldChange(found.path, *(list(map(route_text, side)) for side in routes))
        elif isinstance(before, dict):
            keys = {key for key in (*before, *after) if before.get(key) != after.get(key)}
            sides = (shown_before, shown_after)
            yield FieldChange(found.path, *({k: _shown(v) for k, v in one.items() if k in keys} for one in sides))
        elif isinstance(before, list):
            yield FieldChange(found.path, *_differing(before, after, shown_before, shown_after))
        else:
            yield FieldChange(found.path, shown_before, shown_after)


def _shown(value: Any) -> Any:
    """Router labels may hold the hashes of passwords."""
    return hide_hashes(value) if isinstance(value, str) else value


def _differing(before: Any, after: Any, shown_before: Any, shown_after: Any) -> tuple[Any, Any]:
    """Return the items that go and those that come, as they are shown; all of them if only their order changes."""
    removed, added = _missing(before, after, shown_before), _missing(after, before, shown_after)
    return (removed, added) if removed or added else (shown_before, shown_after)


def _missing(items: list[Any], others: list[Any], shown_items: list[Any]) -> list[Any]:
    present = set(map(repr, others))  # a search of the list for each of thousands of items would stall a manager
    return [shown for item, shown in zip(items, shown_items, strict=True) if repr(item) not in present]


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


def field_diffs(old: ServiceSpec | None, new: ServiceSpec, *, show_values: bool = False) -> Iterator[FieldDiff]:
    """Yield the fields that differ under their keys in a compose file.  A new service has no `old` spec."""
    for field, before, after in field_changes(old or ServiceSpec(), new, show_values=show_values):
        removed = [] if old is None else _items(before, field)
        yield FieldDiff(key=key_of(field), removed=removed, added=_items(after, field))


def _items(value: Any, field: str) -> list[str]:
    if isinstance(value, dict):
        value = [{key: item} for key, item in value.items()]
    items = value if isinstance(value, list) else [value]
    return [text for item in items if (text := value_text(item, field))]

"""Finds our `x-` keys where they do not do what their author expects.

The compose format ignores every key that begins with `x-`, so nothing else would notice such a slip. One that would
leave a site unguarded or data without their backup is refused; the others get a warning.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import cache, partial
from typing import Any, NamedTuple

import yaml

from swarm_api.compose._own_keys import ROUTE, Meant, correction, homes, is_home, meant_key, place_of
from swarm_api.compose.convert_backups import BACKUP_KEY, asks_for_backup
from swarm_api.compose.interpolate import path_text
from swarm_api.compose.load import Project
from swarm_api.compose.pre_start import STEP_OF
from swarm_api.compose.reader import Octal, Position
from swarm_api.compose.schema import NO_SIMILAR_KEY, UNKNOWN_KEY
from swarm_api.compose.section import Warnings, scalar_text
from swarm_api.compose.validate import Problem
from swarm_api.routing._guards import GUARDS
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.syntax.routes import HEADER_KEYS

#: Mappings whose keys the author chooses.
_OF_NAMES = frozenset(
    {
        *("additional_contexts", "annotations", "args", "aux_addresses", "configs", "depends_on", "environment"),
        *("extra_hosts", "models", "networks", "options", "secrets", "services", "ssh", "volumes", *HEADER_KEYS),
    }
)
#: Mappings that are handed on, where a key like ours may be meant for their reader.
_OF_OTHER_PROGRAMS = frozenset({"labels", "driver_opts"})
_NUMBER = re.compile(r"[0-9]+(\.[0-9]+)?")
_SWITCH_WORDS = frozenset({"true", "false", "yes", "no", "on", "off", "none"})
_SMALL_BODY_BYTES = 1024


class _Extension(NamedTuple):
    """A key that begins with `x-`."""

    key: str
    holder: Position  #: of its mapping
    mapping: Mapping[str, Any]


def with_own_key(problem: Problem) -> Problem:
    """Return the problem of an unknown key with the key of ours that was meant, and any other problem as it is."""
    subject, is_unknown, hint = problem.sentence.rpartition(UNKNOWN_KEY)
    if not (is_unknown and problem.position):
        return problem
    holder, key = problem.position[:-1], str(problem.position[-1])
    meant = meant_key(key, holder, homes())
    if meant and (is_home(meant.key, holder) or hint == NO_SIMILAR_KEY):
        return problem._replace(sentence=subject + UNKNOWN_KEY + correction(key, meant, holder))
    return problem


def check_own_keys(project: Project, specs: Mapping[str, ServiceSpec], warnings: Warnings) -> None:
    """Report each key of ours that is misspelled, misplaced or empty, or whose value may be meant otherwise.

    `specs` are the converted services, by their names in the file.
    """
    services = {name: service for name, service in project.services.items() if STEP_OF not in service}
    keys_with_anchors = cache(partial(_keys_with_anchors, project.source))
    for found in _extensions(project.data | {"services": services}, ()):
        if is_home(found.key, found.holder):
            _warn_of_doubts(found, warnings)
        elif meant := meant_key(found.key, found.holder, found.mapping):
            _report_slip(found, meant, specs, keys_with_anchors, warnings)
    for name, volume in project.section("volumes").items():
        if volume.get("x-backup") and name not in project.volume_users:
            warnings.add(("volumes", name, "x-backup"), "makes no backup, because no service mounts the volume.")
        for key in ("x-recreate-after", "x-per-replica"):
            if volume.get(key) and name not in project.volume_users:
                warnings.add(("volumes", name, key), "has no effect: no service mounts the volume.")


def _warn_of_doubts(found: _Extension, warnings: Warnings) -> None:
    for position, part in _parts(found.mapping[found.key], (*found.holder, found.key)):
        path = [name for name in position[len(found.holder) :] if isinstance(name, str)]
        if doubt := _doubt(path, part):
            warnings.add(position, doubt)


def _report_slip(
    slip: _Extension,
    meant: Meant,
    specs: Mapping[str, ServiceSpec],
    keys_with_anchors: Callable[[], set[str]],
    warnings: Warnings,
) -> None:
    """Refuse a slip that costs a guard or a backup, and warn of another."""
    key, holder = slip.key, slip.holder
    may_be_for_anchors = not holder or (key not in homes() and not is_home(meant.key, holder))
    is_for_anchors = may_be_for_anchors and key in keys_with_anchors()
    is_surely_ours = not meant.is_guess and _OF_OTHER_PROGRAMS.isdisjoint(holder[2:])
    spec = specs.get(str(holder[1])) if holder[:1] == ("services",) and holder[1:] else None
    if is_surely_ours and spec and _lifts_guard(slip, meant.key, spec):
        loss = f"so the site would lack its {GUARDS[meant.key]}"
    elif is_for_anchors:
        return
    elif is_surely_ours and meant.key == BACKUP_KEY and _drops_backup(slip, spec):
        loss = "so this backup would not be made"
    else:
        warnings.add((*holder, key), f"has no effect{correction(key, meant, holder)}")
        return
    place = f"{warnings.document.where((*holder, key))}: {path_text((*holder, key))}"
    warnings.problems.append(f"{place} has no effect, {loss}{correction(key, meant, holder)}")


def _lifts_guard(slip: _Extension, meant: str, spec: ServiceSpec) -> bool:
    """Tell whether the key asks for a guard that its route lacks. Outside a route, all routes must lack it."""
    if meant not in GUARDS or not slip.mapping[slip.key]:
        return False
    routes = list(spec.routes)
    if place_of(slip.holder) == ROUTE and isinstance(number := slip.holder[-1], int):
        routes = [routes[number]]
    return bool(routes) and not any(field.name == meant for route in routes for field, _ in route.ListFields())


def _drops_backup(slip: _Extension, spec: ServiceSpec | None) -> bool:
    """Tell whether the key asks for a backup of data about which the file says nothing else."""
    if BACKUP_KEY in slip.holder or not asks_for_backup(slip.mapping[slip.key]):
        return False
    if is_home(BACKUP_KEY, slip.holder):
        return BACKUP_KEY not in slip.mapping
    return spec is not None and bool(spec.task.container.mounts) and not spec.backups


def _extensions(value: Any, position: Position, *, has_names: bool = False) -> Iterator[_Extension]:
    """Yield each `x-` key, but none from within another tool's key."""
    if isinstance(value, list):
        for number, item in enumerate(value):
            yield from _extensions(item, (*position, number))
    elif isinstance(value, dict):
        for key, inner in value.items():
            is_extension = key.startswith("x-") and not has_names
            if is_extension:
                yield _Extension(key, position, value)
            if not is_extension or is_home(key, position):
                yield from _extensions(inner, (*position, key), has_names=key in _OF_NAMES and not has_names)


def _parts(value: Any, position: Position) -> Iterator[tuple[Position, Any]]:
    """Yield a value and all values in it."""
    yield position, value
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _parts(inner, (*position, key))
    elif isinstance(value, list):
        for number, item in enumerate(value):
            yield from _parts(item, (*position, number))


def _doubt(path: list[str], value: Any) -> str | None:
    """Say how a value is read if its author may have meant something else. Released versions accept all of these."""
    text = scalar_text(value).strip().lower()
    is_number = bool(_NUMBER.fullmatch(text))
    match path:
        case ["x-backup"] if value is None:
            return "is empty and has no effect; write true for a backup, or false for none."
        case [_] | ["x-backup" | "x-schedule", _] if value is None:
            return "is empty and has no effect; give it a value, or remove it."
        case ["x-backup", _] if isinstance(value, Octal):
            return f"begins with 0, so YAML reads it as the number {text}; put it in quotes."
        case ["x-schedule", "starting_deadline"] if text.rstrip("smh") == "0":
            return "is 0, so every run is late and is skipped; remove it for no deadline."
        case ["x-backup", "timeout" | "restore_after"] | ["x-schedule", "starting_deadline"] if is_number:
            return f"has no unit, so it is read as {text} seconds; write {text}s, {text}m or {text}h."
        case ["x-listen-timeout"] if is_number and float(text):
            return f"has no unit, so it is read as {text} seconds; write {text}s or {text}m."
        case ["x-routes", "max_body_size"] if is_number and 0 < float(text) < _SMALL_BODY_BYTES:
            return f"has no unit, so it is read as {text} bytes; write {text}k or {text}m."
        case ["x-routes"] | ["x-routes", "host" | "hosts"] if text in _SWITCH_WORDS:
            return f"is read as the host name {text!r}; name a host, or write 'x-routes: []' for no routes."
        case ["x-schedule", "keep_runs"] if text == "0":
            return "is 0, which is read as the default; write 1 or more."
        case ["x-rebalance"] | ["x-schedule", "suspend"] if value and value != 1:
            return "is read as true; write true or false."
        case ["x-project-folder"] if not isinstance(value, str):
            return "is not a path; name the folder of the project, or remove it."
    return None


def _keys_with_anchors(source: str) -> set[str]:
    """Return the keys whose values define an anchor, at any depth."""
    found: set[str] = set()
    open_keys = [""]  # the latest key of each mapping around the token
    previous = None
    with suppress(yaml.YAMLError):
        for token in yaml.scan(source, getattr(yaml, "CSafeLoader", yaml.SafeLoader)):
            match token:
                case yaml.BlockMappingStartToken() | yaml.BlockSequenceStartToken() | yaml.FlowMappingStartToken():
                    open_keys.append("")
                case yaml.BlockEndToken() | yaml.FlowMappingEndToken():
                    open_keys.pop()
                case yaml.ScalarToken() if isinstance(previous, yaml.KeyToken):
                    open_keys[-1] = token.value
                case yaml.AnchorToken():
                    found.update(open_keys)
            previous = token
    return found

"""Warnings about our `x-` keys where they do not do what their author expects.

The compose format ignores every key that begins with `x-`, so nothing else would notice such a slip.
"""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import cache, partial
from itertools import islice
from typing import Any

import yaml

from swarm_api.compose._own_keys import HOMES, correction, is_home, meant_key
from swarm_api.compose.load import Project
from swarm_api.compose.pre_start import STEP_OF
from swarm_api.compose.reader import Octal, Position
from swarm_api.compose.section import Warnings, scalar_text
from swarm_api.compose.validate import named_volumes
from swarm_api.syntax.routes import HEADER_KEYS

#: Mappings whose keys the author chooses.
_OF_NAMES = frozenset(
    {
        *("additional_contexts", "annotations", "args", "aux_addresses", "configs", "depends_on", "environment"),
        *("extra_hosts", "models", "networks", "options", "secrets", "services", "ssh", "volumes", *HEADER_KEYS),
    }
)
_NUMBER = re.compile(r"[0-9]+(\.[0-9]+)?")
_SWITCH_WORDS = frozenset({"true", "false", "yes", "no", "on", "off", "none"})
_SMALL_BODY_BYTES = 1024
_MAX_KEYS = 2000  # managers convert files too, and comparing spellings must not hold them up


def warn_of_own_keys(project: Project, warnings: Warnings) -> None:
    """Warn of each key of ours that is misspelled, misplaced or empty, or whose value may be meant otherwise."""
    services = {name: service for name, service in project.services.items() if STEP_OF not in service}
    warn_of_slips(project.data | {"services": services}, (), warnings, project.source)
    with suppress(ValueError):  # a wrong mount, of a service whose profile is not active
        mounted = {volume for service in project.defined.values() for volume in named_volumes(service)}
        for name, volume in project.section("volumes").items():
            if volume.get("x-backup") and name not in mounted:
                warnings.add(("volumes", name, "x-backup"), "makes no backup, because no service mounts the volume.")
            if volume.get("x-recreate-after") and name not in mounted:
                warnings.add(("volumes", name, "x-recreate-after"), "has no effect: no service mounts the volume.")


def warn_of_slips(data: Mapping[str, Any], start: Position, warnings: Warnings, source: str = "") -> None:
    """Warn of the slips in one part of a file. `source` is the file's text, which shows its anchors."""
    keys_with_anchors = cache(partial(_keys_with_anchors, source))
    for holder, key, value in islice(_extensions(data, start), _MAX_KEYS):
        if is_home(key, holder):
            for position, part in _parts(value, (*holder, key)):
                path = [name for name in position[len(holder) :] if isinstance(name, str)]
                if doubt := _doubt(path, part):
                    warnings.add(position, doubt)
            continue
        meant = meant_key(key, holder)
        if meant is None:
            continue
        may_be_for_anchors = not holder or (key not in HOMES and not is_home(meant, holder))
        if not (may_be_for_anchors and key in keys_with_anchors()):
            warnings.add((*holder, key), f"has no effect{correction(key, meant, holder)}")


def _extensions(value: Any, position: Position, *, has_names: bool = False) -> Iterator[tuple[Position, str, Any]]:
    """Yield each `x-` key with the position of its mapping and its value, but none from within another tool's key."""
    if isinstance(value, list):
        for number, item in enumerate(value):
            yield from _extensions(item, (*position, number))
    elif isinstance(value, dict):
        for key, inner in value.items():
            is_extension = key.startswith("x-") and not has_names
            if is_extension:
                yield position, key, inner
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

"""Validation of compose files: the compose-spec's schema, then the rules that a schema cannot express.

Errors name the file, the line, the path and the problem; for an unknown key they suggest a similar one.
"""

import contextlib
import json
import re
from collections.abc import Iterator, Mapping
from functools import cache
from importlib.resources import files
from typing import TYPE_CHECKING, Any, NamedTuple

from swarm_api.compose import ComposeError
from swarm_api.compose.interpolate import path_text
from swarm_api.compose.reader import Document, Position
from swarm_api.similar_names import did_you_mean
from swarm_api.spec.validation_common import find_cycle
from swarm_api.syntax.mounts import parse_short_volume

if TYPE_CHECKING:
    from jsonschema import Draft7Validator, ValidationError

_SECTIONS = ("services", "include", "networks", "volumes", "secrets", "configs")
_TYPES = {
    "object": "a mapping (key: value)",
    "array": "a list",
    "string": "a string",
    "integer": "a whole number",
    "number": "a number",
    "boolean": "true or false",
    "null": "empty",
}


class Problem(NamedTuple):
    """What is wrong with a key of a service; without these two, with the whole file."""

    sentence: str
    service: str = ""
    key: str = ""


@cache
def _validator() -> "Draft7Validator":
    from jsonschema import Draft7Validator

    return Draft7Validator(json.loads(files("swarm_api.compose").joinpath("schema.json").read_text()))


def remove_malformed(document: Document, data: Any) -> list[Problem]:
    """Remove what breaks the schema, as `remove_wrong` does; `data` is the document's, without tags."""
    if not isinstance(data, dict):
        what = "empty" if data is None else f"{_TYPES[_type_name(data)]}, not a mapping"
        raise ComposeError(f"{document.path} is not a compose file: it is {what}; it must have 'services:' at its top.")
    if not any(key in data for key in _SECTIONS):
        is_v1 = any(isinstance(value, dict) and ("image" in value or "build" in value) for value in data.values())
        hint = "; a file of version 1 must put its services below 'services:'" if is_v1 else ""
        raise ComposeError(f"{document.path} is not a compose file: it has no 'services:'{hint}.")
    errors = sorted(_validator().iter_errors(data), key=lambda error: document.line(tuple(error.absolute_path)))
    found = {sentence: place for error in errors for place, sentence in _sentences(document, _innermost(error))}
    return remove_wrong(document, found)


def remove_wrong(document: Document, found: Mapping[str, Position]) -> list[Problem]:
    """Remove the keys with these problems from the document, so that the rest can be checked.

    Returns the problems; raises them as a ComposeError when the rest makes no sense without one of the keys.
    """
    data = document.data
    for position in found.values():
        match position:
            case ("services", name, key, *_) if isinstance(_entry(data, "services", name), dict):
                data["services"][name].pop(key, None)
            case ("networks" | "volumes" | "secrets" | "configs" as kind, name, _, *_) if _entry(data, kind, name):
                data[kind][name] = {"external": True}  # services may still name it
            case (str(key), *_) if isinstance(data, dict) and key not in _SECTIONS:
                data.pop(key, None)
            case _:
                raise ComposeError(*found)
    return [Problem(sentence) for sentence in found]


def _entry(data: Any, kind: str, name: str | int) -> Any:
    section = data.get(kind) if isinstance(data, dict) else None
    return section.get(name) if isinstance(section, dict) else None


def _innermost(error: "ValidationError") -> "ValidationError":
    """For an `anyOf` or `oneOf`, the error inside the option that fits best."""
    while error.context:
        deeper = max(error.context, key=lambda inner: (len(inner.absolute_path), inner.validator != "type"))
        if len(deeper.absolute_path) <= len(error.absolute_path) and deeper.validator == "type":
            return error
        error = deeper
    return error


def _sentences(document: Document, error: "ValidationError") -> Iterator[tuple[Position, str]]:
    position: Position = tuple(error.absolute_path)
    if error.validator == "additionalProperties":
        yield from _unknown_keys(document, error, position)
    else:
        yield position, f"{document.where(position)}: {path_text(position)} {_complaint(error)}."


def _unknown_keys(document: Document, error: "ValidationError", position: Position) -> Iterator[tuple[Position, str]]:
    schema: Any = error.schema
    known = list(schema.get("properties", ()))
    patterns = [re.compile(pattern) for pattern in schema.get("patternProperties", ())]
    for key in _any(error.instance):
        if key in known or any(pattern.search(key) for pattern in patterns):
            continue
        place = (*position, key)
        hint = did_you_mean(key, known) or "; own keys begin with 'x-'."
        if not known:
            hint = "; names are of letters, digits, '.', '_' and '-'."
        yield place, f"{document.where(place)}: {path_text(place)} is not a key of the compose format{hint}"


def _complaint(error: "ValidationError") -> str:
    allowed = _any(error.validator_value)
    if error.validator == "type":
        return f"must be {_type_text(error.validator_value)}, not {_type_text(_type_name(error.instance))}"
    if error.validator in ("oneOf", "anyOf"):
        kinds = [option.get("type") for option in allowed if isinstance(option.get("type"), str)]
        if kinds:
            return f"must be {' or '.join(_type_text(kind) for kind in kinds)}"
        return f"has a form the format does not know ({str(error.instance)[:60]})"
    if error.validator == "enum":
        return f"is {error.instance!r}; it must be one of {', '.join(map(str, allowed))}"
    if error.validator == "pattern":
        return f"is {error.instance!r}, which does not have the right form"
    if error.validator == "required":
        return f"lacks a key: {error.message}"
    if error.validator == "uniqueItems":
        return "has the same item twice"
    return error.message[:200]


def _any(value: object) -> Any:
    """Drop the "may be unset" of the type stubs, which does not apply to reported errors."""
    return value


def _type_text(kind: Any) -> str:
    kinds = kind if isinstance(kind, list) else [kind]
    return " or ".join(_TYPES.get(one, str(one)) for one in kinds)


def _type_name(value: Any) -> str:
    names = {dict: "object", list: "array", str: "string", bool: "boolean", int: "integer", float: "number"}
    return names.get(type(value), "null")


def declare_volumes(document: Document, data: dict[str, Any]) -> list[str]:
    """Define the volumes that services name and the file does not; returns a warning for each."""
    defined = dict(data.get("volumes") or {})
    missing: dict[str, str] = {}
    for name, service in (data.get("services") or {}).items():
        with contextlib.suppress(ValueError):  # `reference_problems` reports it
            missing |= {volume: name for volume in named_volumes(service) if volume not in defined}
    if missing:
        data["volumes"] = defined | dict.fromkeys(missing)
    return [
        f"{document.where(('services', name, 'volumes'))}: services.{name}.volumes names the volume {volume!r}, which "
        f"the file does not define: it is created{did_you_mean(volume, defined) or '.'}"
        for volume, name in missing.items()
    ]


def reference_problems(document: Document, data: Mapping[str, Any]) -> Iterator[Problem]:
    """What services need and the file does not define, and services that depend on themselves."""
    services = data.get("services") or {}
    for name, service in services.items():
        for key, text in _service_problems(data, service):
            yield Problem(f"{document.where(('services', name, key))}: services.{name}{text}", name, key)
    if cycle := find_cycle(services, lambda name: dependencies(services.get(name) or {})):
        yield Problem(f"{document.path}: services depend on each other in a cycle: {' -> '.join(cycle)}.")


def says_what_to_run(service: Mapping[str, Any]) -> bool:
    """Whether the service has an image, or something in its place."""
    return any(service.get(key) for key in ("image", "build", "provider"))


def _service_problems(data: Mapping[str, Any], service: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Each wrong key, with the words that follow the service's name."""
    if not says_what_to_run(service):
        yield "image", " has neither an image nor a build."
    try:
        references = list(_references(service))
    except ValueError as error:
        yield "volumes", f".volumes: {error}"
        references = list(_references({**service, "volumes": []}))
    for key, section, target in references:
        known = data.get(section) or {}
        if target not in known and (section, target) != ("networks", "default"):
            hint = did_you_mean(target, known) or "."
            yield key, f".{key} names the {section[:-1]} {target!r}, which the file does not define{hint}"


def _references(service: Mapping[str, Any]) -> Iterator[tuple[str, str, str]]:
    """What a service refers to: the key, the section of the file that must define it, and its name there."""
    for dependency, condition in _written_dependencies(service).items():
        if condition.get("required", True):
            yield "depends_on", "services", dependency
    for key, target in _named_services(service):
        yield key, "services", target
    yield from (("networks", "networks", network) for network in network_names(service))
    yield from (("volumes", "volumes", volume) for volume in named_volumes(service))
    for key in ("secrets", "configs"):
        yield from ((key, key, source) for source in file_sources(service, key))


def file_sources(service: Mapping[str, Any], key: str) -> list[str]:
    """The `secrets` or `configs` that a service, or its build, names."""
    return [item if isinstance(item, str) else item.get("source", "") for item in service.get(key) or ()]


def dependencies(service: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    """`depends_on` in its long form, with the services that other keys name: as in compose, they start first."""
    implied = {
        target: {"condition": "service_started", "restart": key != "volumes_from"}
        for key, target in _named_services(service)
    }
    return implied | _written_dependencies(service)


def _written_dependencies(service: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    written = service.get("depends_on") or {}
    if isinstance(written, list):
        return {name: {"condition": "service_started"} for name in written}
    return {name: options or {} for name, options in written.items()}  # None: merged from a list


def _named_services(service: Mapping[str, Any]) -> list[tuple[str, str]]:
    """The services that other keys than `depends_on` name, with the key."""
    lenders = (str(entry).partition(":")[0] for entry in service.get("volumes_from") or ())
    named = [("volumes_from", lender) for lender in lenders if lender != "container"]
    named += [("links", str(link).partition(":")[0]) for link in service.get("links") or ()]
    for key in ("network_mode", "ipc", "pid"):
        kind, _, target = str(service.get(key) or "").partition(":")
        if kind == "service":
            named.append((key, target))
    return named


def network_names(service: Mapping[str, Any]) -> list[str]:
    """The networks a service names."""
    return list(service.get("networks") or ())


def named_volumes(service: Mapping[str, Any]) -> list[str]:
    """The named volumes a service mounts; ValueError for one that cannot be read."""
    names = []
    for volume in service.get("volumes") or ():
        if isinstance(volume, str):
            short = parse_short_volume(volume)
            if short.source and not short.is_path:
                names.append(short.source)
        elif volume.get("type") == "volume" and volume.get("source"):
            names.append(volume["source"])
    return names

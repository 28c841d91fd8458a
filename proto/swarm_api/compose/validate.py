"""Validation of compose files: the compose-spec's schema, then the rules that a schema cannot express.

Errors name the file, the line, the path and the problem; for an unknown key they suggest a similar one.
"""

import contextlib
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import islice
from typing import Any, NamedTuple

from swarm_api.compose import MAX_PROBLEMS, ComposeError
from swarm_api.compose._notes import note_at
from swarm_api.compose.interpolate import path_text
from swarm_api.compose.reader import Document, Position
from swarm_api.compose.route_entries import ROUTES_KEY, route_secrets
from swarm_api.compose.schema import kind_of, lacks, violations
from swarm_api.spec.validation_common import find_cycle
from swarm_api.syntax.mounts import parse_short_volume
from swarm_api.text.similar_names import did_you_mean

_SECTIONS = ("services", "include", "networks", "volumes", "secrets", "configs")
_MAX_COMPARED_CHARACTERS = 500_000


class Problem(NamedTuple):
    """What is wrong with a key of a service; without these two, with the whole file."""

    sentence: str  #: empty: it may only follow from another problem
    service: str = ""
    key: str = ""
    position: Position = ()  #: of what was removed as malformed


def sentences(problems: Iterable[Problem]) -> list[str]:
    """What is said of these problems, each once."""
    return list(dict.fromkeys(one.sentence for one in problems if one.sentence))


class _Hints:
    """Suggests similar names while that is quick: thousands of wrong names, each against thousands, take minutes."""

    def __init__(self) -> None:
        self._left = _MAX_COMPARED_CHARACTERS

    def ending(self, written: str, known: Collection[str]) -> str:
        """The end of a sentence about a name that is not known."""
        self._left -= max(len(written), 10) ** 2 * len(known)
        return (did_you_mean(written, known) if self._left >= 0 else "") or "."


def remove_malformed(document: Document, data: Any, earlier: Any = None) -> list[Problem]:
    """Remove what breaks the schema, as `remove_wrong` does; `data` is the document's, without tags.

    `earlier` are the data of the files that this one overrides: it need not repeat them.
    """
    if not isinstance(data, dict):
        what = "empty" if data is None else f"{kind_of(data)}, not a mapping"
        raise ComposeError(f"{document.path} is not a compose file: it is {what}; it must have 'services:' at its top.")
    if earlier is None and not any(key in data for key in _SECTIONS):
        is_v1 = any(isinstance(value, dict) and ("image" in value or "build" in value) for value in data.values())
        hint = "; a file of version 1 must put its services below 'services:'" if is_v1 else ""
        raise ComposeError(f"{document.path} is not a compose file: it has no 'services:'{hint}.")
    broken = (one for one in violations(data) if not _is_said_elsewhere(*one, document.data, earlier))
    wrong = sorted(islice(broken, MAX_PROBLEMS + 1), key=lambda one: document.line(one[0]))
    found = {f"{document.where(place)}: {path_text(place)} {words}": place for place, words in wrong}
    return remove_wrong(document, found)


def _is_said_elsewhere(place: Position, words: str, data: Any, earlier: Any) -> bool:
    """Whether the schema only misses something that an earlier file or a default gives."""
    if words == lacks("condition"):  # of `depends_on`; `extends` and `include` may give it, too
        return True
    if len(place) > 4 and place[2] == "pre_start":  # a step has the keys of a service, which `add_steps` checks
        return True
    for key in place:
        if not (isinstance(data, dict) and isinstance(earlier, dict)):
            return False
        data, earlier = data.get(key), earlier.get(key)
    if data is None:
        return earlier is not None
    return isinstance(data, dict) and isinstance(earlier, dict) and words in map(lacks, earlier)


def remove_wrong(document: Document, found: Mapping[str, Position]) -> list[Problem]:
    """Remove the keys with these problems from the document, so that the rest can be checked.

    Returns the problems; raises them as a ComposeError when the rest makes no sense without one of the keys.
    """
    if len(found) > MAX_PROBLEMS:  # the others were not looked for
        raise ComposeError(*found)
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
    return [Problem(sentence, position=position) for sentence, position in found.items()]


def _entry(data: Any, kind: str, name: str | int) -> Any:
    section = data.get(kind) if isinstance(data, dict) else None
    return section.get(name) if isinstance(section, dict) else None


def declare_volumes(document: Document, data: dict[str, Any]) -> list[str]:
    """Define the volumes that services name and the file does not; returns a warning for each."""
    defined, hints = dict(data.get("volumes") or {}), _Hints()
    missing: dict[str, str] = {}
    for name, service in (data.get("services") or {}).items():
        with contextlib.suppress(ValueError):  # `reference_problems` reports it
            missing |= {volume: name for volume in named_volumes(service) if volume not in defined}
    if missing:
        data["volumes"] = defined | dict.fromkeys(missing)
    warnings: list[str] = []
    for volume, name in missing.items():
        position = ("services", name, "volumes")
        sentence = (
            f"{document.where(position)}: services.{name}.volumes names the volume {volume!r}, which the file does not "
            f"define: it is created{hints.ending(volume, defined)}"
        )
        may_be_misspelt = bool(defined)  # a file that defines no volume at all means it so
        warnings.append(sentence if may_be_misspelt else note_at(position, sentence))
    return warnings


def reference_problems(document: Document, data: Mapping[str, Any], *, is_whole: bool) -> Iterator[Problem]:
    """What services need and the file does not define, and services that depend on themselves.

    Unless the data are whole, what they lack may be in the part that could not be read: that gets no sentence.
    """
    services, hints = data.get("services") or {}, _Hints() if is_whole else None
    for name, service in services.items():
        for key, text in _service_problems(data, service, hints):
            yield Problem(text and f"{document.where(('services', name, key))}: services.{name}{text}", name, key)
    yield from _container_name_clashes(document, services)
    if cycle := find_cycle(services, lambda name: dependencies(services.get(name) or {})):
        yield Problem(f"{document.path}: services depend on each other in a cycle: {' -> '.join(cycle)}.")


def _container_name_clashes(document: Document, services: Mapping[str, Any]) -> Iterator[Problem]:
    owners: dict[str, str] = {}
    for name, service in services.items():
        if (wanted := service.get("container_name")) and owners.setdefault(wanted, name) != name:
            place = ("services", name, "container_name")
            text = f"is {wanted!r}, which the service {owners[wanted]} has, too; rename one."
            yield Problem(f"{document.where(place)}: {path_text(place)} {text}", name, "container_name")


def says_what_to_run(service: Mapping[str, Any]) -> bool:
    """Whether the service has an image, or something in its place."""
    return any(service.get(key) for key in ("image", "build", "provider"))


def _service_problems(
    data: Mapping[str, Any], service: Mapping[str, Any], hints: _Hints | None
) -> Iterator[tuple[str, str]]:
    """Each wrong key, with the words that follow the service's name."""
    if not says_what_to_run(service):
        yield "image", " has neither an image nor a build."
    readable = []
    for volume in service.get("volumes") or ():
        try:
            named_volumes({"volumes": [volume]})
        except ValueError as error:
            yield "volumes", f".volumes: {error}"
        else:
            readable.append(volume)
    for key, section, target in _references({**service, "volumes": readable}):
        known = data.get(section) or {}
        if target not in known and (section, target) != ("networks", "default"):
            text = f".{key} names the {section[:-1]} {target!r}, which the file does not define"
            yield key, text + hints.ending(target, known) if hints else ""


def _references(service: Mapping[str, Any]) -> Iterator[tuple[str, str, str]]:
    """What a service refers to: the key, the section of the file that must define it, and its name there."""
    for dependency, condition in _written_dependencies(service).items():
        if condition.get("required", True):
            yield "depends_on", "services", dependency
    for key, target in _named_services(service):
        yield key, "services", target
    yield from (("networks", "networks", network) for network in service.get("networks") or ())
    yield from (("volumes", "volumes", volume) for volume in named_volumes(service))
    for key in ("secrets", "configs"):
        yield from ((key, key, source) for source in file_sources(service, key))
    yield from ((ROUTES_KEY, "secrets", secret) for secret in route_secrets(service))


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


def aliased_links(service: Mapping[str, Any]) -> list[tuple[str, str]]:
    """The services that one links to under another name, with that name."""
    links = [str(link).partition(":") for link in service.get("links") or ()]
    return [(target, alias) for target, _, alias in links if alias and alias != target]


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

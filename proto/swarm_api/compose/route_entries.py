"""The entries of `x-routes`, each a line or a mapping, as routes whose secrets have their names in the file."""

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import islice
from typing import Any

from swarm_api.compose import MAX_PROBLEMS
from swarm_api.compose.reader import Override, Position
from swarm_api.compose.section import pairs, scalar_text
from swarm_api.routing.validation import request_match, route_problems
from swarm_api.routing_pb2 import Route
from swarm_api.syntax.routes import (
    HEADER_KEYS,
    KEYS_OF_FIELDS,
    LATE_KEYS,
    check_key,
    parse_route,
    set_option,
    takes_list,
)

ROUTES_KEY = "x-routes"
_PAGE_IN_LINE = re.compile(r"(, *error[_-]page=)([^,]*[^, ])")


class EntryError(Exception):
    """The problems of an entry, each with its position in the entry."""

    def __init__(self, *problems: tuple[Position, str]) -> None:
        super().__init__(*problems)
        self.problems = problems


def read_entry(entry: Any) -> Route:
    """Return the valid route of an entry, or raise EntryError."""
    if isinstance(entry, str):
        try:
            return parse_route(entry)
        except ValueError as error:
            raise EntryError(((), str(error))) from error
    if not isinstance(entry, dict):
        raise EntryError(((), "a route is a host name, or a mapping with the key 'host'"))
    route = Route()
    problems = list(islice(_set_options(route, entry), MAX_PROBLEMS))
    if not problems:
        problems = [((KEYS_OF_FIELDS.get(field, field),), problem) for field, problem in route_problems(route)]
    if problems:
        raise EntryError(*problems)
    return route


def _set_options(route: Route, entry: dict[str, Any]) -> Iterator[tuple[Position, str]]:
    """Set the entry's options, and yield the problems of those that are wrong."""
    for key, value, position in sorted(_options(entry), key=lambda option: option[0] in LATE_KEYS):
        try:
            set_option(route, key, _scalar(key, value))
        except ValueError as error:
            yield position, str(error)


def _scalar(key: str, value: Any) -> str:
    if value in (None, [], {}):
        return ""
    if isinstance(value, list | dict):
        check_key(key)
        raise ValueError(f"{key} takes a single value here")  # noqa: TRY004 - it is the user's mistake
    return scalar_text(value).rstrip("\n")  # YAML ends a folded text with one


def _options(mapping: Mapping[str, Any], parent: Position = ()) -> Iterator[tuple[str, Any, Position]]:
    """Yield each value with its dotted key and its position."""
    for name, value in mapping.items():
        position = (*parent, name)
        key = ".".join(str(part + 1) if isinstance(part, int) else str(part) for part in position)
        if key.startswith("x-"):
            continue
        if key in HEADER_KEYS and isinstance(value, list | dict):
            yield from _options(pairs(value) if isinstance(value, list) else value, position)
        elif key == "rewrites" and isinstance(value, list) and all(isinstance(item, dict) for item in value):
            for index, rewrite in enumerate(value):
                yield from _options(rewrite, (*position, index))
        elif value and isinstance(value, dict) and not parent:
            yield from _options(value, position)
        elif value and isinstance(value, list) and takes_list(key):
            yield from ((key, item, (*position, number)) for number, item in enumerate(value))
        else:
            yield key, value, position


def entry_identity(entry: Any) -> str:
    """Return what the entry of an override shares with the one that it replaces: the first host and the path."""
    try:
        route = read_entry(entry)
    except EntryError:
        return str(entry)
    return str((route.hosts[0], request_match(route)))


def valid_routes(service: Mapping[str, Any]) -> Iterator[Route]:
    """Yield the routes of a service's valid entries."""
    entries = service.get(ROUTES_KEY) or []
    for entry in entries if isinstance(entries, list) else [entries]:
        with suppress(EntryError):  # the conversion reports it
            yield read_entry(entry)


def route_secrets(service: Mapping[str, Any]) -> Iterator[str]:
    """Yield the secrets that the valid routes of a service name."""
    for route in valid_routes(service):
        yield from filter(None, (route.certificate_secret, route.basic_auth.secret))


def with_moved_pages(entries: Any, move: Callable[[str], str]) -> Any:
    """Return one entry, or a list of them, with another path for each error page."""

    def moved(path: str) -> str:
        return path if path.lower() in ("", "none") else move(path)

    if isinstance(entries, list):
        return [with_moved_pages(entry, move) for entry in entries]
    if isinstance(entries, Override):
        return Override(with_moved_pages(entries.value, move))
    if isinstance(entries, str):
        return _PAGE_IN_LINE.sub(lambda option: option[1] + moved(option[2]), entries)
    if isinstance(entries, dict) and isinstance(entries.get("error_page"), str):
        return entries | {"error_page": moved(entries["error_page"])}
    return entries

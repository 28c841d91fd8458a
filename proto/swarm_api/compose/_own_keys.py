"""Our keys of a compose file, the places where each works, and which of them a misspelled key means.

No table lists the keys. They are those that the conversion asks for when it reads a service with every kind of part, so
a key that a converter takes from its `Section` is known here, too.
"""

import re
from collections.abc import Collection, Iterable
from functools import cache, lru_cache
from pathlib import Path
from typing import Any, NamedTuple

from swarm_api.compose.carried_files import CarriedFiles
from swarm_api.compose.convert_service import service_spec
from swarm_api.compose.load import Project
from swarm_api.compose.names import names_of
from swarm_api.compose.reader import Document, Position
from swarm_api.compose.route_entries import ROUTES_KEY
from swarm_api.compose.section import Section, Warnings
from swarm_api.routing._guards import GUARDS
from swarm_api.syntax.routes import OPTION_NAMES

ROUTE = f"services.*.{ROUTES_KEY}"
_SPECIMEN: dict[str, Any] = {
    "services": {
        "web": {
            "image": "web",
            "deploy": {"x-autoscale": {}, "x-schedule": "@daily", "update_config": {}, "rollback_config": {}},
            "ports": [{"target": 80}],
            "volumes": [
                {"type": "volume", "source": "data", "target": "/data"},
                {"type": "bind", "source": "/srv/web", "target": "/web", "x-backup": {}},
            ],
        }
    },
    "volumes": {"data": {"x-backup": {}}},
}
_PLACES_IN_WORDS = {
    "services.*": "on a service, next to its 'image'",
    "services.*.ports.*": "on a port, next to its 'target'",
    "services.*.volumes.*": "on a mount, next to its 'target'",
    "volumes.*": "on a volume under the top-level 'volumes'",
    ROUTE: f"in a route of {ROUTES_KEY!r}, next to its 'host'",
}
_SIMILARITY_AT_HOME = 0.75  # `affinity` and `affinities` have 0.78, `notes` and `routes` 0.73
_SIMILARITY_ELSEWHERE = 0.83  # two swapped letters of six
_OTHER_WORDS = frozenset({"locale", "locales", "router", "routers", "scheduler"})
#: Other names for the same thing, which no likeness of letters reveals.
_SYNONYMS = {
    **dict.fromkeys(("allowedips", "ipallowlist", "ipwhitelist"), "allowedaddresses"),
    **dict.fromkeys(("ready", "readinessprobe"), "readiness"),
    **dict.fromkeys(("autoscaler", "autoscaling"), "autoscale"),
    "disruptionbudget": "maxunavailable",
}
#: Words that may mean a key of ours, but only where that works.
_GUESSES = {
    **dict.fromkeys(("allow", "allowlist", "whitelist"), "allowedaddresses"),
    **dict.fromkeys(("backupenabled", "backuppolicy", "backupschedule"), "backup"),
    "auth": "basicauth",
    "cron": "schedule",
    "force": "forceport",
    "overlap": "allowoverlap",
    "routing": "routes",
}
_LONGEST_KEY = 40


class Meant(NamedTuple):
    """The key that was probably meant, and the places where it works."""

    key: str
    places: tuple[str, ...]
    is_guess: bool = False  #: the written key may well be the author's own


@cache
def homes() -> dict[str, tuple[str, ...]]:
    """Return the places of each `x-` key, and of each setting inside one."""
    document = Document("", _SPECIMEN)
    services = _SPECIMEN["services"]
    project = Project("web", Path("/"), _SPECIMEN, document, "", lambda _: None, defined=services)
    asked: list[Position] = [("services", "web", ROUTES_KEY, option) for option in OPTION_NAMES]
    section = Section(services["web"], ("services", "web"), Warnings(document, asked=asked))
    service_spec(project, CarriedFiles(names_of(project, "web")), "web", section)
    found: dict[str, dict[str, None]] = {}
    for position in asked:
        if any(str(part).startswith("x-") for part in position):
            found.setdefault(str(position[-1]), {})[place_of(position[:-1])] = None
    return {key: tuple(places) for key, places in found.items()}


def place_of(position: Position) -> str:
    """Return a position with `*` for the object's name and for the numbers of items: `services.*.ports.*`."""
    place = ".".join("*" if depth == 1 or isinstance(part, int) else part for depth, part in enumerate(position))
    return ROUTE if place == f"{ROUTE}.*" else place  # a single route needs no list


def is_home(key: str, holder: Position) -> bool:
    """Tell whether this is a key of ours that works in the mapping at `holder`."""
    return place_of(holder) in homes().get(key, ())


def meant_key(written: str, holder: Position, neighbours: Collection[str]) -> Meant | None:
    """Return our key that was probably meant. Away from its home it must be closer, since any tool may use `x-`.

    A setting has a common word as its name, so outside its key it counts only if that key is among the `neighbours`.
    """
    if len(written) > _LONGEST_KEY:
        return None
    place = place_of(holder)
    letters = _SYNONYMS.get(_letters(written), _letters(written))
    inner = [f"{place}.{key}" for key in _keys_at(place).values() if key in neighbours]
    around = (Meant(key, (one,)) for one in inner if (key := _keys_at(one).get(letters)))
    return _meant_at_home(letters, place) or next(around, None) or _meant_elsewhere(letters)


@lru_cache(maxsize=1024)
def _keys_at(place: str | None) -> dict[str, str]:
    """Return the keys of a place by their letters. For None, return those that are ours wherever they stand."""
    if place is None:
        return {_letters(key): key for key in homes() if key.startswith("x-") or key in GUARDS}
    return {_letters(key): key for key, places in homes().items() if place in places}


@lru_cache(maxsize=1024)
def _meant_at_home(letters: str, place: str) -> Meant | None:
    keys = _keys_at(place)
    is_in_own_key = ".x-" in place
    similarity = _SIMILARITY_ELSEWHERE if is_in_own_key else _SIMILARITY_AT_HOME
    found = _most_similar(_GUESSES.get(letters, letters), keys, similarity)
    return Meant(keys[found], (place,), is_guess=letters in _GUESSES) if found else None


@lru_cache(maxsize=1024)
def _meant_elsewhere(letters: str) -> Meant | None:
    keys = _keys_at(None)
    if letters not in _OTHER_WORDS and (found := _most_similar(letters, keys, _SIMILARITY_ELSEWHERE)):
        return Meant(keys[found], homes()[keys[found]])
    guards = (guard for guard in GUARDS if letters.startswith(_letters(guard)))  # `x-basic-auth-users`
    return next((Meant(guard, (ROUTE,), is_guess=True) for guard in guards), None)


def _most_similar(letters: str, known: Iterable[str], similarity: float) -> str | None:
    from difflib import get_close_matches  # not above: few files have a key that we do not know

    return next(iter(get_close_matches(letters, known, 1, similarity)), None)


def correction(written: str, meant: Meant, holder: Position) -> str:
    """Return the end of a sentence that says how to spell the key, and where to put it."""
    if place_of(holder) in meant.places:
        return f"; did you mean {meant.key!r}?"
    where = ", or ".join(map(_in_words, meant.places))
    return f"; put it {where}." if written == meant.key else f"; did you mean {meant.key!r}, {where}?"


def _in_words(place: str) -> str:
    path = place.rpartition("*.")[2]
    return _PLACES_IN_WORDS.get(place, f"under {path!r}")


def _letters(key: str) -> str:
    return re.sub(r"^x|[\W_]", "", key.lower())

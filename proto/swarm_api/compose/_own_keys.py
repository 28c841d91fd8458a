"""Our keys of a compose file, the places where each works, and which of them a misspelled key means."""

import re
from typing import NamedTuple

from swarm_api.compose.reader import Position


class Home(NamedTuple):
    """Where a key works: in words, and as the results of `place_of`."""

    words: str
    places: tuple[str, ...]


_DEPLOY = Home("under a service's 'deploy'", ("services.*.deploy",))
_PLACEMENT = Home("under a service's 'deploy.placement'", ("services.*.deploy.placement",))
_UPDATE = Home(
    "under a service's 'deploy.update_config'", ("services.*.deploy.update_config", "services.*.deploy.rollback_config")
)
_PORT = Home("on a port, next to its 'target'", ("services.*.ports.*",))
HOMES = {
    "x-affinities": _PLACEMENT,
    "x-allow-overlap": _UPDATE,
    "x-backup": Home("on a volume, or on a mount next to its 'target'", ("volumes.*", "services.*.volumes.*")),
    "x-canary": _UPDATE,
    "x-disconnect-timeout": _DEPLOY,
    "x-force-port": _PORT,
    "x-listen-timeout": _UPDATE,
    "x-local": _PORT,
    "x-max-concurrent": _DEPLOY,
    "x-max-unavailable": _DEPLOY,
    "x-on-disconnect": _DEPLOY,
    "x-project-folder": Home("on a mount, next to its 'target'", ("services.*.volumes.*",)),
    "x-readiness": Home("under a service's 'healthcheck'", ("services.*.healthcheck",)),
    "x-rebalance": _DEPLOY,
    "x-recreate-after": Home("on a volume under the top-level 'volumes'", ("volumes.*",)),
    "x-routes": Home("on a service, next to its 'image'", ("services.*",)),
    "x-schedule": _DEPLOY,
    "x-session-affinity": _DEPLOY,
    "x-strategy": _PLACEMENT,
}
_SIMILARITY_AT_HOME = 0.75  # `affinity` and `affinities` have 0.78, `notes` and `routes` 0.73
_SIMILARITY_ELSEWHERE = 0.83  # two swapped letters of six
_OTHER_WORDS = frozenset({"locale", "locales", "router", "routers", "scheduler"})
_SHORT_OR_LONG_FORMS = {
    "backupenabled": "backup",
    "backuppolicy": "backup",
    "backupschedule": "backup",
    "cron": "schedule",
    "force": "forceport",
    "overlap": "allowoverlap",
    "routing": "routes",
}
_LONGEST_KEY = 30


def place_of(position: Position) -> str:
    """Return a position with `*` for the object's name and for the numbers of items: `services.*.ports.*`."""
    return ".".join("*" if depth == 1 or isinstance(part, int) else part for depth, part in enumerate(position))


def is_home(key: str, holder: Position) -> bool:
    """Tell whether this is a key of ours that works in the mapping at `holder`."""
    return key in HOMES and place_of(holder) in HOMES[key].places


def meant_key(written: str, holder: Position) -> str | None:
    """Return our key that was probably meant. Away from its home it must be closer, since any tool may use `x-`."""
    from difflib import get_close_matches  # not above: few files have a key that we do not know

    if len(written) > _LONGEST_KEY:
        return None
    letters = _letters(written)
    keys = {_letters(key): key for key in HOMES}
    at_home = [_letters(key) for key in HOMES if is_home(key, holder)]
    found = get_close_matches(_SHORT_OR_LONG_FORMS.get(letters, letters), at_home, 1, _SIMILARITY_AT_HOME)
    if not found and letters not in _OTHER_WORDS:
        found = get_close_matches(letters, keys, 1, _SIMILARITY_ELSEWHERE)
    return keys[found[0]] if found else None


def correction(written: str, meant: str, holder: Position) -> str:
    """Return the end of a sentence that says how to spell the key, and where to put it."""
    if written == meant:
        return f"; put it {HOMES[meant].words}."
    if is_home(meant, holder):
        return f"; did you mean {meant!r}?"
    return f"; did you mean {meant!r}, {HOMES[meant].words}?"


def _letters(key: str) -> str:
    return re.sub(r"^x|[\W_]", "", key.lower())

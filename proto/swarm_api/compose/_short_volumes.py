"""The short form of a mount."""

from collections.abc import Callable
from typing import Any

from swarm_api.syntax.mounts import PROPAGATIONS, parse_short_volume

_IGNORED_OPTIONS = frozenset({"consistent", "cached", "delegated"})  # Docker Desktop's
#: Those of Podman and of mount(8).
_FOREIGN_OPTIONS = frozenset({"U", "O", "copy", "bind", "rbind", "exec", "noexec", "suid", "nosuid", "dev", "nodev"})


def long_form(text: str, warn: Callable[[str], None]) -> dict[str, Any]:
    """The long form of `[SOURCE:]TARGET[:OPTIONS]`; ValueError when it is not a volume."""
    short = parse_short_volume(text)
    found: dict[str, Any] = {"type": "bind" if short.is_path else "volume", "target": short.target}
    if short.source:
        found["source"] = short.source
    found[found["type"]] = {}
    for option in filter(None, short.options):
        if option in ("ro", "rw"):
            found["read_only"] = option == "ro"
        elif option == "nocopy":
            found["volume"] = {"nocopy": True}
        elif option in PROPAGATIONS:
            found.setdefault("bind", {})["propagation"] = option
        elif option in ("z", "Z"):
            found.setdefault("bind", {})["selinux"] = option
        elif option in _FOREIGN_OPTIONS:
            warn(f"has the option {option!r}, which has no effect, as in docker compose.")
        elif option not in _IGNORED_OPTIONS:  # it may be a misspelled `ro`
            warn(f"has the unknown option {option!r}, which has no effect; only 'ro' makes a mount read-only.")
    return found

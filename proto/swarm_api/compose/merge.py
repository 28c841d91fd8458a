"""Merging compose files: later ones override earlier ones.

Mappings merge key by key, lists are concatenated, other values are replaced.  Lists that stand for a mapping
(`environment`, `labels`, ...) merge as one; those with a key of their own (ports, volumes, ...) by that key;
commands are replaced as a whole.
"""

import posixpath
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from swarm_api.compose._databases import DATABASES
from swarm_api.compose._short_volumes import long_form
from swarm_api.compose.reader import Override, Position, Reset, without_tags
from swarm_api.compose.route_entries import ROUTES_KEY, entry_identity
from swarm_api.compose.section import host_entries, pairs
from swarm_api.defaults import SECRETS_FOLDER

_COMMANDS = frozenset({"command", "entrypoint"})
_REPLACED = _COMMANDS | {"test"}
_PAIRS = frozenset({"environment", "labels", "sysctls", "annotations", "driver_opts", "args"})
_NAMES = frozenset({"networks", "depends_on"})
_OWN_METHOD = frozenset({"dump", "load", "before", "after", "consistency"})  # of a backup
_ONE_OR_MANY = frozenset({"env_file", "label_file", "dns", "dns_search", "tmpfs", ROUTES_KEY})


def in_mergeable_form(data: Any) -> Any:
    """A file's data, of any shape, with one form for each key of a service, and without duplicates in lists."""
    if not isinstance(data, dict) or not isinstance(data.get("services"), dict):
        return data
    services = {
        name: {key: _mergeable(key, value) for key, value in service.items()} if isinstance(service, dict) else service
        for name, service in data["services"].items()
    }
    return data | {"services": services}


def _mergeable(key: str, value: Any) -> Any:
    if isinstance(value, str) and key in _ONE_OR_MANY:
        return [value]
    if isinstance(value, str) and key == "build":
        return {"context": value}
    if isinstance(value, dict) and key in ("build", "deploy"):
        return {name: _mergeable(name, inner) if name in _PAIRS else inner for name, inner in value.items()}
    if isinstance(value, dict) and key == "extra_hosts":
        return host_entries(value)
    if (
        isinstance(value, list)
        and key not in (*_REPLACED, "pre_start", "post_start", "pre_stop")
        and not key.startswith("x-")
    ):
        return _merge_lists([], value, key)
    return value


def merge(base: Any, over: Any, position: Position = ()) -> Any:
    """`over` merged into `base`, which are at this position of their files; neither is changed."""
    key = str(position[-1]) if len(position) > 2 else ""  # above that are sections, and names that users choose
    if isinstance(over, (Reset, Override)):
        return None if isinstance(over, Reset) else over.value
    if over is None:
        return base
    if "x-backup" in position[2:] and isinstance(over, list):  # a command, or rules of retention
        return over
    if key == "x-backup" and isinstance(over, dict) and _names_database(base) and over.keys().isdisjoint(_OWN_METHOD):
        base = {"database": base}
    if key == "depends_on" and isinstance(base, dict) and isinstance(over, list):
        over = {str(name): {"condition": "service_started", "required": True} for name in without_tags(over)}
    if key in _PAIRS or (key in _NAMES and (isinstance(base, dict) or isinstance(over, dict))):
        base, over = (pairs(one) if isinstance(one, list) else one for one in (base, over))
    if isinstance(base, dict) and isinstance(over, dict):
        if key == "logging" and len({str(one["driver"]) for one in without_tags([base, over]) if "driver" in one}) > 1:
            return over  # the options of one driver mean nothing to another
        merged = {
            name: merge(value, over[name], (*position, name)) if name in over else value for name, value in base.items()
        }
        merged.update((name, value) for name, value in over.items() if name not in base)
        # A variable without a value is the shell's, and a command without one is the image's.
        cleared = over if key in _PAIRS else _COMMANDS.intersection(over) if len(position) == 2 else ()
        merged.update((name, None) for name in cleared if over[name] is None)
        return {name: value for name, value in merged.items() if not isinstance(over.get(name), Reset)}
    if isinstance(base, list) and isinstance(over, list) and key not in _REPLACED:
        return _merge_lists(base, over, key)
    return over


def _merge_lists(base: list[Any], over: list[Any], key: str) -> list[Any]:
    identity = _IDENTITIES.get(key, str)
    if key == "volumes":
        earlier = {identity(item): item for item in base}
        over = [_with_own_keys_of(earlier.get(identity(item)), item) for item in over]
    return list({identity(item): item for item in (*base, *over)}.values())


def _names_database(value: Any) -> bool:
    return isinstance(value, str) and value.lower() in DATABASES


def _with_own_keys_of(earlier: Any, mount: Any) -> Any:
    """Keep the `x-` keys of a mount that a later file repeats. Another source has other data."""
    if not isinstance(earlier, dict):
        return mount
    own = {key: value for key, value in earlier.items() if str(key).startswith("x-")}
    if not own:
        return mount
    later = mount
    if isinstance(mount, str):
        with suppress(ValueError):  # the conversion says what is wrong
            later = long_form(mount, warn=lambda _: None)
    if not isinstance(later, dict) or _source(later) != _source(earlier):
        return mount
    return later | merge(own, {key: later[key] for key in own if key in later}, ("services", "", "volumes"))


def _source(mount: dict[str, Any]) -> str:
    """Return the source in one spelling. The volume `data` is not the folder `./data`."""
    source = posixpath.normpath(str(mount.get("source")))
    return posixpath.join(".", source) if str(mount.get("type")).lower() == "bind" else source


def _target(item: Any) -> str:
    """A mount's path in the container, a device's likewise."""
    if isinstance(item, dict):
        return str(item.get("target", item.get("source"))).rstrip("/")
    parts = str(item).split(":")
    return (parts[1] if len(parts) > 1 else parts[0]).rstrip("/")


def _file(folder: str, item: Any) -> str:
    """The path of a secret or a config in the container."""
    return posixpath.join(folder, str(item.get("target") or item.get("source") if isinstance(item, dict) else item))


def _port(item: Any) -> str:
    if isinstance(item, dict):
        return (
            f"{item.get('host_ip', '')}:{item.get('published', '')}:{item.get('target')}/{item.get('protocol', 'tcp')}"
        )
    text = str(item)
    return text if "/" in text else f"{text}/tcp"


_IDENTITIES: dict[str, Callable[[Any], str]] = {
    **dict.fromkeys(_PAIRS, lambda item: str(item).partition("=")[0]),
    "volumes": _target,
    "devices": _target,
    "secrets": partial(_file, SECRETS_FOLDER),
    "configs": partial(_file, "/"),
    "config": lambda item: str(item.get("subnet", item) if isinstance(item, dict) else item),  # of `ipam`
    "ports": _port,
    ROUTES_KEY: entry_identity,
}

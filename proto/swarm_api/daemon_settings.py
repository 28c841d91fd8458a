"""Settings of a node's two daemons: flags over the configuration file over the defaults.

/etc/raftswarm/raftswarm.toml
    state_dir = "/var/lib/raftswarm"
    run_dir = "/run/raftswarm"
    log_level = "info"                  # debug, info, warning, error
    log_format = "auto"                 # json, console; auto: console on a terminal
    metrics_token_file = ""             # the token that readers of metrics must have; see docs/operate/monitoring.md
    [manager]                           # of swarm-manager alone
    listen_address = "0.0.0.0:2377"
    metrics_address = ""                # HOST:PORT where Prometheus reads the manager's metrics; empty: nowhere
    audit_export = ""                   # a file, or "syslog", to copy the audit log to; empty: none
    election_timeout = "580ms"          # longer for slow disks: see docs/operate/managers.md
    acme_dns_hook = ""                  # this and the following: see docs/use/route-certificates.md
    acme_dns_wait = "60s"
    [worker]                            # of swarm-worker alone
    docker_host = "unix:///var/run/docker.sock"
    metrics_address = ""                # the same for the worker's metrics, at another port
    floating_address_hook = ""          # see docs/operate/proxy.md#in-a-cloud
    transfer_rate = "0"                 # this and the following: see docs/reference/images.md
    unused_images_age = "7d"
    unused_images_size = "10g"
    image_names_from = "nodes"
    registry_copies = "on"
"""

import re
import tomllib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, fields
from difflib import get_close_matches
from pathlib import Path
from typing import Any, TypeVar

from swarm_api.defaults import CONFIG_FILE
from swarm_api.files.user_text import odd_space_in, read_text
from swarm_api.node_paths import NodePaths

LOG_LEVELS = ("debug", "info", "warning", "error")
LOG_FORMATS = ("auto", "console", "json")
_PATHS = ("state_dir", "run_dir", "config_file", "metrics_token_file")
_SECTIONS = ("manager", "worker")
_MAX_FILE_BYTES = 1024 * 1024
_SHOWN_KEY_CHARACTERS = 60


class SettingsError(ValueError):
    """A flag or the configuration file is wrong; `str()` says what."""


@dataclass(frozen=True, slots=True)
class DaemonSettings(NodePaths):
    """What both daemons have; each adds the settings of its own section."""

    log_level: str = "info"
    log_format: str = "auto"
    metrics_token_file: Path | None = None
    config_file: Path | None = None  # None: the usual one, if it exists
    warnings: tuple[str, ...] = field(default=(), kw_only=True)  # about keys of the file that have no effect


S = TypeVar("S", bound=DaemonSettings)


def load_settings(kind: type[S], section: str, flags: Mapping[str, Any]) -> S:
    """The settings of the daemon whose own ones are in `[section]`. Flags that are None were not given.

    SettingsError names what is wrong.
    """
    given = {name: value for name, value in flags.items() if value is not None}
    values: dict[str, Any] = _read(given.get("config_file"), kind, section) | given
    values |= {name: Path(values[name]).absolute() for name in _PATHS if values.get(name)}
    settings = kind(**values)
    for name, choices in (("log_level", LOG_LEVELS), ("log_format", LOG_FORMATS)):
        if getattr(settings, name) not in choices:
            raise SettingsError(f"{name} must be one of {', '.join(choices)}, not {getattr(settings, name)!r}")
    return settings


def _read(chosen: Path | str | None, kind: type[S], section: str) -> dict[str, Any]:
    path = Path(chosen or CONFIG_FILE)
    try:
        data = _parse(read_text(path, _MAX_FILE_BYTES), path)
    except FileNotFoundError as error:
        if chosen is None:
            return {}
        raise SettingsError(f"the configuration file {path} does not exist") from error
    except OSError as error:
        raise SettingsError(f"the configuration file {path} cannot be read: {error.strerror}") from error
    own = data.get(section, {})
    if not isinstance(own, dict):
        raise SettingsError(f"{path}: {section} must be a section; write the line [{section}] above its settings")
    inherited = {setting.name for setting in fields(DaemonSettings)}
    shared = inherited - {"config_file", "warnings"}
    known = {setting.name for setting in fields(kind)} - inherited
    values = {name: data[name] for name in shared & data.keys()} | {name: own[name] for name in known & own.keys()}
    for name, value in values.items():
        if not isinstance(value, str):
            raise SettingsError(f"{path}: {name} must be a text in quotes")
    return values | {"warnings": tuple(f"{path}: {text}" for text in _unknown_keys(data, section, shared, known))}


def _parse(text: str, path: Path) -> dict[str, Any]:
    try:
        return tomllib.loads(text)
    except (ValueError, RecursionError) as error:
        reason = str(error)
        if (line := re.search(r"line (\d+)", reason)) and (space := odd_space_in(text.split("\n")[int(line[1]) - 1])):
            reason = f"in {line[0]}, {space}"
        raise SettingsError(f"the configuration file {path} cannot be read: {reason}") from error


def _unknown_keys(data: Mapping[str, Any], section: str, shared: set[str], known: set[str]) -> Iterator[str]:
    """Name each key without effect, and the nearest one with an effect. The other daemon checks its own section."""
    sections = {name: f"[{name}]" for name in (*_SECTIONS, section)}
    places = sections | {name: f"{name} above the first section" for name in shared}
    places |= {name: f"{name} in [{section}]" for name in known}
    unknown = [(name, "the top level") for name in data if name not in shared and name not in sections]
    unknown += [(name, f"[{section}]") for name in data.get(section, {}) if name not in known]
    for name, place in unknown:
        shown = name[:_SHOWN_KEY_CHARACTERS]
        nearest = get_close_matches(shown.lower(), places, n=1)
        remedy = f"did you mean {places[nearest[0]]}?" if nearest else "remove it, or move it to its section."
        yield f"{place} has no setting {shown!r}, so it is ignored; {remedy}"

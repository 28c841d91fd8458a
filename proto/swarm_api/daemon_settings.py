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
    acme_dns_hook = ""                  # this and the following: see docs/use/route-certificates.md
    acme_dns_wait = "60s"
    [worker]                            # of swarm-worker alone
    docker_host = "unix:///var/run/docker.sock"
    metrics_address = ""                # the same for the worker's metrics, at another port
    floating_address_hook = ""          # see docs/operate/floating-address.md
    transfer_rate = "0"                 # this and the following: see docs/use/images.md
    unused_images_age = "7d"
    unused_images_size = "10g"
    image_names_from = "nodes"
"""

import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Any, TypeVar

from swarm_api.defaults import CONFIG_FILE
from swarm_api.node_paths import NodePaths

LOG_LEVELS = ("debug", "info", "warning", "error")
LOG_FORMATS = ("auto", "console", "json")
_PATHS = ("state_dir", "run_dir", "config_file", "metrics_token_file")


class SettingsError(ValueError):
    """A flag or the configuration file is wrong; `str()` says what."""


@dataclass(frozen=True, slots=True)
class DaemonSettings(NodePaths):
    """What both daemons have; each adds the settings of its own section."""

    log_level: str = "info"
    log_format: str = "auto"
    metrics_token_file: Path | None = None
    config_file: Path | None = None  # None: the usual one, if it exists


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
        data = tomllib.loads(path.read_text())
    except FileNotFoundError as error:
        if chosen is None:
            return {}
        raise SettingsError(f"the configuration file {path} does not exist") from error
    except (OSError, ValueError) as error:
        raise SettingsError(f"the configuration file {path} cannot be read: {error}") from error
    shared = {field.name for field in fields(DaemonSettings)} - {"config_file"}
    known = [field.name for field in fields(kind) if field.name not in {*shared, "config_file"}]
    own = data.get(section, {})
    for name in own:
        if name not in known:
            raise SettingsError(f"{path}: [{section}] has no setting {name!r}; it has {', '.join(known)}")
    values: dict[str, Any] = {name: data[name] for name in shared if name in data} | own
    for name, value in values.items():
        if not isinstance(value, str):
            raise SettingsError(f"{path}: {name} must be a text in quotes")
    return values

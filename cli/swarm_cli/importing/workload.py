"""A service on its way into a compose file, and what the translations of services and of containers share."""

import re
from collections.abc import Callable, Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from typing import Any

from swarm_api.spec.port_reach import DATABASE_PORTS
from swarm_api.text.durations import go_duration

from swarm_cli.importing.survey import Json

PROJECT_LABEL = "com.docker.compose.project"
#: Docker's field, and the compose key with the function that converts its value. Both are paths with dots.
Table = Mapping[str, str | tuple[str, Callable[[Any], Any]]]
#: Docker leaves these out unless they are set, so a zero is a setting, too.
_ZERO_IS_SET = ("StopTimeout", "StopGracePeriod", "MemorySwappiness", "RestartPolicy.Delay")


@dataclass(frozen=True, slots=True)
class Replica:
    """A task or plain container. `container` is None if its engine was not read, or no longer has it."""

    node: str
    slot: int
    container: Json | None


@dataclass(slots=True)
class Workload:
    """A compose service whose `keys` still name networks, volumes, secrets and configs in full."""

    stack: str
    name: str
    keys: Json
    replicas: list[Replica]
    networks: dict[str, Json] = field(default_factory=dict)  #: as Docker describes them, by name
    volumes: dict[str, Json] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    copied_volumes: dict[str, str] = field(default_factory=dict)  #: new names by old ones
    data_label: str = ""  #: marks the `data_nodes`, unless there is exactly one
    data_nodes: list[str] = field(default_factory=list)
    copied_secrets: dict[str, str] = field(default_factory=dict)  #: paths in its plain containers, by the secret's name

    @property
    def full_name(self) -> str:
        """The name with its stack."""
        return f"{self.stack}_{self.name}"

    def note_database_ports(self) -> None:
        """Say which of its ports the cluster will close."""
        for port in self.keys.get("ports", ()):
            if port.get("target") in DATABASE_PORTS and port.get("published") and "host_ip" not in port:
                self.notes.append(
                    f"its database port {port['published']} will answer only on 127.0.0.1; if other machines need it, "
                    "give it 'host_ip: 0.0.0.0'."
                )


class Fields:
    """A document of Docker from which fields are taken, so that those without a translation can be named."""

    def __init__(self, document: Json) -> None:
        self._left = deepcopy(document)

    def take(self, path: str) -> Any:
        """Remove a field and return it, or None."""
        *parents, last = path.split(".")
        section = self._left
        for parent in parents:
            section = section.get(parent) or {}
        return section.pop(last, None)

    def translate(self, table: Table, prefix: str = "") -> Json:
        """Take the table's fields, and return the compose keys of those that are set."""
        keys: Json = {}
        for path, rule in table.items():
            key, convert = (rule, deepcopy) if isinstance(rule, str) else rule
            value = self.take(prefix + path)
            if value == 0 and path in _ZERO_IS_SET:
                put(keys, key, convert(value))
            elif value and (converted := convert(value)):
                put(keys, key, converted)
        return keys

    def notes(self) -> list[str]:
        """Name each field that is set and was not taken."""
        return [f"{path} has no equivalent and is left out." for path in _set_paths(self._left)]


def _set_paths(document: Json) -> Iterator[str]:
    for name, value in document.items():
        if isinstance(value, dict):
            yield from (f"{name}.{path}" for path in _set_paths(value))
        elif value and value != "default":
            yield name


def put(keys: Json, path: str, value: Any) -> None:
    """Set a nested key."""
    *parents, last = path.split(".")
    for parent in parents:
        keys = keys.setdefault(parent, {})
    keys[last] = value


def stack_name(name: str) -> str:
    """Return a name that is valid for a project and its folder."""
    return re.sub(r"[^a-z0-9_-]+", "-", name.lower()).strip("-_") or "imported"


def cpus(nano_cpus: int) -> str:
    """Write a number of processors."""
    return str(nano_cpus / 10**9)


def own_labels(labels: Mapping[str, str] | None) -> dict[str, str]:
    """Return the labels without those that Docker's tools add."""
    added = ("com.docker.stack.", "com.docker.compose.", "com.docker.volume.")
    return {key: value for key, value in (labels or {}).items() if not key.startswith(added)}


def ulimits(limits: list[Json]) -> Json:
    """Translate ulimits."""
    return {limit["Name"]: {"soft": limit["Soft"], "hard": limit["Hard"]} for limit in limits}


def _environment(entries: list[str]) -> dict[str, str]:
    return dict(entry.split("=", 1) for entry in entries if "=" in entry)


#: The fields that a container's Config and a service's ContainerSpec have in common.
PROCESS: Table = {
    "Image": "image",
    "Env": ("environment", _environment),
    "Labels": ("labels", own_labels),
    "Hostname": "hostname",
    "User": "user",
    "OpenStdin": "stdin_open",
    "StopSignal": "stop_signal",
    "Healthcheck.Test": "healthcheck.test",
    "Healthcheck.Retries": "healthcheck.retries",
    "Healthcheck.Interval": ("healthcheck.interval", go_duration),
    "Healthcheck.Timeout": ("healthcheck.timeout", go_duration),
    "Healthcheck.StartPeriod": ("healthcheck.start_period", go_duration),
    "Healthcheck.StartInterval": ("healthcheck.start_interval", go_duration),
}
_MOUNT: Table = {
    "Type": "type",
    "Source": "source",
    "Target": "target",
    "ReadOnly": "read_only",
    "Consistency": "consistency",
    "BindOptions.Propagation": "bind.propagation",
    "BindOptions.CreateMountpoint": "bind.create_host_path",
    "BindOptions.SELinux": "bind.selinux",  # not Docker's: it has this only among the options of a short form
    "VolumeOptions.NoCopy": "volume.nocopy",
    "VolumeOptions.Subpath": "volume.subpath",
    "TmpfsOptions.SizeBytes": "tmpfs.size",
    "TmpfsOptions.Mode": ("tmpfs.mode", "0{:o}".format),
}
_VOLUME: Table = {"Labels": "Labels", "DriverConfig.Name": "Driver", "DriverConfig.Options": "Options"}


def add_mount(workload: Workload, mount: Json) -> None:
    """Add an entry of Docker's `Mounts`."""
    fields = Fields(mount)
    keys = {"type": "bind"} | fields.translate(_MOUNT)
    volume = fields.translate(_VOLUME, "VolumeOptions.")
    if keys["type"] == "volume" and "source" in keys:
        workload.volumes[keys["source"]] = volume
    workload.keys.setdefault("volumes", []).append(keys)
    workload.notes += [f"at {keys['target']}, {note}" for note in fields.notes()]

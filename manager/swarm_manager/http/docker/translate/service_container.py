"""The `ContainerSpec` of Swarm mode's services and tasks."""

import base64
import re
from collections.abc import Callable, Iterator
from typing import Any

from swarm_api.defaults import STOP_GRACE_PERIOD_S
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import Mount

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.tables import (
    Child,
    Children,
    Custom,
    Group,
    Nanoseconds,
    Row,
    Table,
    Value,
    Word,
    harmless,
)

_SELINUX_PARTS = ("User", "Role", "Type", "Level")


def _unordered(field: str, meaning: Callable[[list[str]], object] = sorted) -> Row:
    """Return the row of a list that Docker's CLI rewrites at each update. It stays while its meaning does."""

    def read(fields: Fields, name: str, message: Any) -> None:
        if meaning(texts := fields.texts(name)) != meaning(list(getattr(message, field))):
            getattr(message, field)[:] = texts

    return Custom(Value(field).show, read)


def _capabilities(names: list[str]) -> set[str]:
    return {name.upper().removeprefix("CAP_") for name in names}


def _variables(env: list[str]) -> dict[str, str]:
    return {entry.partition("=")[0]: entry for entry in env}


def _show_hosts(spec: ContainerSpec) -> list[str] | None:
    return [" ".join(reversed(entry.split(":", 1))) for entry in spec.hosts] or None


def _read_hosts(fields: Fields, name: str, spec: ContainerSpec) -> None:
    lines = [line.split() for line in fields.texts(name)]
    if not all(words[1:] for words in lines):
        raise BadRequestError(f"Each of {fields.path(name)} must be an address and names, as in /etc/hosts")
    spec.hosts[:] = [f"{host}:{address}" for address, *hosts in lines for host in hosts]


def _privilege(option: str) -> Json:
    """Return a security option as a part of `Privileges`, which is empty if Swarm mode lacks it."""
    match re.split("[=:]", option, maxsplit=1):
        case ["no-new-privileges"] | ["no-new-privileges", "true"]:
            return {"NoNewPrivileges": True}
        case ["apparmor", "unconfined"]:
            return {"AppArmor": {"Mode": "disabled"}}
        case ["seccomp", "unconfined"]:
            return {"Seccomp": {"Mode": "unconfined"}}
        case ["seccomp", profile]:
            return {"Seccomp": {"Mode": "custom", "Profile": base64.b64encode(profile.encode()).decode()}}
        case ["label", "disable"]:
            return {"SELinuxContext": {"Disable": True}}
        case ["label", text] if (part := text.partition(":")[0].title()) in _SELINUX_PARTS:
            return {"SELinuxContext": {part: text.partition(":")[2]}}
    return {}


def _show_privileges(spec: ContainerSpec) -> Json | None:
    shown: Json = {}
    for option in spec.security_opt:
        for name, value in _privilege(option).items():
            shown[name] = shown.get(name, {}) | value if name == "SELinuxContext" else value
    return shown or None


def _security_options(privileges: Fields) -> Iterator[str]:
    selinux, seccomp, apparmor = map(privileges.child, ("SELinuxContext", "Seccomp", "AppArmor"))
    if privileges.flag("NoNewPrivileges"):
        yield "no-new-privileges"
    if selinux.flag("Disable"):
        yield "label=disable"
    yield from (f"label={part.lower()}:{selinux.text(part)}" for part in _SELINUX_PARTS if selinux.text(part))
    if _mode(apparmor, "disabled") == "disabled":
        yield "apparmor=unconfined"
    if (mode := _mode(seccomp, "unconfined", "custom")) == "unconfined":
        yield "seccomp=unconfined"
    elif mode == "custom":
        yield f"seccomp={seccomp.binary('Profile').decode(errors='replace')}"


def _mode(fields: Fields, *modes: str) -> str:
    if (mode := fields.text("Mode")) not in ("", "default", *modes):
        raise BadRequestError(f"{fields.path('Mode')} must be one of default, {', '.join(modes)}")
    return mode


def _read_privileges(fields: Fields, name: str, spec: ContainerSpec) -> None:
    asked = ContainerSpec(security_opt=_security_options(fields.child(name)))
    if _show_privileges(asked) != _show_privileges(spec):
        spec.security_opt[:] = [*(text for text in spec.security_opt if not _privilege(text)), *asked.security_opt]


def _show_tmpfs_options(mount: Mount) -> list[list[str]] | None:
    return [option.split("=", 1) for option in mount.tmpfs_options] or None


def _read_tmpfs_options(fields: Fields, name: str, mount: Mount) -> None:
    if (options := fields.raw(name)) is None:  # clients before API 1.46 drop the field
        return
    if not isinstance(options, list):
        raise BadRequestError(f"{fields.path(name)} must be a list")
    mount.tmpfs_options[:] = ["=".join(Fields({name: option}).texts(name)) for option in options]


MOUNT: Table = {
    "Type": Word("type"),
    "Source": Value("source"),
    "Target": Value("target"),
    "ReadOnly": Value("read_only"),
    "Consistency": harmless("default", "consistent", "cached", "delegated"),
    "BindOptions": Group({"Propagation": Value("bind_propagation"), "CreateMountpoint": Value("bind_create_source")}),
    "VolumeOptions": Group(
        {
            "NoCopy": Value("volume_no_copy"),
            "Labels": Value("volume_labels"),
            "Subpath": Value("volume_subpath"),
            "DriverConfig": Group({"Name": Value("volume_driver"), "Options": Value("volume_driver_opts")}),
        }
    ),
    "TmpfsOptions": Group(
        {
            "SizeBytes": Value("tmpfs_size_bytes"),
            "Mode": Value("tmpfs_mode"),
            "Options": Custom(_show_tmpfs_options, _read_tmpfs_options),
        }
    ),
}
HEALTH_CHECK: Table = {
    "Test": Value("test"),
    "Interval": Nanoseconds("interval"),
    "Timeout": Nanoseconds("timeout"),
    "Retries": Value("retries"),
    "StartPeriod": Nanoseconds("start_period"),
    "StartInterval": Nanoseconds("start_interval"),
}
ULIMIT: Table = {name: Value(name.lower(), always=True) for name in ("Name", "Soft", "Hard")}
_FILE = Child(
    "target", {name: Value(name.lower(), always=True) for name in ("Name", "UID", "GID", "Mode")}, always=True
)
_SECRET: Table = {"File": _FILE, "SecretID": Value("secret_id"), "SecretName": Value("secret_name")}
_CONFIG: Table = {"File": _FILE, "ConfigID": Value("config_id"), "ConfigName": Value("config_name")}
CONTAINER_SPEC: Table = {
    "Image": Value("image"),
    "Labels": Value("labels"),
    "Command": Value("command"),
    "Args": Value("args"),
    "Hostname": Value("hostname"),
    "Env": _unordered("env", _variables),
    "Dir": Value("dir"),
    "User": Value("user"),
    "Groups": _unordered("groups"),
    "Privileges": Custom(_show_privileges, _read_privileges),
    "Init": Value("init"),
    "StopSignal": Value("stop_signal"),
    "TTY": Value("tty"),
    "OpenStdin": Value("open_stdin"),
    "ReadOnly": Value("read_only"),
    "Mounts": Children("mounts", MOUNT, key=("type", "source", "target")),
    "StopGracePeriod": Nanoseconds("stop_grace_period", STOP_GRACE_PERIOD_S),
    "Healthcheck": Child("healthcheck", HEALTH_CHECK),
    "Hosts": Custom(_show_hosts, _read_hosts),
    "DNSConfig": Child("dns_config", {name: Value(name.lower()) for name in ("Nameservers", "Search", "Options")}),
    "Secrets": Children("secrets", _SECRET, key=("secret_id", "target.name")),
    "Configs": Children("configs", _CONFIG, key=("config_id", "target.name")),
    "Isolation": harmless("default"),
    "Sysctls": Value("sysctls"),
    "CapabilityAdd": _unordered("cap_add", _capabilities),
    "CapabilityDrop": _unordered("cap_drop", _capabilities),
    "Ulimits": Children("ulimits", ULIMIT, key=("name",)),
    "OomScoreAdj": Value("oom_score_adj"),
}

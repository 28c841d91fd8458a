"""The flags of `service create` and `service update` for the container, with docker's names.

A flag with a single value has the same name in both commands.  A flag that may be repeated is `--dns` in create, and
`--dns-add` and `--dns-rm` in update.
"""

import copy
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

import click
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.syntax.container_options import parse_device, parse_gpus, parse_security_option, parse_ulimit
from swarm_api.syntax.csv_fields import split_pair
from swarm_api.syntax.quantities import parse_size
from swarm_api.text.enums import from_label

from swarm_cli.flags.param_type import SIZE, Number, ParamType, enum_choice
from swarm_cli.render.output import warn

_Command = TypeVar("_Command", bound=Callable[..., Any])


@dataclass(frozen=True, slots=True)
class _List:
    """A flag that may be given several times; `key` is what identifies a value, and what --*-rm takes."""

    flag: str
    field: str  # of the container, with a dot where it is a part's
    metavar: str
    noun: str  # with its article, for the help
    parse: Callable[[str], Any] = str
    key: Callable[[Any], str] = str

    @property
    def type(self) -> Any:
        """For click."""
        return click.STRING if self.parse is str else ParamType(self.flag, self.parse)

    @property
    def stem(self) -> str:
        """The flag as part of a parameter's name."""
        return self.flag.replace("-", "_")

    def field_of(self, container: ContainerSpec) -> Any:
        """The repeated field that the flag changes."""
        part, _, field = self.field.rpartition(".")
        return getattr(getattr(container, part) if part else container, field)


def _pair(text: str) -> tuple[str, str]:
    return split_pair(text, "option")


_LISTS = (
    _List("host", "hosts", "NAME:ADDRESS", "a custom host-to-IP mapping"),
    _List("dns", "dns_config.nameservers", "ADDRESS", "a DNS server"),
    _List("dns-search", "dns_config.search", "DOMAIN", "a DNS search domain"),
    _List("dns-option", "dns_config.options", "OPTION", "a DNS option"),
    _List("group", "groups", "GROUP", "a supplementary user group"),
    _List("ulimit", "ulimits", "NAME=SOFT[:HARD]", "a ulimit", parse_ulimit, lambda u: str(u.name)),
    _List("device", "devices", "PATH[:TARGET[:rwm]]", "a host device", parse_device, lambda d: d.container_path),
    _List("device-cgroup-rule", "device_cgroup_rules", "RULE", "a device cgroup rule"),
    _List("security-opt", "security_opt", "OPTION", "a security option", parse_security_option),
)
_MAPS = (
    _List("sysctl", "sysctls", "KEY=VALUE", "a sysctl option", _pair),
    _List("storage-opt", "storage_opt", "KEY=VALUE", "a storage driver option", _pair),
    _List("annotation", "annotations", "KEY=VALUE", "a runtime annotation", _pair),
)
_SINGLE = {  # flag -> field of the container
    "interactive": "open_stdin",
    "privileged": "privileged",
    "domainname": "domainname",
    "shm_size": "shm_size_bytes",
    "pid": "pid_mode",
    "ipc": "ipc_mode",
    "uts": "uts_mode",
    "userns": "userns_mode",
    "cgroupns": "cgroupns_mode",
    "cgroup_parent": "cgroup_parent",
    "runtime": "runtime",
    "oom_score_adj": "oom_score_adj",
    "oom_kill_disable": "oom_kill_disable",
    "memory_swap": "memory_swap_bytes",
    "memory_swappiness": "memory_swappiness",
    "cpu_shares": "cpu_shares",
    "cpuset_cpus": "cpuset_cpus",
}


def single_options() -> list[Callable[[Any], Any]]:
    """The flags that have the same name in both commands."""
    option = click.option
    swap = ParamType("bytes", lambda text: -1 if text == "-1" else parse_size(text))
    return [
        option("--interactive/--no-interactive", "-i", default=None, help="Keep standard input open."),
        option("--privileged/--no-privileged", default=None, help="Run in privileged mode, if the cluster allows it."),
        option("--domainname", metavar="NAME", help="Container domain name."),
        option("--pull", type=enum_choice(ContainerSpec.PullPolicy), help="Image pull policy."),
        option("--gpus", type=ParamType("gpus", parse_gpus), metavar="all|N|device=ID", help="GPU devices to add."),
        option("--shm-size", type=SIZE, help="Size of /dev/shm, such as 64m."),
        option("--pid", metavar="host", help="PID namespace to use."),
        option("--ipc", metavar="private|shareable|host|none", help="IPC namespace to use."),
        option("--uts", metavar="host", help="UTS namespace to use."),
        option("--userns", metavar="host", help="User namespace to use."),
        option("--cgroupns", metavar="private|host", help="Cgroup namespace to use."),
        option("--cgroup-parent", metavar="CGROUP", help="Parent cgroup of the container."),
        option("--runtime", metavar="RUNTIME", help="Container runtime to use."),
        option("--oom-score-adj", type=Number(-1000, 1000), help="OOM score adjustment."),
        option("--oom-kill-disable/--no-oom-kill-disable", default=None, help="Disable the OOM killer."),
        option(
            "--memory-swap",
            type=swap,
            help="Memory plus swap limit; -1 for unlimited.",
        ),
        option("--memory-swappiness", type=Number(0, 100), help="Memory swappiness."),
        option("--cpu-shares", type=Number(min=0), help="CPU shares (relative weight). Default: 1024."),
        option("--cpuset-cpus", metavar="0-3,7", help="CPUs in which to allow execution."),
        option("--cap-add", multiple=True, metavar="CAPABILITY", help="Add a Linux capability."),
        option("--cap-drop", multiple=True, metavar="CAPABILITY", help="Drop a Linux capability."),
    ]


def create_list_options(command: _Command) -> _Command:
    """The repeatable flags of create."""
    for one in reversed((*_LISTS, *_MAPS)):
        add = click.option(
            f"--{one.flag}",
            f"{one.stem}_add",
            multiple=True,
            type=one.type,
            metavar=one.metavar,
            help=f"Add {one.noun}.",
        )
        command = add(command)
    return command


def update_list_options(command: _Command) -> _Command:
    """The repeatable flags of update: --*-add and --*-rm."""
    for one in reversed((*_LISTS, *_MAPS)):
        what = one.metavar.partition("=")[0].partition("[")[0]
        remove = click.option(f"--{one.flag}-rm", multiple=True, metavar=what, help=f"Remove {one.noun}.")
        add = click.option(
            f"--{one.flag}-add", multiple=True, type=one.type, metavar=one.metavar, help=f"Add or update {one.noun}."
        )
        command = add(remove(command))
    return command


def apply_container_flags(container: ContainerSpec, flags: Mapping[str, Any]) -> None:
    """Apply the given flags to `container`."""
    for flag, field in _SINGLE.items():
        if flags.get(flag) is not None:
            setattr(container, field, flags[flag])
    if flags.get("pull") is not None:
        container.pull_policy = from_label(ContainerSpec.PullPolicy, flags["pull"])
    if flags.get("gpus") is not None:
        del container.device_requests[:]
        container.device_requests.append(flags["gpus"])
    for one in _LISTS:
        change_items(one.field_of(container), flags, one.stem, one.key)
    for one in _MAPS:
        change_pairs(one.field_of(container), flags, one.stem)
    _apply_capabilities(container, flags.get("cap_add") or (), flags.get("cap_drop") or ())


def change_items(field: Any, flags: Mapping[str, Any], stem: str, key: Callable[[Any], str] = str) -> None:
    """Change a repeated field by the flags `stem`_add and `stem`_rm; an added item replaces one with the same key."""
    added, removed = flags.get(f"{stem}_add") or (), flags.get(f"{stem}_rm") or ()
    if not added and not removed:
        return
    gone = {item if isinstance(item, str) else key(item) for item in removed}
    warn_of_absent(stem, gone, map(key, field))
    items = {key(item): copy.deepcopy(item) for item in field if key(item) not in gone}
    items.update((key(item), item) for item in added)
    del field[:]
    field.extend(items.values())


def change_pairs(field: Any, flags: Mapping[str, Any], stem: str) -> None:
    """Change a map field by the flags `stem`_add and `stem`_rm."""
    removed = flags.get(f"{stem}_rm") or ()
    warn_of_absent(stem, removed, field)
    for key in removed:
        field.pop(key, None)
    for key, value in flags.get(f"{stem}_add") or ():
        field[key] = value


def warn_of_absent(stem: str, removed: Iterable[str], present: Iterable[str], what: str = "") -> None:
    """Warn of each value of the flag `stem`_rm that removes nothing. Not an error: scripts may run twice."""
    flag = stem.replace("_", "-")
    for key in sorted(set(removed).difference(present)):
        warn(f"--{flag}-rm has no effect: the service has no {what or flag} {key!r}.")


def _apply_capabilities(container: ContainerSpec, added: Sequence[str], dropped: Sequence[str]) -> None:
    """Adding a capability removes it from the dropped ones, and vice versa."""
    for new, held, other in (
        (added, container.cap_add, container.cap_drop),
        (dropped, container.cap_drop, container.cap_add),
    ):
        names = {_capability(name) for name in new}
        other[:] = [name for name in other if _capability(name) not in names]
        held[:] = [*(name for name in held if _capability(name) not in names), *new]


def _capability(name: str) -> str:
    return name.upper().removeprefix("CAP_")

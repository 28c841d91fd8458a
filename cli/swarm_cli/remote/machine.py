"""A machine: what a survey finds on it, and how it is changed."""

import contextlib
import os
import re
import shlex
import sys
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Self

import click
from swarm_api.addresses import is_ip
from swarm_api.defaults import SYSTEMD_UNIT
from swarm_api.node_file import NODE_FILE_NAME, NodeFile
from swarm_api.node_paths import NodePaths

from swarm_cli.errors import LoginError, MachineError, MachinesError
from swarm_cli.remote.ssh import Connection, last_line
from swarm_cli.render.output import echo

CHANGE_TIMEOUT_S = 1800.0
APT_WAIT_S = 300
APT_IS_LOCKED = "^E: Could not get lock|^dpkg: error: .* locked by another"  #: for grep -E, too
CREATOR_FILE = NodePaths().node_dir / "creator"
_AT_ONCE = 8  # a jump host's sshd drops connections when ten are logging in
_PASSWORD_TRIES = 3  # as sudo itself
_LOCK = "/run/raftswarm-setup.lock"
_SURVEY = f"""
has() {{ command -v "$1" >/dev/null && echo yes; }}
package() {{ dpkg-query -W -f "\\${{$2}}" "$1" 2>/dev/null; }}
unit() {{ systemctl "$1" --quiet {SYSTEMD_UNIT}; }}
echo "kernel=$(uname -s)"
echo "system=$(. /etc/os-release && echo "$PRETTY_NAME")"
echo "identity=$(cat /proc/sys/kernel/random/boot_id) $(readlink /proc/self/ns/net)"
echo "architecture=$(has apt-get >/dev/null && dpkg --print-architecture)"
echo "systemd=$([ -d /run/systemd/system ] && echo yes)"
echo "interrupted=$({{ ls /var/lib/dpkg/updates; dpkg -l | grep '^.[HUFWt] *R* '; }} 2>/dev/null | head -n 1)"
echo "dockerd=$(has dockerd)"
echo "engine_package=$(package docker.io db:Status-Status)"
echo "docker_ce=$(package docker-ce db:Status-Status)"
echo "docker_ce_cli=$(package docker-ce-cli db:Status-Status)"
echo "containerd_io=$(package containerd.io db:Status-Status)"
echo "python=$(package python3 Version | grep . || apt-cache policy python3 | sed -n 's/^ *Candidate: //p')"
echo "engine_runs=$(grep -s '/docker.sock$' /proc/net/unix | grep -qv /run/raftswarm/ && echo yes)"
echo "engine_snap=$(ls -d /snap/docker/current)"
echo "addresses=$(ip -o address | sed -n 's/.* inet6* \\([^ /]*\\).*/\\1/p' | tr '\\n' ' ')"
echo "image=$(grep -ls 'volumes-from raftswarm' "$(command -v swarm-cli)")"
echo "wg=$(has wg)"
echo "wireguard_module=$({{ [ -d /sys/module/wireguard ] || modprobe -nq wireguard ||
    grep -qs /wireguard.ko /lib/modules/$(uname -r)/modules.[bd]*; }} && echo yes)"
echo "wireguard_go=$(has wireguard-go)"
echo "tun=$(ls /dev/net/tun)"
echo "wireguard_offers=$(apt-cache pkgnames wireguard- | tr '\\n' ' ')"
echo "cli=$(has swarm-cli)"
echo "package=$(package raftswarm db:Status-Status)"
echo "version=$(package raftswarm Version)"
echo "daemon_stopped=$([ -d /run/systemd/system ] && unit is-enabled && ! unit is-active && echo yes)"
echo "starts_at_boot=$([ -d /run/systemd/system ] && unit is-enabled && echo yes)"
echo "manager_runs=$(grep -qs ' {NodePaths().manager_socket}$' /proc/net/unix && echo yes)"
echo "locked=$(ls {NodePaths().locked_mark})"
echo "creator=$(cat {CREATOR_FILE})"
echo "node=$(tr -d '\\n' <{NodePaths().node_dir / NODE_FILE_NAME})"
"""
#: Runs a script to its end even if the connection breaks: it neither reads from it nor writes to it meanwhile.  The
#: lock has the next survey wait for that end; only root may open it, because any reader could hold it.
_UNINTERRUPTED = f"""input=$(cat)
(umask 077; : >>{_LOCK})
output=$(printf %s "$input" | flock -o {_LOCK} sh -ec {{script}} 2>&1)
code=$?
printf '%s\\n' "$output"
exit $code"""
_ABSENT = ("", "not-installed", "config-files")
_WHOLE_OR_ABSENT = ("installed", *_ABSENT)
_NO_ROOM = re.compile("No space left on device|enough free space|Disk quota exceeded")
_NO_SOURCE = re.compile("Failed to fetch|Unable to locate package|no installation candidate|Depends: |broken packages")
_WRONG_VERSION = re.compile(r"Depends: ((?:python3|libc6) \(.{1,40}?\)) but (\S{1,60}) is (?:to be )?installed")
_PATH = re.compile(r"(?<![\w./])/[\w./+-]{0,200}\w")
_ID = re.compile("[0-9a-z]{1,64}")


@dataclass(frozen=True, slots=True)
class Facts:
    """What a machine says of itself."""

    system: str = ""
    identity: str = ""  #: the same by whichever name the machine is reached
    address: str = ""  #: its own end of the ssh connection; empty if other machines cannot use it
    architecture: str = ""  #: as Debian names it; empty without apt
    has_systemd: bool = False
    is_interrupted: bool = False  #: some package is half installed
    has_engine: bool = False
    engine_runs: bool = False
    has_raftswarm: bool = False
    version: str = ""  #: of the Debian package; empty when Raftswarm was installed in another way
    node_id: str = ""
    cluster_id: str = ""
    creator: str = ""  #: the id of the inventory for which this machine created its cluster
    daemon_is_stopped: bool = False  #: although its unit is enabled
    manager_runs: bool = False  #: and is not locked
    python: str = ""  #: such as 3.12: the one that apt has installed, or would; empty when it knows none
    uses_docker_ce: bool = False  #: it has some of Docker's own packages, with which docker.io conflicts
    starts_at_boot: bool = False  #: systemd starts its daemon
    has_engine_snap: bool = False
    interface_addresses: tuple[str, ...] = ()  #: empty when it lacks the command `ip`
    has_wg: bool = False  #: itself, or in Raftswarm's container image; wireguard-go likewise
    has_wireguard_module: bool = False
    has_wireguard_go: bool = False
    has_tun: bool = False  #: the device that wireguard-go needs
    wireguard_offers: tuple[str, ...] = ()  #: the packages that apt knows; empty until it has fetched its lists

    @property
    def boot_id(self) -> str:
        """The id that the kernel chooses at each boot."""
        return self.identity.partition(" ")[0]

    @staticmethod
    def parse(survey: str, address: str) -> "Facts":
        """The facts in the survey's output; MachineError when the machine cannot be a node."""
        said = {name: value for name, _, value in (line.partition("=") for line in survey.splitlines())}
        if said.get("kernel") != "Linux":
            raise MachineError("It does not run Linux, which a node needs; leave it out.")
        node_id, cluster_id = _parse_node(said.get("node", ""))
        python = re.match(r"\d\.\d{1,3}", said.get("python", ""))
        uses_docker_ce = said.get("engine_package", "") in _ABSENT and any(
            said.get(name, "") not in _ABSENT for name in ("docker_ce", "docker_ce_cli", "containerd_io")
        )
        return Facts(
            system=said.get("system", "")[:60] or "Linux",
            identity=said.get("identity", ""),
            address=address if is_ip(address) and not re.match(r"127\.|::1$|fe80:|.*%", address) else "",
            architecture=said.get("architecture", "")[:20],
            has_systemd=bool(said.get("systemd")),
            is_interrupted=bool(said.get("interrupted")),
            has_engine=bool(said.get("dockerd") or said.get("engine_runs"))
            and said.get("docker_ce" if uses_docker_ce else "engine_package") in _WHOLE_OR_ABSENT,
            engine_runs=bool(said.get("engine_runs")),
            has_raftswarm=bool(said.get("cli")) and said.get("package") in _WHOLE_OR_ABSENT,
            version="" if said.get("package") == "config-files" else said.get("version", "")[:60],  # it was removed
            node_id=node_id,
            cluster_id=cluster_id,
            creator=said.get("creator", ""),
            daemon_is_stopped=bool(said.get("daemon_stopped")),
            manager_runs=bool(said.get("manager_runs")) and not said.get("locked"),
            python=python[0] if python else "",
            uses_docker_ce=uses_docker_ce,
            starts_at_boot=bool(said.get("starts_at_boot")),
            has_engine_snap=bool(said.get("engine_snap")),
            interface_addresses=tuple(said.get("addresses", "").split()),
            has_wg=bool(said.get("wg") or said.get("image")),
            has_wireguard_module=bool(said.get("wireguard_module")),
            has_wireguard_go=bool(said.get("wireguard_go") or said.get("image")),
            has_tun=bool(said.get("tun")),
            wireguard_offers=tuple(said.get("wireguard_offers", "").split()),
        )


def _parse_node(text: str) -> tuple[str, str]:
    if not text:
        return "", ""
    with contextlib.suppress(ValueError):
        node = NodeFile.parse(text)
        if _ID.fullmatch(node.node_id) and _ID.fullmatch(node.cluster_id):
            return node.node_id, node.cluster_id
    raise MachineError("It has the damaged files of a node; remove them with 'swarm-cli leave --force' on it.")


class Machine:
    """A machine that the user named; `Machines.reach` connects to it."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.connection = Connection(name)
        self.facts = Facts()

    def survey(self) -> None:
        """Read the facts, once no change is under way."""
        unless_busy = f"[ ! -e {_LOCK} ] || flock -n {_LOCK} true || exit {os.EX_TEMPFAIL}"
        found = self.connection.run(unless_busy + _SURVEY, timeout_s=CHANGE_TIMEOUT_S)
        if found.code == os.EX_TEMPFAIL:
            echo(f"{self.name}: waiting for a step of an earlier command to end", err=True)
            found = self.connection.run(f"flock {_LOCK} true{_SURVEY}", timeout_s=CHANGE_TIMEOUT_S)
        self.facts = Facts.parse(found.out, self.connection.address)

    def change(self, script: str, secret: str = "") -> str:
        """Run a script to its end, with `secret` as its input, and return its output. Raises MachineError."""
        wrapped = _UNINTERRUPTED.format(script=shlex.quote(script))
        done = self.connection.run(wrapped, secret.encode(), CHANGE_TIMEOUT_S)
        if done.code != 0:
            raise explain(done.out + done.err)
        return done.out


def explain(output: str) -> MachineError:
    """The error for a script that failed with this output."""
    if full := "\n".join(filter(_NO_ROOM.search, output.splitlines())):
        # dpkg removes what it has unpacked, so `df` alone may show no full disk.
        where = f" at {path[0]}" if (path := _PATH.search(full)) else ""
        return MachineError(f"Its disk is full{where}; see 'df -h' on it, and make room.")
    if locked := re.search(f"({APT_IS_LOCKED}).*", output, re.MULTILINE):
        return MachineError(
            f"Another program still uses apt after {APT_WAIT_S // 60} minutes ({last_line(locked[0])}); let it finish."
        )
    if "E: Could not read meta data from" in output:
        return MachineError("The package is damaged or cut short; download or build it again.")
    if wrong := _WRONG_VERSION.search(output):
        return MachineError(
            f"A package needs {wrong[1]}, and its system has {wrong[2]}; use another release of the system, or run "
            "Raftswarm's container image on it."
        )
    errors = re.findall("^(?:Error|E|dpkg(?:-deb)?: error):? (.*)", output, re.MULTILINE)
    if any(map(_NO_SOURCE.search, errors)):  # a warning of `apt-get update` may have the cause
        cause = last_line(next(filter(_NO_SOURCE.search, output.splitlines())))
        return MachineError(f"apt cannot get packages ({cause}); check its network and apt's sources.")
    return MachineError(f"{'. '.join(map(last_line, errors[:3] or [output])) or 'It failed without a message'}.")


def on_each(machines: Iterable[Machine], work: Callable[[Machine], None]) -> dict[str, MachineError]:
    """Do something on machines in parallel; returns the errors by the machines' names."""
    pool, errors = ThreadPoolExecutor(_AT_ONCE), {}
    try:
        for name, future in {one.name: pool.submit(work, one) for one in machines}.items():
            try:
                future.result()
            except MachineError as error:
                errors[name] = error
    finally:
        pool.shutdown(wait=False, cancel_futures=True)  # after Ctrl-C, the work ends with its connection
    return errors


class Machines:
    """The connections of one command; a context manager."""

    def __init__(self, sudo_password: str | None = None) -> None:
        self._sudo_password = sudo_password
        self._typed_password: str | None = None
        self._known: dict[str, Machine] = {}
        self._errors: dict[str, MachineError] = {}
        self.cleanup = contextlib.ExitStack()  #: what ends with the command

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.cleanup.close()

    def __getitem__(self, name: str) -> Machine:
        return self._known[name]

    def reach(self, names: Sequence[str]) -> tuple[list[Machine], dict[str, MachineError]]:
        """Log in and survey, once for each name; returns the machines where that worked, and the others' errors."""
        new = [Machine(name) for name in dict.fromkeys(names) if name not in self._known]
        for machine in new:
            self._known[machine.name] = machine
            self.cleanup.callback(machine.connection.close)
        self._enter(new, lambda one: one.connection.log_in(), lambda one: one.connection.log_in(may_ask=True))
        self._enter(new, self._become_root, self._ask_for_sudo)
        self._errors |= on_each((one for one in new if one.name not in self._errors), Machine.survey)
        if unknown := [one.name for one in new if one.connection.is_new]:
            echo(f"ssh had not seen {', '.join(unknown)} before, and remembers the host keys.", err=True)
        errors = {name: self._errors[name] for name in names if name in self._errors}
        return [self._known[name] for name in dict.fromkeys(names) if name not in errors], errors

    def reach_all(self, names: Sequence[str]) -> list[Machine]:
        """`reach`; MachinesError unless it works for all."""
        machines, errors = self.reach(names)
        MachinesError.check(errors)
        return machines

    def reach_again(self, name: str) -> None:
        """Reach a machine even if that has failed before. Raises MachineError."""
        if self._errors.pop(name, None):
            self._known.pop(name).connection.close()
        _, errors = self.reach([name])
        if errors:
            raise errors[name]

    def _enter(
        self, machines: list[Machine], silently: Callable[[Machine], None], asking: Callable[[Machine], None]
    ) -> None:
        """Try all machines in parallel, then one by one those that have a question."""
        for name, error in on_each((one for one in machines if one.name not in self._errors), silently).items():
            if not (isinstance(error, LoginError) and sys.stdin.isatty()):
                self._errors[name] = error
                continue
            try:
                asking(self._known[name])
            except MachineError as final:
                self._errors[name] = final

    def _become_root(self, machine: Machine) -> None:
        try:
            machine.connection.become_root()
        except LoginError:
            if self._sudo_password is None:
                raise
            machine.connection.become_root(self._sudo_password)

    def _ask_for_sudo(self, machine: Machine) -> None:
        """Asks for each machine: none learns the password of another unless the user says that it is the same."""
        previous = self._typed_password
        question = f"Password for sudo on {machine.name}{' (Enter: the same)' if previous else ''}"
        for tries_left in reversed(range(_PASSWORD_TRIES)):
            password = click.prompt(question, previous, hide_input=True, show_default=False, err=True)
            try:
                machine.connection.become_root(password)
            except LoginError:
                if not tries_left:
                    raise
                echo("sudo refuses the password; try again.", err=True)
            else:
                self._typed_password = password
                return

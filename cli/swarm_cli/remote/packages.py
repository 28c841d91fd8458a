"""Debian packages of Raftswarm on this machine, and the steps that install them and Docker on others."""

import hashlib
import os
import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import click
from swarm_api.defaults import SYSTEMD_UNIT
from swarm_api.releases import Release, node_refusal

from swarm_cli.errors import InputError, MachineError
from swarm_cli.packaging import cache
from swarm_cli.packaging.deb import PYTHONS
from swarm_cli.packaging.environment import PROCESSORS
from swarm_cli.packaging.installation import Installation
from swarm_cli.remote.machine import APT_IS_LOCKED, APT_WAIT_S, CHANGE_TIMEOUT_S, Machine, explain
from swarm_cli.remote.plan import Say, Step, script_step
from swarm_cli.remote.python_versions import supported_pythons
from swarm_cli.render.output import warn

_FILE_NAME = re.compile(r"raftswarm_(?P<version>[0-9][0-9A-Za-z.+~-]*)_(?P<architecture>[a-z0-9]+)\.deb")
_COPY = "/var/cache/raftswarm.deb"
_RECEIVE = f"""set -e
part=$(mktemp {_COPY}.XXXXXX)
trap "rm -f $part" EXIT PIPE
dd of=$part bs=64K status=none
echo "{{digest}}  $part" | sha256sum --check --quiet
chmod 644 $part
mv $part {_COPY}"""
# A new machine may still be updating itself, and apt's own DPkg::Lock::Timeout covers neither the lock of its lists nor
# that of its downloads.  One source that fails need not matter.  needrestart would restart the engine.
_PREPARE = f"""set -e
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 LC_ALL=C.UTF-8
when_unlocked() {{
    for second in $(seq {APT_WAIT_S}); do
        said=$("$@" 2>&1) && code=0 || code=$?
        printf %s "$said" | grep -Eq "{APT_IS_LOCKED}" || {{ printf '%s\\n' "$said"; return $code; }}
        sleep 1
    done
    printf '%s\\n' "$said"; exit 1
}}
get() {{ when_unlocked apt-get install -qy --no-install-recommends --no-remove \\
    -o Dpkg::Options::=--force-confold "$@"; }}
offered() {{ for name; do apt-cache show $name 2>/dev/null | grep -q ^Package: && echo $name; done; }}
when_unlocked apt-get update -q || true"""
_REPAIR = "when_unlocked dpkg --force-confold --configure -a || true\nget --fix-broken"
_FOR_BUILDS = "git xz-utils"  # the engine runs them for a context that is a URL
# Of what the engines only recommend: what pulls, builds and a kernel with AppArmor need.
_FOR_ENGINE = f"ca-certificates {_FOR_BUILDS} $(grep -qs Y /sys/module/apparmor/parameters/enabled && echo apparmor)"
_DOCKER_IO = f"docker.io $(offered docker-cli {_FOR_ENGINE})"
_DOCKER_CE = f"docker-ce $(offered {_FOR_ENGINE})"
# The settings of docs/start/install.md. The engine would not start with one that is also among its flags, nor with
# live-restore as a former member of a Docker Swarm.
_CONFIGURE_ENGINE = """settings=/etc/docker/daemon.json
if ! [ -e $settings -o -L $settings -o -e /var/lib/docker/swarm/docker-state.json ] &&
    ! grep -ERqs 'live-restore|userland-proxy' /etc/default/docker /etc/systemd/system/docker.service*; then
    mkdir -p /etc/docker
    echo '{"live-restore": true, "userland-proxy": false}' >$settings.new
    mv $settings.new $settings
fi"""
# What our package recommends (packaging/debian/control), and what that of 0.7 does.
_RECOMMENDED = f"$(offered wireguard-tools {_FOR_BUILDS})"
# `enable` has systemd read all units three times, even if there is nothing to do.
_START_ENGINE = "systemctl is-enabled --quiet docker || systemctl enable docker\nsystemctl start docker"


@dataclass(frozen=True)
class Package:
    """A file raftswarm_VERSION_ARCHITECTURE.deb."""

    path: Path
    version: str
    architecture: str

    @cached_property
    def content(self) -> bytes:
        """All of it; InputError when it cannot be read, or is not a package."""
        try:
            data = self.path.read_bytes()
        except OSError as error:
            raise InputError(f"The package {self.path} cannot be read: {error.strerror}.") from error
        if not data.startswith(b"!<arch>\n"):
            raise InputError(f"{self.path} is not a Debian package; build one with 'scripts/package deb'.")
        return data

    @property
    def pythons(self) -> tuple[str, ...]:
        """The versions of Python that it runs on, oldest first; none if it does not tell."""
        return supported_pythons(self.content)

    @property
    def title(self) -> str:
        """What a plan calls it."""
        return str(self.path)


@dataclass(frozen=True)
class OwnPackage(Package):
    """The package of this client. It is built only when a machine needs its content."""

    installation: Installation
    cli: click.Command

    @cached_property
    def content(self) -> bytes:
        cache.provide(self.installation, self.architecture, self.cli)
        return super().content

    @property
    def pythons(self) -> tuple[str, ...]:
        return PYTHONS

    @property
    def title(self) -> str:
        return self.path.name


def with_own_packages(found: Sequence[Package], installation: Installation, cli: click.Command) -> list[Package]:
    """Return the packages that were found, which are preferred, and then this client's own for each processor."""
    version = installation.version
    if found and version_order(found[0].version) < version_order(version):
        warn(f"{found[0].path} is older than this swarm-cli; move it away if you want to install {version}.")
    own = [OwnPackage(cache.file_of(installation, name), version, name, installation, cli) for name in PROCESSORS]
    return [*found, *own]


def version_order(version: str) -> tuple[list[int], bool, str]:
    """A key that sorts versions: 0.9.0, 0.10.0~rc1, 0.10.0."""
    release, _, candidate = version.partition("~")
    return [int(number) for number in re.findall("[0-9]+", release)], not candidate, candidate


def find_packages(given: Sequence[Path], remembered: Sequence[str] = ()) -> list[Package]:
    """The packages that are `given`, as files or folders, newest first; InputError for a path without any.

    When none is given: those in this folder, in dist/, and in the `remembered` folders, unless another user owns them.
    """
    found = []
    for path in given:
        if not (packages := _packages_at(path)):
            raise InputError(f"There is no raftswarm_VERSION_ARCH.deb at {path}; 'scripts/package deb' builds one.")
        found += packages
    if not given:
        nearby = (one for folder in (".", "dist", *remembered) for one in _packages_at(Path(folder)))
        found = [one for one in nearby if one.path.lstat().st_uid in (0, os.geteuid())]
    return sorted(found, key=lambda one: version_order(one.version), reverse=True)


def _packages_at(path: Path) -> list[Package]:
    files = sorted(path.glob("*.deb")) if path.is_dir() else [path]
    named = ((file, _FILE_NAME.fullmatch(file.name)) for file in files if file.is_file())
    return [Package(file, name["version"], name["architecture"]) for file, name in named if name]


def package_for(machine: Machine, packages: Sequence[Package]) -> Package:
    """The first of the packages that fits the machine; MachineError when none does."""
    architecture = machine.facts.architecture
    if not architecture:
        raise MachineError("It has no apt, so Raftswarm cannot be installed from here; install its wheel by hand.")
    for package in packages:
        if package.architecture == architecture:
            _check_python(machine.facts.python, package)
            return package
    if architecture not in PROCESSORS:
        raise MachineError(
            f"Its system is for {architecture}, and Raftswarm needs {' or '.join(PROCESSORS)}; install such a 64-bit "
            "system on it, or leave it out."
        )
    raise MachineError(
        f"There is no package for it here (raftswarm_VERSION_{architecture}.deb); build one with 'scripts/package "
        f"deb --arch {architecture}', and name it with --package."
    )


def _check_python(python: str, package: Package) -> None:
    supported = package.pythons if python else ()
    if supported and python not in supported:
        is_old = version_order(python) < version_order(supported[0])
        remedy = "upgrade its system" if is_old else "name a newer package with --package"
        raise MachineError(
            f"Its system has Python {python}, and {package.path.name} needs {supported[0]} to {supported[-1]}; "
            f"{remedy}, or run Raftswarm's container image on it."
        )


def _missing_package(machine: Machine, packages: Sequence[Package], cluster: Release | None) -> Package | None:
    def is_admitted(version: str) -> bool:
        return not (cluster and version and node_refusal(version, cluster))

    facts = machine.facts
    if facts.has_raftswarm and (facts.node_id or is_admitted(facts.version)):
        return None
    versions = [one.version for one in packages if one.architecture == facts.architecture]
    versions += [facts.version] if facts.has_raftswarm else []
    if versions and not any(map(is_admitted, versions)):
        raise MachineError(
            f"A cluster of version {cluster} does not admit Raftswarm {' or '.join(dict.fromkeys(versions))}; name a "
            f"package of {cluster} with --package."
        )
    return package_for(machine, [one for one in packages if is_admitted(one.version)])


def provision(
    machine: Machine, packages: Sequence[Package], cluster: Release | None = None, *, may_install_engine: bool
) -> list[Step]:
    """The steps after which the machine has Raftswarm and a running engine; MachineError when there are none such.

    A machine that is not a node yet gets another package if a cluster of that version would refuse its own.
    """
    facts = machine.facts
    if not (facts.engine_runs and facts.has_engine):
        if not may_install_engine:
            raise MachineError("Docker does not run on it; start it, or allow that with --engine install.")
        if not (facts.has_systemd and (facts.has_engine or facts.architecture)):
            raise MachineError("Docker does not run on it, and it lacks apt or systemd; install and start it by hand.")
    package = _missing_package(machine, packages, cluster)
    steps = install(machine, package, with_engine=not facts.has_engine) if package or not facts.has_engine else []
    if not facts.engine_runs:
        steps.append(script_step(machine, "start Docker", _START_ENGINE))
    if facts.node_id and facts.daemon_is_stopped:
        steps.append(script_step(machine, "start the daemon", f"systemctl start {SYSTEMD_UNIT}"))
    return steps


def install(machine: Machine, package: Package | None, *, with_engine: bool = False) -> list[Step]:
    """The steps that install the package and the engine, after completing an installation that was interrupted."""
    engine = _DOCKER_CE if machine.facts.uses_docker_ce else _DOCKER_IO
    wanted = {"Docker": engine} if with_engine else {}
    if package:
        wanted[f"Raftswarm {package.version}"] = f"--allow-downgrades {_COPY} {_RECOMMENDED}"
    lines, title = [_PREPARE], f"install {' and '.join(wanted)}"
    if with_engine:
        lines.append(_CONFIGURE_ENGINE)  # first, because its package starts it
    if machine.facts.is_interrupted:
        # apt repairs nothing while a package is half installed that its sources do not have.
        lines += [f"when_unlocked dpkg --unpack {_COPY} || true", _REPAIR] if package else [_REPAIR]
        title = f"repair half-installed packages and {title}"
    lines += [f"get {' '.join(wanted.values())}", f"rm -f {_COPY}"]
    step = script_step(machine, title, "\n".join(lines))
    return [_copy(machine, package), step] if package else [step]


def apt_script(names: Sequence[str]) -> str:
    """Return the script that installs these packages of the machine's own system."""
    return f"{_PREPARE}\nget {shlex.join(names)}"


def _copy(machine: Machine, package: Package) -> Step:
    script = _RECEIVE.format(digest=hashlib.sha256(package.content).hexdigest())

    def run(_: Say) -> None:
        done = machine.connection.run(script, package.content, CHANGE_TIMEOUT_S)
        if done.code != 0:
            raise explain(done.out + done.err)

    return Step(
        f"copy {package.title}",
        run,
        f"{machine.connection.shown(script, has_input=True)} <{shlex.quote(str(package.path))}",
    )

"""Other versions of Docker's engine than the installed one: `scripts/engine`.

They are Debian's packages of other releases, unpacked into a cache (/var/cache/raftswarm/engines, or $RAFTSWARM_CACHE)
and never installed. `engines.toml` names each package with its version and hash. Debian keeps only the newest version
of a package: when it has another one, `fetch` says so and takes it only when asked to.
"""

from __future__ import annotations

import argparse
import re
import shutil
import sys
import tempfile
import tomllib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed.errors import TestbedError
from testbed.images.catalogue import cache_folder, locked
from testbed.images.packages import Packages
from testbed.process import run

DESCRIPTION = """\
Other versions of Docker's engine, for the testbed. Nothing is installed on this machine.

  scripts/engine fetch 28             download Docker 28 and unpack it into a cache
  scripts/engine ls                   which versions there are
  scripts/testbed up 3 --engine 28    hosts with it; TESTBED_ENGINE=28 does the same for tests
"""
_PINS = Path(__file__).with_name("engines.toml")
_KEYRING = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
_PROGRAMS = ("docker.io", "docker-cli", "containerd", "runc")  # docker-init is the machine's own
_LIBRARIES = ("libc6", "libseccomp2")  # runc needs newer ones than Debian 12 has; the other programs do not


@dataclass(frozen=True)
class Package:
    """A package as a release of Debian offers it."""

    name: str
    file: str  # name_version_architecture.deb
    sha256: str

    @property
    def version(self) -> str:
        return self.file.split("_")[1].replace("%3a", ":")


def fetch(version: str, *, any_package: bool = False) -> Path:
    """Have an engine in the cache, and return the folder with its programs.

    `any_package` also accepts packages of this version that are not pinned; apt checks Debian's signature of all.
    """
    if version not in _pins():
        raise TestbedError(f"Docker {version} cannot be fetched: there is {', '.join(_pins())}")
    target = _folder() / version
    with locked(_folder()):
        if not (target / "packages").exists():
            shutil.rmtree(target, ignore_errors=True)
            with tempfile.TemporaryDirectory(dir=_folder(), prefix="archives-") as archives:
                _make(version, Path(archives), target, any_package=any_package)
    return target / "bin"


def fetch_compose() -> Path:
    """Have the newest docker compose that Debian offers in the cache, and return the program."""
    program = _folder() / "docker-compose"
    with locked(_folder()):
        if not program.exists():
            with tempfile.TemporaryDirectory(dir=_folder(), prefix="archives-") as name:
                archives = Path(name)
                apt = _Apt(archives, "sid")
                (package,) = apt.offered([program.name])
                apt.download([package])
                run(["dpkg-deb", "-x", archives / package.file, archives])
                next(archives.glob(f"usr/*/docker/cli-plugins/{program.name}")).rename(program)
    return program


def _make(version: str, archives: Path, target: Path, *, any_package: bool) -> None:
    pins = _pins()[version]
    release = pins["release"]
    apt = _Apt(archives, release)
    offered = apt.offered((*_PROGRAMS, *_LIBRARIES))
    engine = next(package.version for package in offered if package.name == "docker.io")
    if engine.partition(".")[0] != version:
        raise TestbedError(
            f"Docker {version} cannot be fetched any more: Debian's {release} has {engine}; copy {target} from a "
            "machine that has it"
        )
    others = [f"{package.name} {package.version}" for package in offered if pins.get(package.file) != package.sha256]
    if others and not any_package:
        raise TestbedError(
            f"Debian's {release} has other packages now than testbed/engines.toml names: {', '.join(others)}; "
            f"accept them with scripts/engine fetch {version} --any-package"
        )
    apt.download(offered)
    _unpack_programs(archives, offered, target / "bin")
    _unpack_libraries(archives, offered, target)
    (target / "packages").write_text("".join(f"{package.file} {package.sha256}\n" for package in offered))


def _unpack_programs(archives: Path, offered: Iterable[Package], target: Path) -> None:
    target.mkdir(parents=True)
    for package in offered:
        if package.name in _PROGRAMS:
            root = archives / package.name
            run(["dpkg-deb", "-x", archives / package.file, root])
            for program in [*root.glob("usr/sbin/*"), *root.glob("usr/bin/*")]:
                if not program.is_symlink():
                    program.rename(target / program.name)


def _unpack_libraries(archives: Path, offered: Iterable[Package], target: Path) -> None:
    """Write the path of its C library into runc: a wrapper would not do, as runc starts itself by /proc/self/exe."""
    libraries = target / "lib"
    libraries.mkdir()
    for package in offered:
        if package.name in _LIBRARIES:
            run(["dpkg-deb", "-x", archives / package.file, archives / "libraries"])
    for library in (archives / "libraries" / "usr" / "lib").glob("*/*.so*"):
        library.rename(libraries / library.name)
    loader = next(libraries.glob("ld-linux*.so*"))
    tools = Packages(archives / "tools")
    patchelf = tools.closure(["patchelf"])["patchelf"]
    tools.fetch(["patchelf"])
    run(["dpkg-deb", "-x", patchelf, archives / "patchelf"])
    change: list[str | Path] = ["--set-interpreter", loader, "--set-rpath", libraries, "--force-rpath"]
    run([archives / "patchelf" / "usr" / "bin" / "patchelf", *change, target / "bin" / "runc"])


class _Apt:
    """apt for another release of Debian, with lists and packages in a folder of its own."""

    def __init__(self, folder: Path, release: str) -> None:
        self._folder = folder
        (folder / "lists" / "partial").mkdir(parents=True)
        (folder / "status").touch()
        signed_by = f"[signed-by={_KEYRING}] " if _KEYRING.exists() else ""
        (folder / "sources.list").write_text(f"deb {signed_by}{debian_source()} {release} main\n")

    def offered(self, names: Sequence[str]) -> list[Package]:
        """The newest version of these packages."""
        self._run("apt-get", "update", timeout_s=300)
        said = self._run("apt-get", "--print-uris", "download", *names)
        found = re.findall(r"^'\S+' ((\S+?)_\S+) \d+ SHA256:(\w+)", said, re.MULTILINE)
        return [Package(name, file, sha256) for file, name, sha256 in found]

    def download(self, packages: Iterable[Package]) -> None:
        """Put these packages into the folder; apt compares them with the hashes that Debian signed."""
        wanted = [f"{package.name}={package.version}" for package in packages]
        self._run("apt-get", "download", *wanted, timeout_s=600)

    def _run(self, program: str, *words: str, timeout_s: float = 60) -> str:
        settings = {
            "Dir::Etc::SourceList": self._folder / "sources.list",
            "Dir::Etc::SourceParts": "-",
            "Dir::State::Lists": self._folder / "lists",
            "Dir::State::status": self._folder / "status",
            "Dir::Cache": self._folder / "cache",
            "APT::Sandbox::User": "root",
        }
        options = [word for key, value in settings.items() for word in ("-o", f"{key}={value}")]
        argv = [program, "-q", *options, *words]
        return run(["sh", "-c", 'cd "$0" && exec "$@"', self._folder, *argv], timeout_s=timeout_s).stdout


def debian_source() -> str:
    """The address from which this machine gets its own Debian packages."""
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Created-By: Packages", "Label: Debian"]
    found = run(query).stdout.split()
    if not found:
        run(["apt-get", "update", "-qq"], timeout_s=300)  # a fresh machine has no lists yet
        found = run(query).stdout.split()
    if not found:
        raise TestbedError("apt has no source of Debian packages, for other engines and roots: use a Debian machine")
    return found[0]


def main(argv: list[str] | None = None) -> int:
    """Run one command; returns the exit code. What failed is one sentence on stderr."""
    parser = argparse.ArgumentParser(
        prog="scripts/engine", description=DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    commands = parser.add_subparsers(title="commands", dest="command", metavar="COMMAND", required=True)
    commands.add_parser("ls", help="list the versions, and the packages of those in the cache")
    fetching = commands.add_parser("fetch", help="download an engine and unpack it into the cache")
    fetching.add_argument("version", choices=list(_pins()), metavar="VERSION", help=" or ".join(_pins()))
    fetching.add_argument("--any-package", action="store_true", help="accept packages that are not pinned")
    options = parser.parse_args(argv)
    try:
        if options.command == "fetch":
            print(fetch(options.version, any_package=options.any_package))
        else:
            _list()
    except TestbedError as error:
        print(f"engine: {error}", file=sys.stderr)
        return 1
    return 0


def _list() -> None:
    for version in _pins():
        kept = _folder() / version / "packages"
        files = (
            [line.split()[0].removesuffix(".deb") for line in kept.read_text().splitlines()] if kept.exists() else []
        )
        print(f"{version}  {' '.join(files) or 'not fetched'}")


def _folder() -> Path:
    return cache_folder().with_name("engines")


def _pins() -> dict[str, dict[str, str]]:
    """Version -> the release of Debian that has it, and the hash of each file."""
    pins: dict[str, dict[str, str]] = tomllib.loads(_PINS.read_text())
    return pins

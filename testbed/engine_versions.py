"""Other versions of Docker's engine than the installed one: `scripts/engine`.

They are Debian's packages of other releases, unpacked into a cache (/var/cache/raftswarm/engines, or $RAFTSWARM_CACHE)
and never installed. A stable release's packages are taken with their latest fixes. For the unstable suite,
`engines.toml` names each package with its version and hash. Debian keeps only the newest version of a package: when it
has another one, `fetch` says so and takes it only when asked to.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
import tomllib
from collections.abc import Iterable
from pathlib import Path

from testbed import stable
from testbed.apt import Apt, Package
from testbed.errors import TestbedError
from testbed.images.catalogue import cache_folder, locked
from testbed.linking import link_with_packages
from testbed.process import run

DESCRIPTION = """\
Other versions of Docker's engine, for the testbed. Nothing is installed on this machine.

  scripts/engine fetch 28             download Docker 28 and unpack it into a cache
  scripts/engine ls                   which versions there are
  scripts/testbed up 3 --engine 28    hosts with it; TESTBED_ENGINE=28 does the same for tests
"""
_PINS = Path(__file__).with_name("engines.toml")
_PROGRAMS = ("docker.io", "docker-cli", "containerd", "runc")  # docker-init is the machine's own
_LIBRARIES = ("libc6", "libseccomp2")  # the machine's own may be too old for the programs


def fetch(version: str, *, any_package: bool = False) -> Path:
    """Have an engine in the cache, and return the folder with its programs.

    `any_package` accepts what that release of Debian has now, also a later major version (see `major_version`); apt
    checks Debian's signature of all packages.
    """
    if version not in _pins():
        raise TestbedError(f"Docker {version} cannot be fetched: there is {', '.join(_pins())}")
    stable.check_release(_pins()[version]["release"])
    target = _folder() / version
    with locked(_folder()):
        if not (target / "packages").exists():
            shutil.rmtree(target, ignore_errors=True)
            with tempfile.TemporaryDirectory(dir=_folder(), prefix="archives-") as archives:
                _make(version, Path(archives), target, any_package=any_package)
    return target / "bin"


def major_version(version: str) -> str:
    """Return the major version that was fetched under this name: a later one after Debian has moved on."""
    files = (fetch(version).parent / "packages").read_text().split()
    return next(file for file in files if file.startswith("docker.io_")).removeprefix("docker.io_").partition(".")[0]


def _make(version: str, archives: Path, target: Path, *, any_package: bool) -> None:
    pins = _pins()[version]
    release = pins["release"]
    apt = Apt(archives, release)
    offered = apt.offered((*_PROGRAMS, *_LIBRARIES))
    others = [f"{package.name} {package.version}" for package in offered if pins.get(package.file) != package.sha256]
    if others and not any_package and release not in stable.RELEASES:
        raise TestbedError(
            f"Debian's {release} has other packages now than testbed/engines.toml names: {', '.join(others)}; "
            f"accept them with scripts/engine fetch {version} --any-package"
        )
    apt.download(offered)
    _unpack_programs(archives, offered, target / "bin")
    libraries = [archives / package.file for package in offered if package.name in _LIBRARIES]
    link_with_packages(target.glob("bin/*"), libraries, target / "lib", archives)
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


def main(argv: list[str] | None = None) -> int:
    """Run one command; returns the exit code. What failed is one sentence on stderr."""
    parser = argparse.ArgumentParser(
        prog="scripts/engine", description=DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    commands = parser.add_subparsers(title="commands", dest="command", metavar="COMMAND", required=True)
    commands.add_parser("ls", help="list the versions, and the packages of those in the cache")
    fetching = commands.add_parser("fetch", help="download an engine and unpack it into the cache")
    fetching.add_argument("version", choices=list(_pins()), metavar="VERSION", help=" or ".join(_pins()))
    fetching.add_argument("--any-package", action="store_true", help="accept newer packages than the pinned ones")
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

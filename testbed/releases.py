"""Other versions of Raftswarm on hosts: the previous release, built from git, and this code under any number.

A host gets a virtual environment of its own, first on its PATH. As with a package, it has the system's Python and the
libraries of the version's lock, and an installation replaces the files in place, under a running daemon.
"""

from __future__ import annotations

import re
import shutil
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path

from testbed import locked_environment
from testbed.host import Host
from testbed.layout import CHECKOUT
from testbed.process import run
from testbed.roots import cached

PREVIOUS_VERSION, PREVIOUS_COMMIT = "0.7.0", "5986251abc1a550c266eee9b71a3dca10bf9d542"
_SOURCES = (
    *("pyproject.toml", "requirements.lock", "README.md", "LICENSE"),
    *("proto", "manager", "worker", "cli", "distribution"),
)
_SYSTEM_PYTHON = Path("/usr/bin/python3")
_GIT = ("git", "-C", str(CHECKOUT))


@dataclass(frozen=True)
class Build:
    """A wheel, unpacked and compiled in `folder`, and the lock of its libraries."""

    version: str
    folder: Path
    lock: Path

    @property
    def python(self) -> tuple[str, ...]:
        """The command of a Python that imports this build."""
        return "env", f"PYTHONPATH={self.folder}", str(_libraries(self.lock) / "bin/python")

    def install(self, host: Host) -> None:
        """Make it the host's Raftswarm; nothing is restarted."""
        home = host.own_installation
        if not home.exists():
            run([_SYSTEM_PYTHON, "-m", "venv", "--without-pip", home])
        packages = locked_environment.site_packages(home)
        libraries = locked_environment.site_packages(_libraries(self.lock))
        unpacked = shutil.copytree(self.folder, home / "unpacked")  # aside: what runs may write bytecode meanwhile
        (unpacked / "dependencies.pth").write_text(str(libraries))
        replaced = packages.rename(home / "replaced")
        unpacked.rename(packages)
        shutil.rmtree(replaced)
        for script in (self.folder / "bin").iterdir():
            target = Path(shutil.copy(script, home / "bin"))
            target.write_text(f"#!{home}/bin/python\n{script.read_text()}")


def has_previous() -> bool:
    """Whether the checkout has the history; a shallow clone or an archive has not."""
    return bool(shutil.which("git")) and not run([*_GIT, "cat-file", "-e", PREVIOUS_COMMIT], check=False).returncode


def previous(folder: Path) -> Build:
    """Build the previous release in an empty folder."""
    return of_commit(PREVIOUS_COMMIT, folder)


def of_commit(commit: str, folder: Path) -> Build:
    """Build a commit in an empty folder, which keeps its sources. It has no web page, which no test opens."""
    archive = str(folder / "source.tar")
    run([*_GIT, "archive", "-o", archive, commit])
    run(["tar", "-xf", archive, "-C", str(folder)])
    (folder / "manager/web/package-lock.json").unlink(missing_ok=True)  # without it, the build leaves the page out
    return _built(tomllib.loads((folder / "pyproject.toml").read_text())["project"]["version"], folder)


def relabelled(version: str, folder: Path) -> Build:
    """Build the checkout as this version, in an empty folder."""
    archive = folder / "source.tar"  # with the built page, so that npm need not run again
    run(["tar", "-cf", archive, "--exclude=node_modules", "-C", CHECKOUT, *_SOURCES])
    run(["tar", "-xf", archive, "-C", folder])
    archive.unlink()
    for file in (folder / "pyproject.toml", folder / "proto/swarm_api/releases.py"):
        file.write_text(re.sub(r'(?im)^(version = )".*"', rf'\1"{version}"', file.read_text()))
    return _built(version, folder)


def _built(version: str, source: Path) -> Build:
    target = source / "built"
    flags = ("--no-deps", "--no-index", "--no-build-isolation", "--disable-pip-version-check")
    run([sys.executable, "-m", "pip", "install", *flags, "--target", str(target), str(source)], timeout_s=300)
    run([_SYSTEM_PYTHON, "-m", "compileall", "-q", target], timeout_s=300)  # for the hosts
    return Build(version, target, source / "requirements.lock")


def _libraries(lock: Path) -> Path:
    """Return a virtual environment of the system's Python with what the lock names."""

    def make(home: Path) -> None:
        run([_SYSTEM_PYTHON, "-m", "venv", "--without-pip", home])
        install = [sys.executable, "-m", "pip", "--python", f"{home}/bin/python", "install", "--quiet", "--no-deps"]
        run([*install, "--disable-pip-version-check", "-r", lock], timeout_s=900)

    return cached("libraries", [lock.read_text(), str(_SYSTEM_PYTHON.resolve())], make)

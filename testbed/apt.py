"""Packages of any release of Debian, downloaded without a change to this machine's own apt."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed.errors import TestbedError
from testbed.process import run

_KEYRING = Path("/usr/share/keyrings/debian-archive-keyring.gpg")


@dataclass(frozen=True)
class Package:
    """A package as a release of Debian offers it."""

    name: str
    file: str  # name_version_architecture.deb
    sha256: str

    @property
    def version(self) -> str:
        return self.file.split("_")[1].replace("%3a", ":")


class Apt:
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

    def dependencies(self, name: str) -> list[str]:
        """The names of the packages that an offered one depends on directly."""
        return re.findall(r"^ +Depends: (\S+)", self._run("apt-cache", "depends", name), re.MULTILINE)

    def download(self, packages: Iterable[Package]) -> None:
        """Put these packages into the folder; apt compares them with the hashes that Debian signed."""
        wanted = [f"{package.name}={package.version}" for package in packages]
        self._run("apt-get", "download", *wanted, timeout_s=600)

    def download_with_dependencies(self, names: Sequence[str]) -> None:
        """Put these packages into the folder, with all that they depend on."""
        self._run("apt-get", "update", timeout_s=300)
        options = ("-y", "--download-only", "--no-install-recommends", "-o", f"Dir::Cache::archives={self._folder}")
        self._run("apt-get", "install", *options, *names, timeout_s=600)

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
        argv = ["env", "LC_ALL=C", program, "-q", *options, *words]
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

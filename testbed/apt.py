"""Packages of any release of Debian, downloaded without a change to this machine's own apt."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed import stable
from testbed.errors import TestbedError
from testbed.process import run

_KEYRING = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
_TEMPLATES = Path("/usr/share/python-apt/templates")  # the sources of several systems; Ubuntu has them too
# The machine's proxy applies to us. Its hooks and its choice of a release are meant for its own packages.
_IGNORED_SETTINGS = ("APT::Update", "APT::Install", "APT::Default-Release", "AptCli::Hooks", "Binary::apt-get")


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

    def __init__(self, folder: Path, release: str, architecture: str = "") -> None:
        stable.check_release(release)
        self._folder = folder
        self._architecture = architecture  # empty: this machine's
        (folder / "lists" / "partial").mkdir(parents=True, exist_ok=True)
        (folder / "status").touch()
        (folder / "apt.conf").write_text("".join(f"#clear {name};\n" for name in _IGNORED_SETTINGS))
        options = f"signed-by={_KEYRING} target=Packages"
        (folder / "sources.list").write_text(f"deb [{options}] {debian_source()} {release} main\n")
        self._has_lists = False

    def offered(self, names: Sequence[str]) -> list[Package]:
        """The newest version of these packages."""
        self._update()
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
        self._update()
        self._run("apt-get", "install", "-y", "--download-only", *names, timeout_s=600)

    def files_with_dependencies(self, names: Sequence[str]) -> dict[str, Path]:
        """Return where `download_with_dependencies` puts each package, by its name."""
        self._update()
        said = self._run("apt-get", "--simulate", "install", *names)
        found = re.findall(r"^Inst (\S+) \((\S+) .*\[(\w+)\]\)", said, re.MULTILINE)
        return {
            name: self._folder / f"{name}_{version.replace(':', '%3a')}_{arch}.deb" for name, version, arch in found
        }

    def _update(self) -> None:
        if not self._has_lists:
            self._run("apt-get", "update", "--error-on=any", timeout_s=300)
            self._has_lists = True

    def _run(self, program: str, *words: str, timeout_s: float = 120) -> str:
        settings = {
            "Dir::Etc::SourceList": self._folder / "sources.list",
            "Dir::Etc::SourceParts": "-",
            "Dir::State::Lists": self._folder / "lists",
            "Dir::State::status": self._folder / "status",
            "Dir::State::extended_states": self._folder / "extended_states",
            "Dir::Etc::Preferences": self._folder / "preferences",
            "Dir::Etc::PreferencesParts": "/dev/null",
            "Dir::Cache": self._folder,
            "Dir::Cache::pkgcache": "pkgcache.bin",
            "Dir::Cache::archives": self._folder,
            "APT::Install-Recommends": "false",
            "APT::Sandbox::User": "root",
        }
        if self._architecture:
            settings |= {"APT::Architecture": self._architecture, "APT::Architectures": self._architecture}
        options = [word for key, value in settings.items() for word in ("-o", f"{key}={value}")]
        argv = ["env", "LC_ALL=C", program, "-q", "-c", "apt.conf", *options, *words]
        return run(["sh", "-c", 'cd "$0" && exec "$@"', self._folder, *argv], timeout_s=timeout_s).stdout


def debian_source() -> str:
    """Return the address of Debian's packages: this machine's mirror, or Debian's own on another system."""
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Created-By: Packages", "Label: Debian"]
    found = [address for address in run(query).stdout.split() if not address.startswith("cdrom:")]
    for template in _TEMPLATES.glob("[Dd]ebian.info"):
        found += re.findall(r"^BaseURI: (\S+/debian/?)$", template.read_text(), re.MULTILINE)
    if not found:
        raise TestbedError("this machine knows no source of Debian's packages, for images and roots: run scripts/setup")
    return found[0]

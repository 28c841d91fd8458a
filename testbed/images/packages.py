"""Debian packages: which ones an image needs, fetched by apt, without touching what is installed here.

apt is asked with a status file of our own, as if for a machine on which only INSTALL_ONLY is installed: it answers
with everything else that is needed. They come from the release that the Dockerfiles name, whatever this machine runs.
"""

from __future__ import annotations

import subprocess
import tarfile
from collections.abc import Iterable, Sequence
from functools import cached_property
from pathlib import Path

from testbed.apt import Apt
from testbed.errors import TestbedError
from testbed.process import run

# Needed by packages only to be installed, started or configured, which never happens to ours.
INSTALL_ONLY = {
    "adduser": "",
    "debconf": "debconf-2.0",
    "dpkg": "",
    "init-system-helpers": "",
    "iproute2": "",
    "libc-bin": "",
    "libdebconfclient0": "",
    "locales": "",
    "lsb-base": "",
    "mawk": "awk",
    "passwd": "",
    "perl-base": "perl",
    "postgresql-client-common": "",
    "postgresql-common": "",
    "sysvinit-utils": "",
    "tar": "",
    "usrmerge": "",
}
_RELEASE = "bookworm"
_STATUS = """\
Package: {name}
Status: install ok installed
Priority: optional
Section: base
Maintainer: none
Architecture: {architecture}
Multi-Arch: foreign
Version: 9999
Provides: {provides}
Description: only needed to install packages

"""


class Packages:
    """Packages in a folder of their own, kept from run to run."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def closure(self, wanted: Sequence[str]) -> dict[str, Path]:
        """Every package that `wanted` needs, itself included, and where its file is (or will be after `fetch`)."""
        return self._apt.files_with_dependencies(wanted)

    def fetch(self, wanted: Iterable[str]) -> None:
        """Download what `wanted` needs and is not here yet."""
        self._apt.download_with_dependencies(sorted(set(wanted)))

    def fetch_alone(self, name: str) -> Path:
        """Download a package without those that it needs, and return its file."""
        (package,) = self._apt.offered([name])
        self._apt.download([package])
        return self._folder / package.file

    @cached_property
    def _apt(self) -> Apt:
        apt = Apt(self._folder, _RELEASE)
        architecture = run(["dpkg", "--print-architecture"]).stdout.strip()
        entries = (
            _STATUS.format(name=name, architecture=architecture, provides=provides)
            for name, provides in INSTALL_ONLY.items()
        )
        (self._folder / "status").write_text("".join(entries).replace("Provides: \n", ""))
        return apt


def open_files(package: Path) -> subprocess.Popen[bytes]:
    """A process that writes the package's files to its standard output as a tar archive."""
    if not package.exists():
        raise TestbedError(f"{package} was not fetched: is the network reachable for apt-get?")
    return subprocess.Popen(["dpkg-deb", "--fsys-tarfile", str(package)], stdout=subprocess.PIPE)


def read_file(package: Path, path: str) -> bytes:
    """The content of one regular file in a package; `path` as in the package, without a leading slash."""
    with open_files(package) as source:
        assert source.stdout is not None
        with tarfile.open(fileobj=source.stdout, mode="r|") as files:
            for member in files:
                if member.name.removeprefix("./") == path:
                    content = files.extractfile(member)
                    assert content is not None
                    return content.read()
    raise TestbedError(f"{package.name} has no {path}: Debian's packages are not what they were")

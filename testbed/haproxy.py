"""The HAProxy of each release of Debian. Those of later releases are unpacked into the cache and never installed."""

import shutil
import tempfile
from pathlib import Path

from testbed import stable
from testbed.apt import Apt
from testbed.errors import RequirementMissing
from testbed.images.catalogue import cache_folder, locked
from testbed.linking import link_with_packages
from testbed.process import run

INSTALLED = "installed"
#: On Debian 12 these have HAProxy 2.6 and 3.0.
STABLE_RELEASES = (INSTALLED, "trixie")
#: It has HAProxy 3.2 or what has followed it.
UNSTABLE_RELEASE = "sid"
RELEASES = (*STABLE_RELEASES, UNSTABLE_RELEASE)


def program(release: str) -> Path:
    """Return the path of a release's HAProxy, which is fetched at its first use."""
    if release == INSTALLED:
        return _installed()
    return debian_program("haproxy", release)


def debian_program(package: str, release: str) -> Path:
    """Return the program that has its package's name, from another release of Debian."""
    stable.check_release(release)
    folder = cache_folder().with_name(package) / release
    with locked(folder.parent):
        if not (folder / package).exists():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            _fetch(package, release, folder)
    return folder / package


def _installed() -> Path:
    path = shutil.which("haproxy", path="/usr/local/sbin:/usr/sbin")
    if path is None:
        raise RequirementMissing("HAProxy is not installed: run scripts/setup")
    return Path(path)


def _fetch(package: str, release: str, folder: Path) -> None:
    with tempfile.TemporaryDirectory(dir=folder) as name:
        archives = Path(name)
        Apt(archives, release).download_with_dependencies([package])
        run(["dpkg-deb", "-x", next(archives.glob(f"{package}_*.deb")), archives / "root"])
        unpacked = next(archives.glob(f"root/usr/*bin/{package}"))
        link_with_packages([unpacked], archives.glob("*lib*.deb"), folder / "lib", archives)
        unpacked.rename(folder / package)

"""Database servers and BusyBox, unpacked into the testbed's cache. Installing them would start system services."""

import shutil
import subprocess

import pytest

from testbed.images.catalogue import cache_folder, locked
from testbed.images.packages import Packages

_FOLDER = cache_folder().with_name("databases")
_NOT_NEEDED = ("libc6", "libllvm", "libz3")


def from_debian(*names, alone=""):
    """Return a folder with the files of these packages and of those that they need, and of the package `alone`."""
    root = _FOLDER / names[0]
    with locked(_FOLDER):
        if not (root / "complete").exists():
            packages = Packages(cache_folder() / "packages")
            with locked(cache_folder()):
                files = packages.closure(names)
                packages.fetch(names)
                if alone:
                    files[alone] = packages.fetch_alone(alone)
            for name, file in files.items():
                if not name.startswith(_NOT_NEEDED):
                    subprocess.run(["dpkg-deb", "--extract", file, root], check=True)
            (root / "complete").touch()
    return root


def libraries(root):
    return ":".join(map(str, root.glob("usr/lib/*-linux-gnu")))


def from_conda_forge(*names):
    """Return a folder with these packages, which Debian lacks."""
    root = _FOLDER / names[0]
    with locked(_FOLDER):
        if not (root / "complete").exists():
            if not shutil.which("micromamba"):
                pytest.skip(f"{names[0]} comes from conda-forge, and micromamba is missing")
            subprocess.run(["micromamba", "create", "-qy", "-p", root, "-c", "conda-forge", *names], check=True)
            (root / "complete").touch()
    return root

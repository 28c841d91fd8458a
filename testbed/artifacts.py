"""What `scripts/package` builds, kept in the cache until the source changes."""

from __future__ import annotations

import hashlib
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path

from testbed.images.catalogue import cache_folder, locked, prune
from testbed.layout import CHECKOUT
from testbed.machine import Machine
from testbed.process import run
from testbed.roots import RELEASES

_PROGRAMS = ("pyproject.toml", "requirements.lock", "proto", "manager", "worker", "cli")
_PACKAGING = ("distribution", "examples")
_GENERATED = ("/__pycache__", "/node_modules", "/web/src/gen", "/http/page")
_KEPT = 12
_TIMEOUT_S = 900


def deb(source: Path = CHECKOUT) -> Path:
    """The Debian package with the programs of this checkout, alone in its folder."""
    return _built("deb", source)


def wheel() -> Path:
    return _built("wheel", CHECKOUT)


def image() -> Path:
    return _built("image", CHECKOUT)


def offer_dependencies(machine: Machine, release: str) -> None:
    """Have pip on a machine of this release find what our wheel needs, in place of a package index."""
    folder = _dependencies(RELEASES[release])
    machine.copy_in(folder, "/srv")
    machine.path("/etc/pip.conf").write_text(f"[global]\nno-index = true\nfind-links = /srv/{folder.name}\n")


def _dependencies(python: str) -> Path:
    lock = CHECKOUT / "requirements.lock"
    # Without markers and hashes: setuptools, which builds the one dependency that has no wheel, is not in the lock.
    pins = re.findall(r"(?m)^(\S+==\S+)(?= )(?!.*win32)", lock.read_text())
    download = [sys.executable, "-m", "pip", "download", "--python-version", python, "--no-deps"]
    return _cached(f"python{python}", [lock], [*download, *pins, "setuptools", "wheel", "packaging", "--dest"])


def _built(kind: str, source: Path) -> Path:
    tops = [*(source / name for name in _PROGRAMS), *(CHECKOUT / name for name in _PACKAGING)]
    files = [file for top in tops for file in sorted(_source_files(top))]
    return next(_cached(kind, files, [CHECKOUT / "scripts/package", kind, "--source", source, "--output"]).iterdir())


def _source_files(top: Path) -> Iterator[Path]:
    if top.is_file():
        yield top
    for folder, folders, names in os.walk(top):
        folders[:] = [name for name in folders if not f"{folder}/{name}".endswith(_GENERATED)]
        yield from (Path(folder, name) for name in names)


def _cached(kind: str, inputs: list[Path], command: list[str | Path]) -> Path:
    """The folder that the command fills, which takes its name as the last argument."""
    digest = hashlib.sha256(b"".join(file.name.encode() + file.read_bytes() for file in inputs)).hexdigest()
    folder = cache_folder().with_name("artifacts") / kind / digest[:16]
    with locked(folder.parent):
        if not folder.exists():
            partial = folder.with_suffix(".partial")
            run([*command, partial], timeout_s=_TIMEOUT_S)
            partial.rename(folder)
        folder.touch()
        prune(folder.parent, _KEPT)
    return folder

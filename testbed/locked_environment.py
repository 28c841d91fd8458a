"""The Python of daemons and clients in tests: Raftswarm with only the libraries that a user's installation has.

It is a virtual environment of links into the developers' one, so it needs no network and is made in a moment. The
libraries have the versions that are installed there.
"""

from __future__ import annotations

import functools
import hashlib
import os
import re
import sys
import tempfile
from collections.abc import Sequence
from importlib import metadata
from pathlib import Path

from testbed.layout import CHECKOUT, ENGINE_HELPERS, SYSTEM_PATH
from testbed.process import run

LOCK = CHECKOUT / "requirements.lock"
_SITE_PACKAGES = "lib/python*/site-packages"
_SCRIPT = """\
#!{python}
import sys
from {module} import {function}
sys.exit({function}())
"""


def tool_path() -> str:
    """Return PATH inside hosts: the swarm-* commands and their Python first, then the machine's programs."""
    own = [os.environ.get("RAFTSWARM_VENV"), str(CHECKOUT / ".venv"), sys.prefix]
    found = [Path(venv) for venv in own if venv and Path(venv, "bin", "swarm-cli").exists()]
    commands = [str(environment(source=found[0]) / "bin")] if found else []
    return ":".join([*commands, SYSTEM_PATH, ENGINE_HELPERS])


def python() -> str:
    """Return this Python, with only the libraries of the lock."""
    return str(environment() / "bin/python")


def site_packages(home: Path) -> Path:
    """Return the folder in which a virtual environment has its libraries."""
    (folder,) = home.glob(_SITE_PACKAGES)
    return folder


def environment(source: Path = Path(sys.prefix)) -> Path:
    """Return a virtual environment with Raftswarm and those libraries of `source` that the lock names."""
    of_user = "/var/cache/raftswarm" if os.geteuid() == 0 else Path.home() / ".cache/raftswarm"
    cache = Path(os.environ.get("RAFTSWARM_CACHE", of_user))
    return _cached(source.absolute(), cache.absolute() / "environments")


@functools.cache
def _cached(source: Path, cache: Path) -> Path:
    pinned = re.findall(r"(?m)^([\w.-]+)==", LOCK.read_text())
    wanted = {"raftswarm", *map(_normalized, pinned)}
    installed = sorted(site_packages(source).glob("*.dist-info"))
    chosen = [info for info in installed if _normalized(info.name.partition("-")[0]) in wanted]
    recipe = [Path(__file__).read_text(), (source / "bin/python").resolve(), *chosen]
    home = cache / hashlib.sha256(repr(recipe).encode()).hexdigest()[:16]
    if not home.exists():
        _make(home, source, chosen)
    return home


def _normalized(name: str) -> str:
    return re.sub(r"[-_.]+", "_", name).lower()


def _make(home: Path, source: Path, infos: Sequence[Path]) -> None:
    home.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=home.parent) as work:
        partial = Path(work, "partial")
        run([source / "bin/python", "-m", "venv", "--without-pip", partial])
        for info in infos:
            _add(info, partial, home / "bin/python")
        try:
            partial.rename(home)
        except OSError:
            if not home.exists():  # otherwise another process has made the same meanwhile
                raise


def _add(info: Path, home: Path, interpreter: Path) -> None:
    """Link the files of an installed distribution. Its commands are written anew, because they name their Python."""
    distribution = metadata.Distribution.at(info)
    commands = distribution.entry_points.select(group="console_scripts")
    for command in commands:
        script = home / "bin" / command.name
        script.write_text(_SCRIPT.format(python=interpreter, module=command.module, function=command.attr))
        script.chmod(0o755)
    packages = site_packages(home)
    files = [Path(file) for file in distribution.files or () if "__pycache__" not in file.parts]
    for name in {_whole_part(file, info.parent) for file in files}:
        link = Path(os.path.normpath(packages / name))
        if not link.exists():
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(os.path.normpath(info.parent / name))


def _whole_part(file: Path, packages: Path) -> Path:
    """Return the outermost package around a file, or the file. Distributions share other folders, such as `google`."""
    for folder in reversed(file.parents[:-1]):
        if (packages / folder / "__init__.py").exists():
            return folder
    return file

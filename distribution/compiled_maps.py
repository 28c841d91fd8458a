"""Compiles `immutables` for the Python that has no wheel of it. Its version in plain Python slows the managers' core.

The module is linked without a C library, so it names no version of one, and loads with the oldest that we support.
"""

import re
import sys
from pathlib import Path

from swarm_cli.packaging.environment import PROCESSORS
from swarm_cli.packaging.installation import Installation

from testbed.apt import Apt
from testbed.errors import TestbedError
from testbed.process import run

_PYTHON = "3.14"
_RELEASE = "forky"  # of Debian, which has that Python's headers
_REQUIREMENT = re.compile(r"^immutables==.*\n(?: +--hash.*\n)+", re.MULTILINE)
_FLAGS = ("-shared", "-fPIC", "-O2", "-DNDEBUG", "-fno-stack-protector", "-nostdlib", "-s")


def files_for(installation: Installation, architecture: str, work: Path) -> dict[Path, Path]:
    """Return the module by its name in site-packages; nothing, with a warning, if this machine cannot compile it."""
    try:
        module = _compiled(installation, architecture, work)
    except TestbedError as error:
        print(f"package: managers on Python {_PYTHON} will need more CPU, because {error}", file=sys.stderr)
        return {}
    return {Path("immutables", module.name): module}


def _compiled(installation: Installation, architecture: str, work: Path) -> Path:
    target = f"{PROCESSORS[architecture]}-linux-gnu"
    headers = _headers(architecture, work)
    includes = ("-I", headers / f"python{_PYTHON}", "-idirafter", headers)
    module = work / f"_map.cpython-{_PYTHON.replace('.', '')}-{target}.so"
    source = _source(installation.lock, work)
    run([f"{target}-gcc", *_FLAGS, *includes, source, "-o", module, "-lgcc"], timeout_s=300)
    return module


def _source(lock: Path, work: Path) -> Path:
    """Return the module's C file, of the locked version and with its hash checked."""
    requirement = work / "immutables.txt"
    requirement.write_text("".join(_REQUIREMENT.findall(lock.read_text())))
    wanted = ("--no-deps", "--no-binary", "immutables", "--require-hashes", "--requirement", requirement)
    run([sys.executable, "-m", "pip", "download", "--quiet", *wanted, "--dest", work], timeout_s=300)
    run(["tar", "--extract", "--file", next(work.glob("immutables-*.tar.gz")), "--directory", work])
    return next(work.glob("immutables-*/immutables/_map.c"))


def _headers(architecture: str, work: Path) -> Path:
    apt = Apt(work, _RELEASE, architecture)
    (package,) = apt.offered([f"libpython{_PYTHON}-dev"])
    apt.download([package])
    run(["dpkg-deb", "--extract", work / package.file, work / "root"])
    return work / "root/usr/include"

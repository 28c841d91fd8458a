"""The wheel, and the virtual environment that the Debian package and the image have.

Nothing is compiled and nothing of the environment is run, so any machine builds it for any processor. One environment
serves several versions of Python: their wheels differ only in extension modules, whose names have the version in them.
"""

import functools
import re
import sys
import tempfile
import tomllib
import zipfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from distribution import page
from testbed.process import run

PROCESSORS = {"amd64": "x86_64", "arm64": "aarch64"}  # Debian's name: the wheels'
OLDEST_LIBC = "2.36"  # Debian 12's
_PAGE = "swarm_manager/http/page"
_HOME = "usr/lib/raftswarm"
_WHEELS_ONLY = ("--only-binary", ":all:", "--no-binary", "pysyncobj")  # it has no wheel, and is plain Python
#: immutables has no wheel for these. They use its slower code in Python, which the other wheels have.
_WITHOUT_IMMUTABLES = ("3.14",)
_NOT_RUN = (".c", ".cc", ".cpp", ".h", ".pxd", ".pxi", ".pyx", ".pyi")
_LAUNCHER = """\
#!/{home}/bin/python -I
import sys

from {module} import {function}

sys.exit({function}())
"""


@dataclass(frozen=True)
class Wheel:
    """Our wheel, and the checkout that it was built from."""

    file: Path
    source: Path

    @classmethod
    def build(cls, source: Path, folder: Path) -> Self:
        """Build it into `folder`. Raises PageError if it would lack the web page."""
        needs_page = (source / page.SOURCES).exists()  # releases before 0.3 have none
        if needs_page:
            page.build(source)
        _uv("build", "--wheel", "--build-constraints", source / "requirements-dev.lock", "--out-dir", folder, source)
        file = next(folder.glob("*.whl"))
        with zipfile.ZipFile(file) as wheel:
            if needs_page and f"{_PAGE}/index.html" not in wheel.namelist():
                raise page.PageError(f"{file.name} lacks the web page; check the build hook in pyproject.toml")
        return cls(file, source)

    @property
    def version(self) -> str:
        return self.file.name.split("-")[1]


def install(wheel: Wheel, architecture: str, pythons: Sequence[str], root: Path) -> None:
    """Put our programs and their locked dependencies below `root`, for a /usr/bin/python3 of any of these versions.

    Raises CommandFailed when a dependency has no wheel for one of them on this processor.
    """
    home = root / _HOME
    packages = site_packages(root, pythons[0])
    packages.mkdir(parents=True)
    for python in pythons:
        _add_packages(wheel, architecture, python, packages)
    run([f"{PROCESSORS[architecture]}-linux-gnu-strip", "--strip-unneeded", *packages.rglob("*.so")])  # a fifth less
    for python in pythons[1:]:
        (home / "lib" / f"python{python}").symlink_to(packages.parent.name)
    (home / "pyvenv.cfg").write_text("home = /usr/bin\ninclude-system-site-packages = false\n")
    link(home / "bin" / "python", "../../../bin/python3")
    for program, entry in tomllib.loads((wheel.source / "pyproject.toml").read_text())["project"]["scripts"].items():
        module, function = entry.split(":")
        write(home / "bin" / program, _LAUNCHER.format(home=_HOME, module=module, function=function), 0o755)
        link(root / "usr/bin" / program, f"../../{_HOME}/bin/{program}")


def site_packages(root: Path, python: str) -> Path:
    """Where the environment below `root` has the packages for this version of Python."""
    return root / _HOME / "lib" / f"python{python}" / "site-packages"


def write(file: Path, text: str, mode: int = 0o644) -> None:
    """Write a file, with the folders above it."""
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    file.chmod(mode)


def link(file: Path, target: str) -> None:
    """Make a symbolic link, with the folders above it."""
    file.parent.mkdir(parents=True, exist_ok=True)
    file.symlink_to(target)


def _add_packages(wheel: Wheel, architecture: str, python: str, packages: Path) -> None:
    platform = f"{PROCESSORS[architecture]}-manylinux_{OLDEST_LIBC.replace('.', '_')}"
    for_target = ["--python-version", python, "--python-platform", platform, *_WHEELS_ONLY]
    with tempfile.TemporaryDirectory(dir=packages.parent) as own, tempfile.NamedTemporaryFile() as excludes:
        wanted: list[str | Path] = ["-r", wheel.source / "requirements.lock", wheel.file]
        if python in _WITHOUT_IMMUTABLES:
            Path(excludes.name).write_text("immutables\n")
            wanted += ["--excludes", excludes.name]
        _uv("pip", "install", *for_target, "--link-mode", "copy", "--target", own, *wanted)
        for file in list(Path(own).rglob("*")):
            name = file.relative_to(own)
            if file.is_file() and _is_needed(name) and not (packages / name).exists():
                (packages / name).parent.mkdir(parents=True, exist_ok=True)
                file.rename(packages / name)


def _is_needed(name: Path) -> bool:
    of_this_machine = name.parts[0] in ("bin", ".lock") or name.name in ("direct_url.json", "uv_cache.json")
    return not of_this_machine and name.suffix not in _NOT_RUN


def _uv(*words: str | Path) -> None:
    run([sys.executable, "-m", "uv", *words, "--quiet", "--python", sys.executable, *_index()], timeout_s=600)


@functools.cache
def _index() -> list[str]:
    """uv does not read pip's configuration, which may name a mirror."""
    mirrors = re.findall(r"\.index-url='(.*)'", run([sys.executable, "-m", "pip", "config", "list"]).stdout)
    return ["--default-index", mirrors[-1]] if mirrors else []
